//! While a region is lost, global runs continue elsewhere, and steps that allow other regions move there. An
//! attempt moves only before it is placed.

use std::collections::BTreeSet;

use super::{Findings, Promise};
use crate::history::{History, RunAtEnd, What};

pub(super) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Elsewhere);
    for entry in &history.entries {
        if let What::StoodStill { text } = &entry.what {
            findings.add_late(history, entry.at, "the cluster", text);
        }
    }
    for (id, run) in &history.end.runs {
        moves(id, run, &mut findings);
    }
    findings
}

/// Checks that no attempt moves after it was placed, because it may be running there.
fn moves(id: &str, run: &RunAtEnd, findings: &mut Findings) {
    let mut placed = BTreeSet::new();
    for event in &run.events {
        let attempt = (
            event.step.as_deref(),
            event.iteration.as_deref(),
            event.attempt,
        );
        match event.kind.as_str() {
            "attempt_launching" => {
                placed.insert(attempt);
            }
            "attempt_spilled" if placed.contains(&attempt) => {
                findings.add(
                    id,
                    format!("event {}: {attempt:?} moves after it was placed", event.seq),
                );
            }
            _ => {}
        }
    }
}

/// Returns the number of attempts that went to another region.
pub(super) fn moved(history: &History) -> usize {
    let events = history.end.runs.values().flat_map(|run| &run.events);
    events
        .filter(|event| event.kind == "attempt_spilled")
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        check::samples::{RUN, broken},
        history::Entry,
    };

    #[test]
    fn run_waiting_for_a_lost_region_is_reported() {
        broken(Promise::Elsewhere, |history| {
            let text = "global_eu-1 did not end".to_owned();
            let what = What::StoodStill { text };
            history.entries.push(Entry { at: 1_900, what });
        });
    }

    #[test]
    fn placed_attempt_that_moves_is_reported() {
        broken(Promise::Elsewhere, |history| {
            let Some(run) = history.end.runs.get_mut(RUN) else {
                return;
            };
            let running = run
                .events
                .iter()
                .position(|event| event.kind == "attempt_running");
            let at = running.unwrap_or_default();
            for kind in ["attempt_spilled", "attempt_launching"] {
                let mut event = run.events[at].clone();
                event.kind = kind.to_owned();
                run.events.insert(at, event);
            }
            for (event, seq) in run.events.iter_mut().zip(1..) {
                event.seq = seq;
            }
        });
    }
}
