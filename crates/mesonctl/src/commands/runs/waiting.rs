//! What all commands do while they wait for a run: they explain why steps wait, and name the run after Ctrl-C.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use meson_protocol::api::{RunDetail, RunExplanation};
use tokio::time::Instant;

use crate::api::client::Client;
use crate::api::patience::run_continues;

/// A step is explained after waiting this long, and again at this interval.
const PATIENCE: Duration = Duration::from_secs(3);
/// The exit code of a process that SIGINT has ended.
const INTERRUPTED: i32 = 130;

pub(crate) struct Waiting {
    run: Arc<str>,
    /// Since when each step waits, or when it was last explained. The empty name is the run.
    since: BTreeMap<String, Instant>,
    /// Steps with the codes of the reasons that were returned. The texts have changing numbers.
    explained: BTreeSet<(String, String)>,
    /// The number of successful iterations of each step in a loop.
    succeeded: BTreeMap<String, u64>,
}

impl Waiting {
    /// Ctrl-C names the run until this value is dropped.
    pub(crate) fn new(run: &str) -> Self {
        let run = Arc::<str>::from(run);
        let awaited = Arc::downgrade(&run);
        // The task stays, because the default action of the signal does not come back.
        tokio::spawn(async move {
            if tokio::signal::ctrl_c().await.is_ok() {
                if let Some(run) = awaited.upgrade() {
                    eprintln!("\n{}", run_continues(&run));
                }
                // The task of a later wait prints first.
                tokio::task::yield_now().await;
                std::process::exit(INTERRUPTED);
            }
        });
        Self {
            run,
            since: BTreeMap::new(),
            explained: BTreeSet::new(),
            succeeded: BTreeMap::new(),
        }
    }

    /// Returns a line for each new reason. A loop waits only if none of its iterations runs or succeeds.
    pub(crate) async fn reasons(&mut self, client: &Client, detail: &RunDetail) -> Vec<String> {
        let mut steps = BTreeSet::from_iter(detail.live.iter().map(|it| it.step.as_str()));
        steps.retain(|step| {
            !detail
                .live
                .iter()
                .any(|it| it.step == *step && it.state == "running" && it.host.is_some())
        });
        for step in &detail.run.steps {
            if let Some(now) = &step.iterations
                && let Some(before) = self.succeeded.insert(step.name.clone(), now.succeeded)
                && before != now.succeeded
            {
                steps.remove(step.name.as_str());
            }
        }
        steps.extend((detail.run.state == "queued").then_some(""));
        self.since.retain(|step, _| steps.contains(step.as_str()));
        steps.retain(|step| {
            self.since
                .entry((*step).to_owned())
                .or_insert_with(Instant::now)
                .elapsed()
                >= PATIENCE
        });
        if steps.is_empty() {
            return Vec::new();
        }
        self.since.retain(|step, _| !steps.contains(step.as_str()));
        let path = format!("/v1/runs/{}/explain", self.run);
        let found: RunExplanation = client.try_get(&path, PATIENCE).await.unwrap_or_default();
        let mut lines = Vec::from_iter(
            found
                .summary
                .filter(|_| self.explained.insert((String::new(), found.state))),
        );
        for step in found.steps {
            let reason = step.reasons.first();
            let code = reason.map_or(&step.state, |it| &it.code).clone();
            if steps.contains(step.step.as_str())
                && self.explained.insert((step.step.clone(), code))
            {
                let more = reason.filter(|it| !step.summary.contains(&it.text));
                let more = more.map(|it| format!("; {}", it.text)).unwrap_or_default();
                lines.push(format!("{}: {}{more}", step.step, step.summary));
            }
        }
        lines
    }
}
