//! Promise: nothing crosses owners. Each run has the owner of its workflow, and each owner computes its own cached result.
//!
//! The step of the consumer fails if it gets the artifact of another owner.

use std::collections::BTreeSet;

use super::starts;
use crate::{
    check::{Findings, Promise},
    history::{
        History,
        automation::{CACHED, CONSUMER, FOLLOWER, PRODUCERS},
    },
};

pub(in crate::check) fn check(history: &History) -> Findings {
    let mut findings = Findings::of(Promise::Owners);
    let automation = &history.end.automation;
    for run in &automation.runs {
        let is_of_ads = [FOLLOWER, PRODUCERS[1]].contains(&&*run.workflow);
        let started = automation.started.iter().find(|it| it.run == run.id);
        let owner = started.map_or(if is_of_ads { "ads" } else { "ml" }, |it| &it.owner);
        if run.owner != owner {
            findings.add(&run.id, format!("belongs to {:?}, not {owner}", run.owner));
        }
        if run.workflow == CONSUMER && run.state == "failed" {
            findings.add(&run.id, "did not get the artifact of its owner");
        }
    }
    let mut owners = BTreeSet::new();
    for started in automation.started.iter().filter(|it| it.workflow == CACHED) {
        if owners.insert(&started.owner) && starts(automation, &started.run) == 0 {
            findings.add(&started.run, "has used the result of another owner");
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::automation::sample::broken;

    #[test]
    fn run_of_another_owner_is_reported() {
        broken(Promise::Owners, |it| it.runs[0].owner = "ml".to_owned());
    }

    #[test]
    fn result_of_another_owner_is_reported() {
        broken(Promise::Owners, |it| {
            it.effects.retain(|effect| effect.run != "cached-2");
        });
    }
}
