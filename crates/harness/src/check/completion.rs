//! Promise 2, first half: at most one effective completion per attempt. A command that succeeded was also
//! executed to its end.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::definition::StepKind;
use meson_protocol::api::EventView;

use super::{Findings, Promise, flow::succeeded};
use crate::history::{History, Moment, RunAtEnd};

type Place<'a> = (&'a str, Option<&'a str>);

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::OneCompletion);
    for (id, run) in &history.end.runs {
        events(id, run, &mut findings);
    }
    executions(history, &mut findings);
    if !history.is_untraced {
        earned(history, &mut findings);
    }
    findings
}

fn place(event: &EventView) -> Option<Place<'_>> {
    Some((event.step.as_deref()?, event.iteration.as_deref()))
}

/// Checks a run's history: no gaps, one end per step, attempts in order.
fn events(id: &str, run: &RunAtEnd, findings: &mut Findings) {
    #[derive(Default)]
    struct Seen {
        attempt: u32,
        failed: Option<u32>,
        ended: bool,
        /// A search has paused the trial. It may start again after its end.
        paused: bool,
    }
    let mut steps: BTreeMap<Place<'_>, Seen> = BTreeMap::new();
    let mut run_ended = 0;
    for (event, expected) in run.events.iter().zip(1..) {
        if event.seq != expected {
            return findings.add(
                id,
                format!("its history has event {} in place of {expected}", event.seq),
            );
        }
        run_ended += u32::from(event.kind == "run_ended");
        let Some(place) = place(event) else { continue };
        let seen = steps.entry(place).or_default();
        let mut report =
            |text: &str| findings.add(id, format!("event {}: {place:?} {text}", event.seq));
        match event.kind.as_str() {
            "attempt_started" => {
                let (attempt, last) = (event.attempt.unwrap_or(0), seen.attempt);
                seen.ended &= !std::mem::take(&mut seen.paused);
                if seen.ended {
                    report("starts again after its end");
                }
                if attempt <= last {
                    report(&format!("starts attempt {attempt} after attempt {last}"));
                }
                seen.attempt = attempt;
            }
            "trial_paused" => seen.paused = true,
            "attempt_failed" => {
                if seen.ended || (event.attempt.is_some() && seen.failed == event.attempt) {
                    report("fails after its end");
                }
                seen.failed = event.attempt;
            }
            "step_ended" => {
                if seen.ended {
                    report("ends twice");
                }
                if succeeded(event) && seen.attempt > 0 && seen.failed == Some(seen.attempt) {
                    report(&format!(
                        "succeeds by attempt {}, which had failed",
                        seen.attempt
                    ));
                }
                seen.ended = true;
            }
            _ => {}
        }
    }
    if run_ended > 1 {
        findings.add(id, format!("it ended {run_ended} times"));
    }
}

/// Checks that each attempt's process was started only once.
fn executions(history: &History, findings: &mut Findings) {
    let mut counts: BTreeMap<String, (u32, u32)> = BTreeMap::new();
    for effect in &history.end.effects {
        let (starts, ends) = counts.entry(effect.to_string()).or_default();
        match effect.moment {
            Moment::Start => *starts += 1,
            Moment::End => *ends += 1,
        }
    }
    for (task, (starts, ends)) in counts {
        if starts > 1 || ends > 1 {
            findings.add(
                task,
                format!("was started {starts} times and finished {ends} times"),
            );
        }
    }
}

/// Checks that the last attempt of each successful command was executed to its end.
fn earned(history: &History, findings: &mut Findings) {
    let ends: BTreeSet<(&str, Place<'_>, u32)> = history
        .end
        .effects
        .iter()
        .filter(|effect| effect.moment == Moment::End)
        .map(|effect| {
            let place = (effect.step.as_str(), effect.iteration.as_deref());
            (effect.run.as_str(), place, effect.attempt)
        })
        .collect();
    for (id, run) in &history.end.runs {
        let Some(definition) = history.workflows.get(&run.workflow) else {
            continue;
        };
        let mut attempts: BTreeMap<Place<'_>, u32> = BTreeMap::new();
        for event in &run.events {
            let Some(place) = place(event) else { continue };
            if event.kind == "attempt_started" {
                let last = attempts.entry(place).or_default();
                *last = event.attempt.unwrap_or_default().max(*last);
            }
            if event.kind != "step_ended" || !event.text.ends_with(": succeeded") {
                continue;
            }
            let command = definition
                .step_named(place.0)
                .is_some_and(|(_, step)| matches!(step.kind, StepKind::Command(_)));
            let last = attempts.get(&place).copied().unwrap_or_default();
            if command && !ends.contains(&(id.as_str(), place, last)) {
                findings.add(
                    id,
                    format!(
                        "event {}: {place:?} succeeded, but attempt {last} was never executed to its end",
                        event.seq
                    ),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::samples::{RUN, broken, events_of, renumber};

    #[test]
    fn second_end_of_a_step_is_reported() {
        broken(Promise::OneCompletion, |history| {
            let events = events_of(history, RUN);
            let end = events
                .iter()
                .position(|event| event.kind == "step_ended")
                .unwrap();
            let again = events[end].clone();
            events.insert(end + 1, again);
            renumber(events);
        });
    }

    #[test]
    fn success_of_a_failed_attempt_is_reported() {
        broken(Promise::OneCompletion, |history| {
            let events = events_of(history, RUN);
            let end = events
                .iter()
                .position(|event| event.kind == "step_ended")
                .unwrap();
            let mut failed = events[end].clone();
            failed.kind = "attempt_failed".to_owned();
            failed.attempt = Some(1);
            events.insert(end, failed);
            renumber(events);
        });
    }

    #[test]
    fn gap_in_a_history_is_reported() {
        broken(Promise::OneCompletion, |history| {
            events_of(history, RUN).last_mut().unwrap().seq += 1;
        });
    }

    #[test]
    fn task_executed_twice_is_reported() {
        broken(Promise::OneCompletion, |history| {
            let again = history.end.effects[0].clone();
            history.end.effects.insert(1, again);
        });
    }

    #[test]
    fn success_by_another_attempt_is_reported() {
        broken(Promise::OneCompletion, |history| {
            for event in events_of(history, RUN) {
                event.attempt = event.attempt.map(|attempt| attempt + 1);
            }
        });
    }

    #[test]
    fn success_without_an_execution_is_reported() {
        broken(Promise::OneCompletion, |history| {
            history
                .end
                .effects
                .retain(|effect| effect.moment == Moment::Start || effect.step != "second");
        });
    }
}
