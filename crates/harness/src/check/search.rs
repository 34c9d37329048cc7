//! No score or decision of a search is lost or changed, and its result is the best trial.
//!
//! The check repeats each decision with the known scores of `search.star`. It does not use the code that it checks.

use std::collections::BTreeMap;

use meson_protocol::api::EventView;
use serde_json::{Value, json};

use super::{Findings, Promise};
use crate::{
    history::{History, training::Progress},
    load::SEARCH,
};

/// The epochs after which trials are compared.
const RUNGS: [u32; 2] = [1, 3];
pub const EPOCHS: u32 = 4;
/// One of this many trials continues at a rung.
const REDUCTION: usize = 3;

/// Returns the score of a trial after an epoch.
pub fn loss(trial: u32, epoch: u32) -> u32 {
    (trial * 7_919 + 500) % 1_009 + (trial + 1) * epoch * 104_729 % 211
}

#[derive(Default)]
struct Trial {
    checkpoints: u32,
    score: Option<u32>,
    is_paused: bool,
    is_finished: bool,
}

#[derive(Default)]
struct Replay {
    trials: BTreeMap<u32, Trial>,
    /// The attempt of each pause, by trial and epoch.
    pauses: BTreeMap<(u32, u32), Option<u32>>,
}

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Decisions);
    let training = &history.end.training;
    for (id, seen) in &training.seen {
        let kept = history.end.runs.get(id).map_or(&[][..], |it| &it.events);
        let mut seen = seen.iter().enumerate();
        if let Some((index, event)) = seen.find(|(index, it)| kept.get(*index) != Some(it)) {
            let text = format!(
                "a client saw {event:?}, but the history has {:?}",
                kept.get(index)
            );
            findings.add(id, text);
        }
    }
    let Some(run) = history.end.runs.get(SEARCH) else {
        return findings;
    };
    let mut replay = Replay::default();
    for problem in replay.events(&run.events) {
        findings.add(SEARCH, problem);
    }
    for report in training
        .reports
        .iter()
        .filter(|it| it.progress == Progress::Saved)
    {
        let Some(trial) = report.trial else { continue };
        if replay.pauses.get(&(trial, report.epoch)) == Some(&Some(report.attempt)) {
            let text = format!(
                "trial {trial} continued after its pause in epoch {}",
                report.epoch
            );
            findings.add(SEARCH, text);
        }
    }
    if run.state == "succeeded" {
        let outputs = training.outputs.get(SEARCH).unwrap_or(&Value::Null);
        for problem in replay.result(outputs) {
            findings.add(SEARCH, problem);
        }
    }
    findings
}

/// Returns the number of scores and decisions that a client saw during the faults.
pub(super) fn evidence(history: &History) -> usize {
    let seen = history.end.training.seen.values().flatten();
    let kinds = ["trial_scored", "rung_reached", "trial_paused"];
    seen.filter(|it| kinds.contains(&it.kind.as_str())).count()
}

/// Returns the problems of a search that has succeeded with these outputs of `best_trial`.
pub fn problems(events: &[EventView], outputs: &Value) -> Vec<String> {
    let mut replay = Replay::default();
    [replay.events(events), replay.result(outputs)].concat()
}

impl Replay {
    /// Applies the history of a run, and returns its problems.
    fn events(&mut self, events: &[EventView]) -> Vec<String> {
        let problems = events.iter().enumerate().filter_map(|(index, event)| {
            let problem = self.apply(&events[..index], event, &events[index + 1..])?;
            Some(format!("event {} ({}): {problem}", event.seq, event.text))
        });
        problems.collect()
    }

    /// Returns whether a trial is in the best third of its rung, or among the best `at_least`.
    fn leads(&self, trial: u32, epoch: u32, at_least: usize) -> bool {
        let reached = self.trials.iter().filter(|(_, it)| it.checkpoints >= epoch);
        let all: Vec<_> = reached
            .map(|(other, _)| (loss(*other, epoch), *other))
            .collect();
        let better = all.iter().filter(|it| **it < (loss(trial, epoch), trial));
        better.count() < (all.len() / REDUCTION).max(at_least)
    }

    /// Returns the problem of an event.
    fn apply(
        &mut self,
        earlier: &[EventView],
        event: &EventView,
        later: &[EventView],
    ) -> Option<String> {
        let number: u32 = event.iteration.as_ref()?.parse().ok()?;
        let trial = self.trials.entry(number).or_default();
        let epoch = trial.checkpoints;
        match event.kind.as_str() {
            "trial_scored" => {
                trial.score = event.text.rsplit(' ').next()?.parse().ok();
                let expected = loss(number, epoch + 1);
                (trial.score != Some(expected)).then(|| format!("the trial logged {expected}"))
            }
            "checkpoint_saved" => {
                trial.checkpoints += 1;
                let (epoch, score) = (epoch + 1, trial.score);
                let is_rung = RUNGS.contains(&epoch);
                let pauses = is_rung && !self.leads(number, epoch, 0);
                let expected = [("rung_reached", is_rung), ("trial_paused", pauses)];
                let expected = expected.iter().filter(|it| it.1).map(|it| it.0);
                // The decision comes before the checkpoint, or below cluster version 4 after it.
                let is_decision = |it: &&EventView| {
                    it.iteration == event.iteration
                        && ["rung_reached", "trial_paused", "trial_advanced"]
                            .contains(&it.kind.as_str())
                };
                let before = &earlier
                    [earlier.len() - earlier.iter().rev().take_while(is_decision).count()..];
                let found = before.iter().chain(later.iter().take_while(is_decision));
                let found = found
                    .map(|it| it.kind.as_str())
                    .filter(|it| *it != "trial_advanced");
                if pauses {
                    self.pauses.insert((number, epoch), event.attempt);
                }
                (score != Some(loss(number, epoch)) || !found.eq(expected))
                    .then(|| format!("wrong score {score:?} or decision; pause expected: {pauses}"))
            }
            "trial_paused" => {
                trial.is_paused = true;
                None
            }
            "attempt_started" if trial.is_paused => {
                trial.is_paused = false;
                (!self.leads(number, epoch, 1)).then(|| "a bad trial continues".to_owned())
            }
            "step_ended" if event.text.ends_with(": succeeded") => {
                trial.is_finished = true;
                (trial.score != Some(loss(number, EPOCHS)) || trial.is_paused)
                    .then(|| "the trial succeeds without its last score".to_owned())
            }
            _ => None,
        }
    }

    /// Returns the problems of the search's end, with the outputs of `best_trial`.
    fn result(&self, outputs: &Value) -> Vec<String> {
        let mut problems = Vec::new();
        for (number, trial) in self.trials.iter().filter(|(_, it)| !it.is_finished) {
            if !trial.is_paused || self.leads(*number, trial.checkpoints, 1) {
                problems.push(format!("trial {number} should have continued"));
            }
        }
        let finished = self.trials.iter().filter(|(_, it)| it.is_finished);
        let best = finished
            .map(|(number, _)| (loss(*number, EPOCHS), *number))
            .min();
        let scores = self.trials.values().map(|it| it.score.map(f64::from));
        let expected = [
            ("trial", json!(best.map(|it| it.1))),
            ("own", json!(best.map(|it| it.1))),
            ("score", json!(best.map(|it| f64::from(it.0)))),
            ("scores", json!(scores.collect::<Vec<_>>())),
        ];
        for (name, value) in expected.iter().filter(|(name, it)| outputs[name] != *it) {
            problems.push(format!(
                "the output {name} is {}, not {value}",
                outputs[name]
            ));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{check::samples::event, history::RunAtEnd};

    /// Checks a search with one trial, which pauses at each rung, after a change of its history.
    fn found(change: impl FnOnce(&mut Vec<EventView>, &mut Value)) -> String {
        let mut events = Vec::new();
        let mut add = |kind: &str, text: &str| {
            events.push(EventView {
                iteration: Some("0".to_owned()),
                ..event(kind, Some("train"), None, text)
            });
        };
        for epoch in 1..EPOCHS {
            add("trial_scored", &format!("has the score {}", loss(0, epoch)));
            add("checkpoint_saved", "");
            if RUNGS.contains(&epoch) {
                for kind in ["rung_reached", "trial_paused", "attempt_started"] {
                    add(kind, "");
                }
            }
        }
        let last = f64::from(loss(0, EPOCHS));
        add("trial_scored", &format!("has the score {last}"));
        add("step_ended", "train: succeeded");
        let mut outputs = json!({"trial": 0, "own": 0, "score": last, "scores": [last]});
        let mut history = History::default();
        let training = &mut history.end.training;
        training
            .seen
            .insert(SEARCH.to_owned(), events[..1].to_vec());
        change(&mut events, &mut outputs);
        training.outputs.insert(SEARCH.to_owned(), outputs);
        let run = RunAtEnd {
            state: "succeeded".to_owned(),
            events,
            ..RunAtEnd::default()
        };
        history.end.runs.insert(SEARCH.to_owned(), run);
        check(&history)
            .found
            .into_iter()
            .map(|it| it.text)
            .collect()
    }

    #[test]
    fn right_search_has_no_violation() {
        assert_eq!(found(|_, _| {}), "");
    }

    #[test]
    fn changed_score_is_reported() {
        let found = found(|events, _| events[0].text.push('0'));
        assert!(found.contains("a client saw") && found.contains("the trial logged"));
    }

    #[test]
    fn lost_pause_is_reported() {
        assert!(found(|events, _| drop(events.remove(3))).contains("pause expected: true"));
    }

    #[test]
    fn wrong_best_trial_is_reported() {
        assert!(found(|_, outputs| outputs["trial"] = json!(1)).contains("the output trial"));
    }
}
