//! Promise: a limit is never exceeded, and each waiter gets its turn.

use std::collections::BTreeSet;

use super::starts;
use crate::{
    check::{Findings, Promise},
    history::{
        Effect, History, Moment,
        automation::{QUEUE, WAREHOUSE_SLOTS},
    },
};

/// The steps that run under a limit, with its slots.
const LIMITED: [(&str, usize); 2] = [("turn", 1), ("query", WAREHOUSE_SLOTS)];

pub(in crate::check) fn evidence(history: &History) -> usize {
    let effects = history.end.automation.effects.iter();
    let is_limited = |effect: &Effect| LIMITED.iter().any(|(step, _)| *step == effect.step);
    effects
        .filter(|it| it.moment == Moment::End && is_limited(it))
        .count()
}

pub(in crate::check) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Limits);
    let automation = &history.end.automation;
    // A killed process writes no end, so its time is unknown.
    let ends = automation.effects.iter();
    let ends = ends.filter(|it| it.moment == Moment::End);
    let ended: BTreeSet<String> = ends.map(ToString::to_string).collect();
    for (step, slots) in LIMITED {
        let mut running = BTreeSet::new();
        for effect in automation.effects.iter().filter(|it| it.step == step) {
            let task = effect.to_string();
            if effect.moment == Moment::End {
                running.remove(&task);
            } else if step == "turn" && effect.at < automation.released_at {
                findings.add(task, "has passed the paused run that holds the slot");
            } else if ended.contains(&task) {
                if running.len() >= slots {
                    findings.add(&task, format!("started while {running:?} had all slots"));
                }
                running.insert(task);
            }
        }
    }
    if automation.is_unread() {
        return findings;
    }
    for started in automation.started.iter().filter(|it| it.workflow == QUEUE) {
        if starts(automation, &started.run) == 0 {
            findings.add_unfinished(history, &started.run, "had no turn");
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::automation::sample::broken;

    #[test]
    fn two_runs_at_the_same_time_are_reported() {
        broken(Promise::Limits, |it| it.effects.swap(1, 2));
    }

    #[test]
    fn turn_before_the_release_is_reported() {
        broken(Promise::Limits, |it| it.released_at = it.effects[0].at + 1);
    }

    #[test]
    fn waiter_without_a_turn_is_reported() {
        broken(Promise::Limits, |it| {
            it.effects.retain(|effect| effect.run != "queue-2");
        });
    }
}
