//! Promise: each request and each event has one run, and an ignored event has none. All of these runs succeed.

use std::collections::BTreeSet;

use super::starts;
use crate::{
    check::{Findings, Promise},
    history::{History, Moment},
};

pub(in crate::check) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Events);
    let automation = &history.end.automation;
    if let Some(problem) = &automation.problem {
        findings.add_unfinished(history, "the work of the owners", problem);
    }
    if automation.is_unread() {
        return findings;
    }
    let mut wanted: BTreeSet<&str> = automation.started.iter().map(|it| &*it.run).collect();
    for due in automation.due() {
        let runs = automation.caused(due.workflow, &due.cause);
        // An attempt can be lost after it has stored its artifact. Then the next one stores another.
        let most = due.producer.map_or(1, |run| starts(automation, run));
        if !(1..=most).contains(&runs.len()) {
            let text = format!("has {} runs for {}", runs.len(), due.cause);
            findings.add(due.workflow, text);
        }
        wanted.extend(runs.iter().map(|run| &*run.id));
    }
    for run in &automation.runs {
        if !wanted.contains(&*run.id) {
            findings.add(&run.id, format!("must not exist; cause: {:?}", run.cause));
        } else if run.state == "running" {
            findings.add_unfinished(history, &run.id, "is running at the end");
        } else if run.state != "succeeded" {
            findings.add(&run.id, format!("is {} at the end", run.state));
        }
    }
    let mut tasks = BTreeSet::new();
    for effect in &automation.effects {
        if effect.moment == Moment::Start && !tasks.insert(effect.to_string()) {
            findings.add(effect, "was started twice");
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        check::automation::sample::{broken, run},
        history::automation::{CONSUMER, FOLLOWER, RESTING},
    };

    #[test]
    fn event_without_a_run_is_reported() {
        for workflow in [CONSUMER, FOLLOWER] {
            broken(Promise::Events, |it| {
                it.runs.retain(|run| run.workflow != workflow);
            });
        }
    }

    #[test]
    fn second_run_for_an_event_is_reported() {
        broken(Promise::Events, |it| {
            it.runs.push(run("consumer-2", "ml", Some("weights/a")));
        });
    }

    #[test]
    fn run_for_an_ignored_event_is_reported() {
        broken(Promise::Events, |it| {
            it.runs
                .push(run(&format!("{RESTING}-1"), "ml", Some("go/1")));
        });
    }

    #[test]
    fn run_that_still_waits_is_reported() {
        broken(Promise::Events, |it| it.runs[0].state = "queued".to_owned());
    }
}
