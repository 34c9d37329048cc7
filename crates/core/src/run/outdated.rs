//! Finds the results that a retry must not keep. The code and the files of a run stay the same, but its machine can change.

use std::collections::BTreeMap;

use super::judge::{Present, Subject, Verdict, Wish, Work, judge};
use super::key::RecordKey;
use super::plan::Plan;
use super::reads::Reads;
use super::record::{Record, StepRecord};
use super::records::MemoryRecords;
use super::state::{State, header, reads_of, status};
use super::takeover::{Calls, precedes, takes_over};
use crate::ids::{Instance, NodeId};

/// The steps that a retry repeats although they have succeeded.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outdated {
    /// With the reasons.
    pub steps: BTreeMap<NodeId, String>,
    /// A step that would lose its checkpoint by that.
    pub loses_checkpoint: Option<NodeId>,
}

/// Returns all records of attempts in a run.
pub fn all_reads(records: &MemoryRecords) -> impl Iterator<Item = &Reads> {
    records.iter().filter_map(|(_, record)| match record {
        Record::Reads(reads) => Some(&**reads),
        _ => None,
    })
}

/// Judges the results of a run that has ended.
#[must_use]
pub fn outdated(plan: &Plan, records: &MemoryRecords, present: &Present) -> Outdated {
    let (state, calls) = (State::new(plan, records), Calls::of(records, false));
    let ended_at = status(records).and_then(|it| it.finished_at);
    let present = &Present {
        ended_at,
        ..present.clone()
    };
    let origin = header(records).and_then(|it| it.from.clone());
    let removers = Vec::from_iter(all_reads(records).filter(|it| !it.removed.is_empty()));
    // The run has ended with its own changes, so they do not count.
    let mut is_foreign = BTreeMap::new();
    for (path, stamp) in &present.stamps {
        let found = match stamp.changed_at {
            Some(at) => Some(at) >= ended_at,
            None => {
                let hidden = present.key.as_ref().map(|it| it.hide(path));
                let mut forms = hidden.iter().chain([path]);
                !forms.any(|path| removers.iter().any(|it| it.removed.covers(path)))
            }
        };
        is_foreign.insert(path, found);
    }
    let steps = || {
        records.iter().filter_map(|entry| match entry {
            (RecordKey::Instance(at), Record::Step(it)) if state.is_valid(at, it.generation) => {
                Some((at, it))
            }
            _ => None,
        })
    };
    let mut found = Outdated::default();
    for (at, _) in steps().filter(|(_, it)| it.state.is_success()) {
        let Some(step) = plan.step(at.node).filter(|it| takes_over(it)) else {
            continue;
        };
        let has_ids = step.cache.is_none() && !step.produces.is_empty();
        // The rules for cleanups repeat these, and keep later checkpoints.
        let is_released = !plan.releases(at.node).is_empty() && awaits_cleanup(&state, at);
        let is_wished = origin
            .as_ref()
            .is_some_and(|it| it.reuse.contains(&step.name));
        if has_ids
            || is_wished
            || is_released
            || !calls.is_kept(plan, at)
            || found.steps.contains_key(&at.node)
        {
            continue;
        }
        let Some(mut reads) = reads_of(records, at) else {
            continue;
        };
        let counts = |path: &String| is_foreign.get(path).is_none_or(|it| *it);
        reads.outside.retain(|path, _| counts(path));
        if step.cache.is_some() {
            reads.written.clear();
        } else if !awaits_cleanup(&state, at) {
            reads.written.retain(counts);
        }
        let subject = Subject {
            work: Work::Result,
            is_analyzed: None,
        };
        let changes = present.changes(&reads, &subject);
        if let Verdict::Repeat(why) = judge(Work::Result, &changes, Wish::None) {
            found.steps.insert(at.node, why);
        }
    }
    let has_checkpoint = |it: &StepRecord| {
        !it.state.is_success() && (it.training.as_ref()).is_some_and(|it| !it.folders.is_empty())
    };
    let follows = |node: NodeId| {
        let is_after = |first: &NodeId| {
            *first == node || plan.function().is_some() || precedes(plan, *first, node)
        };
        found.steps.keys().any(is_after)
    };
    let loser = steps().find(|(at, it)| has_checkpoint(it) && follows(at.node));
    found.loses_checkpoint = loser.map(|(at, _)| at.node);
    found
}

/// Returns whether a cleanup step follows the instance, and the retry continues work before that cleanup.
fn awaits_cleanup(state: &State<'_>, at: &Instance) -> bool {
    let plan = state.plan;
    let mut cleanups = plan.definition().steps().filter(|(_, it)| it.cleanup);
    plan.has_cleanups()
        && cleanups.any(|(node, _)| {
            let depth = plan.loops(node).len();
            plan.loops(at.node).starts_with(plan.loops(node))
                && precedes(plan, at.node, node)
                && (plan
                    .work_before(&Instance::new(node, at.path.prefix(depth)))
                    .iter())
                .any(|work| !state.is_done(work))
        })
}
