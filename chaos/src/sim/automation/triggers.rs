//! Each event starts one run, and an ignored event starts none.
//!
//! ```text
//!   signal ──► first (ml) ──┬── its end ───────► second (ads)
//!                           └── its artifact ──► third (ml)
//! ```

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use meson_protocol::api::RunSummary;
use tokio::time::sleep;

use super::users::{Name, QUIET, Users, compile, have_ended};

/// Three workflows, and the signals for the first one.
struct Episode {
    number: usize,
    /// The signals that must start one run each.
    expected: BTreeSet<String>,
    /// A signal that may start one run. A late request may have paused the workflow again.
    uncertain: Option<String>,
}

pub(super) async fn story(users: Users) -> Result<String> {
    let mut episodes = Vec::new();
    while users.go_on(episodes.len()) {
        episodes.push(Episode::play(&users, episodes.len()).await?);
        users.rest(4_000).await;
    }
    for episode in &episodes {
        episode.wait(&users).await;
    }
    sleep(QUIET).await;
    for episode in &episodes {
        episode.check(&users).await?;
    }
    Ok(format!("{} chains of triggers", episodes.len()))
}

fn names(number: usize) -> [String; 3] {
    ["first", "second", "third"].map(|name| format!("{name}{number}"))
}

impl Episode {
    /// Sends signals before the deployment, after it, during a pause, and after the pause.
    async fn play(users: &Users, number: usize) -> Result<Self> {
        let [first, second, third] = names(number);
        let mut on_signal = compile(&format!(
            "word = param(default = 'none')
             fit = work('true', produces = artifact('fit{number}', id = '${{{{ run.id }}}}'))
             workflow(name = '{first}', params = [word], flow = fit, triggers = [on_signal('{first}')])"
        ))?;
        let idle = |name, trigger| {
            compile(&format!(
                "nothing = noop()
                 workflow(name = '{name}', flow = nothing, triggers = [{trigger}])"
            ))
        };
        let after = idle(second, format!("after('{first}', state = 'any')"))?;
        let on_artifact = idle(third, format!("on_artifact('fit{number}')"))?;
        users.signal("ml", &first, "early").await;
        users.deploy("ml", on_signal.clone()).await;
        users.deploy("ads", after).await;
        users.deploy("ml", on_artifact).await;
        let mut expected = BTreeSet::from([users.signal("ads", &first, "before").await]);
        // A pause drops events that have no run yet.
        let exists = |runs: &[RunSummary]| !runs.is_empty();
        users.until_runs("a run", &first, exists).await;
        let is_certain = users.set_paused(&first, true).await;
        users.signal("ml", &first, "ignored").await;
        on_signal.automation.max_runs = Some(2);
        users.deploy("", on_signal).await;
        users.set_paused(&first, false).await;
        let mut uncertain = Some(users.signal("ml", &first, "after").await);
        expected.extend(uncertain.take_if(|_| is_certain));
        Ok(Self {
            number,
            expected,
            uncertain,
        })
    }

    /// Waits until all runs have ended.
    async fn wait(&self, users: &Users) {
        let mut count = self.expected.len();
        for workflow in names(self.number) {
            let are_done = |runs: &[RunSummary]| runs.len() >= count && have_ended(runs);
            let runs = users.until_runs("all runs", &workflow, are_done).await;
            if workflow.starts_with("first") {
                count = runs.len();
            }
        }
    }

    async fn check(&self, users: &Users) -> Result<()> {
        let [first, second, third] = names(self.number);
        self.wait(users).await;
        let firsts = users.runs(&first).await;
        let mut found = causes(&firsts, "ml")?;
        if let Some(at) = found
            .iter()
            .position(|it| Some(it) == self.uncertain.as_ref())
        {
            found.remove(at);
        }
        let expected = &self.expected;
        ensure!(
            found.iter().eq(expected),
            "{first} has runs for {found:?} instead of {expected:?}"
        );
        let ended: BTreeSet<String> = firsts.iter().map(|run| run.id.to_string()).collect();
        let found = causes(&users.runs(&second).await, "ads")?;
        ensure!(
            found.iter().eq(&ended),
            "{second} has runs for {found:?} instead of {ended:?}"
        );
        let mut found = causes(&users.runs(&third).await, "ml")?;
        let executions = users.executions("fit");
        for run in &ended {
            let attempts = executions.iter().map(|it| &it.spec);
            let attempts: Vec<_> = attempts.filter(|it| it.task.run.as_str() == run).collect();
            for attempt in &attempts {
                let word = attempt.params.get("word").and_then(|word| word.as_str());
                ensure!(
                    matches!(word, Some("before" | "after")),
                    "{run} got the value {word:?} from its signal"
                );
            }
            // An attempt can be lost after it has stored its artifact. Then the next one stores another.
            let artifact = format!("fit{}/{run}", self.number);
            let runs = found.extract_if(.., |cause| *cause == artifact).count();
            ensure!(
                (1..=attempts.len()).contains(&runs),
                "{third} has {runs} runs for {artifact}"
            );
        }
        ensure!(found.is_empty(), "{third} has runs for {found:?}");
        Ok(())
    }
}

/// Checks the owner of triggered runs, and returns their causes, sorted.
pub(super) fn causes(runs: &[RunSummary], owner: Name) -> Result<Vec<String>> {
    let mut causes = Vec::new();
    for run in runs {
        ensure!(run.owner == owner, "{} belongs to {:?}", run.id, run.owner);
        causes.push(run.tags.get("cause").cloned().unwrap_or_default());
    }
    causes.sort();
    Ok(causes)
}
