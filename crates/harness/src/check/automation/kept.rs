//! Promise: a run is kept until it is deleted or expires, and a cached result is used again.

use std::collections::BTreeSet;

use super::starts;
use crate::{
    check::{Findings, Promise},
    history::{
        History,
        automation::{BRIEF, BRIEF_MS, CACHED},
    },
};

pub(in crate::check) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Kept);
    let automation = &history.end.automation;
    if automation.is_unread() {
        return findings;
    }
    let existing: BTreeSet<&str> = automation.runs.iter().map(|run| &*run.id).collect();
    let mut owners = BTreeSet::new();
    for started in &automation.started {
        let run = &*started.run;
        let may_expire =
            started.workflow == BRIEF && started.asked_at + BRIEF_MS <= automation.read_at;
        match (existing.contains(run), started.is_deleted) {
            (true, true) => findings.add(run, "exists after its deletion"),
            (false, false) if !may_expire => findings.add(run, "was acknowledged, but is lost"),
            _ => {}
        }
        let is_repeated = started.workflow == CACHED && !owners.insert(&started.owner);
        if is_repeated && starts(automation, run) > 0 {
            findings.add(run, "has not used the cached result");
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::automation::sample::{broken, execution};

    #[test]
    fn run_that_expires_too_early_is_reported() {
        broken(Promise::Kept, |it| it.read_at -= 1);
    }

    #[test]
    fn runs_that_were_never_read_are_not_lost() {
        broken(Promise::Events, |it| {
            it.problem = Some("no node answers".to_owned());
            (it.runs, it.read_at) = Default::default();
        });
    }

    #[test]
    fn deleted_run_that_exists_is_reported() {
        broken(Promise::Kept, |it| it.started[0].is_deleted = true);
    }

    #[test]
    fn cached_step_that_runs_again_is_reported() {
        broken(Promise::Kept, |it| {
            it.effects.extend(execution("cached-3", "costly"));
        });
    }
}
