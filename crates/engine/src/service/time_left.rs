//! Estimates when a run and its attempts will end, from the durations of earlier ones in its group of shards.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use dashmap::DashMap;
use meson_core::owner::Owner;
use meson_core::run::{RunState, StepState};
use meson_core::sizing::{Histogram, time_left};
use meson_core::units::Timestamp;
use meson_protocol::api::RunDetail;
use tokio::time::{Instant, timeout};

use super::Engine;
use super::run_filter::RunFilter;
use crate::catalog::profiles;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;

/// Number of successful runs for an estimate.
const RUNS: usize = 10;
/// Durations are read again after this time. Programs ask for the state of a run several times per
/// second.
const FRESH: Duration = Duration::from_secs(15);
/// A request waits at most this long for durations. Without them, there is no estimate.
const WAIT: Duration = Duration::from_millis(500);
/// Number of workflows with known durations.
const MAX_WORKFLOWS: usize = 1_000;

/// Durations by owner, workflow and the first shard of the group. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct KnownDurations(Arc<DashMap<(Owner, String, u16), Read>>);

/// When durations were read.
type Read = (Instant, Arc<Durations>);

/// Durations in milliseconds.
#[derive(Default)]
struct Durations {
    runs: Histogram,
    /// The durations of attempts, by step.
    steps: BTreeMap<String, Histogram>,
}

impl Engine {
    /// Adds the estimated times until the run and its attempts end.
    pub(super) async fn add_time_left(&self, detail: &mut RunDetail) {
        if detail.run.state != RunState::Running.name() {
            return;
        }
        let Ok(run) = detail.run.id.parse() else {
            return;
        };
        let group = self
            .node
            .topology()
            .layout
            .shards_near(&ShardKey::run(&run));
        let known = self
            .durations(&detail.run.owner, &detail.run.workflow, group)
            .await;
        let now = self.node.now();
        let seconds = |durations: &Histogram, started: &str| {
            let elapsed = now.since(started.parse::<Timestamp>().ok()?);
            Some(time_left(durations, elapsed.0)?.div_ceil(1_000))
        };
        for attempt in &mut detail.live {
            if attempt.state == StepState::Running.name()
                && let Some(started) = &attempt.started_at
                && let Some(durations) = known.steps.get(&attempt.step)
            {
                attempt.remaining_s = seconds(durations, started);
            }
        }
        // After a retry, the duration includes the time before the retry.
        if detail.run.retries == 0 {
            let started = detail.run.started_at.as_deref();
            let left = started.and_then(|started| seconds(&known.runs, started));
            // The run ends after its attempts.
            let attempts = detail.live.iter().filter_map(|it| it.remaining_s).max();
            detail.remaining_s = left.map(|left| left.max(attempts.unwrap_or_default()));
        }
    }

    async fn durations(&self, owner: &Owner, workflow: &str, group: Range<u16>) -> Arc<Durations> {
        let (known, key) = (
            &self.durations.0,
            (owner.clone(), workflow.to_owned(), group.start),
        );
        let fresh = known.get(&key).filter(|it| it.0.elapsed() < FRESH);
        if let Some(found) = fresh {
            return Arc::clone(&found.1);
        }
        let found = match timeout(WAIT, Box::pin(self.read_durations(owner, workflow, group))).await
        {
            Ok(Ok(durations)) => Arc::new(durations),
            Ok(Err(error)) => {
                tracing::debug!(workflow, %error, "cannot read the durations of earlier runs");
                Arc::default()
            }
            Err(_) => Arc::default(),
        };
        if known.len() >= MAX_WORKFLOWS {
            known.clear();
        }
        known.insert(key, (Instant::now(), Arc::clone(&found)));
        found
    }

    async fn read_durations(
        &self,
        owner: &Owner,
        workflow: &str,
        group: Range<u16>,
    ) -> Result<Durations, EngineError> {
        let mut shards = self.node.shards().to_vec();
        shards.retain(|it| group.contains(&it.id().get()));
        let filter = RunFilter {
            workflow: Some(workflow.to_owned()),
            state: Some(RunState::Succeeded.name().to_owned()),
            condition: None,
        };
        let (runs, (steps, _)) = tokio::try_join!(
            self.runs_in(&shards, filter, RUNS),
            profiles::read(&self.node, &shards, workflow, Some(owner)),
        )?;
        let mut durations = Durations::default();
        for run in runs
            .iter()
            .filter(|run| run.retries == 0 && run.owner == *owner)
        {
            let time = |text: &str| text.parse::<Timestamp>().ok();
            let started = run.started_at.as_deref().and_then(time);
            let finished = run.finished_at.as_deref().and_then(time);
            if let (Some(started), Some(finished)) = (started, finished) {
                durations.runs.add(finished.since(started).0);
            }
        }
        let steps = steps.into_values().flatten();
        durations.steps = steps.map(|(step, it)| (step, it.samples().wall)).collect();
        Ok(durations)
    }
}
