//! Finds a changed step before an instance. Equal inputs are not enough, because steps also pass data through tables and
//! shared folders.

use std::collections::{BTreeMap, BTreeSet};

use super::calls::Calls;
use super::order::{precedes, shared_path, shared_repeat, uses};
use super::roles::has_effects;
use crate::ids::{Instance, IterPath, NodeId};
use crate::run::key::{Family, Scan};
use crate::run::plan::Plan;
use crate::run::record::StepState;
use crate::run::records::Records;
use crate::run::state::{step_record, summary};

/// An instance in one of the two runs.
#[derive(Clone, Copy)]
pub(super) struct Side<'a> {
    pub(super) plan: &'a Plan,
    pub(super) records: &'a dyn Records,
    pub(super) at: &'a Instance,
}

impl Side<'_> {
    fn results(self, step: NodeId) -> u32 {
        let counts = summary(self.records, step);
        counts.count(StepState::Succeeded) + counts.count(StepState::Memoized)
    }

    /// Returns how often a step has run before the instance.
    fn runs_before(self, name: &str) -> usize {
        let Some(step) = self
            .plan
            .step_named(name)
            .filter(|it| precedes(self.plan, *it, self.at.node))
        else {
            return 0;
        };
        let shared = shared_path(self.plan, self.at, step);
        if shared.0.is_empty() {
            return self.results(step) as usize;
        }
        self.records
            .scan(
                &Scan::below(Family::Instance, step, shared),
                None,
                usize::MAX,
            )
            .len()
    }
}

/// How the new run differs from an earlier one so far.
#[derive(Default)]
pub(super) struct Effects {
    /// Its instances with other code or inputs.
    pub(super) changed: BTreeSet<Instance>,
    /// Its instances that the earlier run has not finished.
    pub(super) added: BTreeSet<Instance>,
    /// The calls of the earlier run.
    pub(super) calls: Calls,
    /// The answers of [`uses`].
    used: BTreeMap<(NodeId, NodeId), bool>,
}

fn has_below(all: &BTreeSet<Instance>, node: NodeId, path: &IterPath) -> bool {
    let first = Instance::new(node, path.clone());
    all.range(first..)
        .next()
        .is_some_and(|it| it.node == node && it.path.0.starts_with(&path.0))
}

impl Effects {
    /// Returns the name of a step before the instance that has done other work than in the earlier run.
    pub(super) fn before(&mut self, old: Side<'_>, new: Side<'_>) -> Option<String> {
        let mut present = new.plan.definition().steps();
        let differs =
            present.find(|(node, it)| has_effects(it) && self.differs(old, new, *node, &it.name));
        let removed = || {
            if old.plan.function().is_some() {
                return old.plan.step(self.calls.missing_before(old.plan, old.at)?);
            }
            old.plan.definition().steps().map(|it| it.1).find(|it| {
                has_effects(it)
                    && new.plan.step_named(&it.name).is_none()
                    && old.runs_before(&it.name) > 0
            })
        };
        differs
            .map(|it| it.1)
            .or_else(removed)
            .map(|it| it.name.clone())
    }

    /// Returns whether an earlier dynamic call of the same step has done other work, and had ended before the instance.
    fn follows_own_change(&self, new: Side<'_>) -> bool {
        let [first, own] =
            [0, 1].map(|depth| Instance::new(new.at.node, new.at.path.prefix(depth)));
        let entered_at = step_record(new.records, new.at).map(|it| it.entered_at);
        let earlier = [&self.changed, &self.added].map(|it| it.range(&first..&own));
        let mut records = earlier
            .into_iter()
            .flatten()
            .filter_map(|it| step_record(new.records, it));
        records.any(|it| it.state == StepState::Succeeded && it.ended_at <= entered_at)
    }

    fn differs(&mut self, old: Side<'_>, new: Side<'_>, step: NodeId, name: &str) -> bool {
        let repeat = shared_repeat(new.plan, new.at, step);
        let shared = shared_path(new.plan, new.at, step);
        let path = repeat.as_ref().unwrap_or(&shared);
        let (is_changed, is_added) = (
            has_below(&self.changed, step, path),
            has_below(&self.added, step, path),
        );
        let has_run = || summary(new.records, step).count(StepState::Succeeded) > 0;
        // Only the function knows the order of its calls, so each one that has ended counts.
        if new.plan.function().is_some() {
            if step == new.at.node {
                return has_run() && self.follows_own_change(new);
            }
            return (is_changed || is_added) && has_run();
        }
        if step == new.at.node {
            return false;
        }
        let is_before = repeat.is_some() || precedes(new.plan, step, new.at.node);
        if is_before && is_changed {
            return true;
        }
        // The inputs of an instance show whether another item in an earlier loop concerns it.
        let is_list = new.plan.loops(step).len() > shared.0.len();
        if is_list
            && *self
                .used
                .entry((new.at.node, step))
                .or_insert_with(|| uses(new.plan, new.at.node, step))
        {
            return false;
        }
        (is_before && is_added && has_run()) || old.runs_before(name) != new.runs_before(name)
    }
}
