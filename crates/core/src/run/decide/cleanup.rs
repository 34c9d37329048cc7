//! Starts cleanup steps: they follow the earlier nodes of their sequence, however these end.
//!
//! * After a success or a failure, the sequence enters its cleanup step, and then ends with the result of the other nodes.
//! * After a cancellation, or if another branch has won, nothing waits for the sequence any more. The end of its last active
//!   step starts the cleanup step. The run ends only when no step is active.

use super::{NodeResult, Transition};
use crate::definition::NodeKind;
use crate::ids::{Instance, NodeId};
use crate::run::key::{Family, Scan};
use crate::run::record::{GroupState, Record, RunState};
use crate::run::records::Records;
use crate::run::state::status;

impl Transition<'_> {
    /// Returns the result of the sequence before one of its cleanup steps.
    pub(super) fn result_before(&self, cleanup: &Instance) -> NodeResult {
        let state = self.state();
        let mut work = self.work_before(cleanup).into_iter();
        let Some(failed) = work.find(|instance| !state.is_done(instance)) else {
            return Ok(());
        };
        if let Some(step) = state.step(&failed) {
            return Err(self.cause(&failed, step.state, step.failure.as_deref()));
        }
        match state.group(&failed).map(|group| group.state.clone()) {
            Some(GroupState::Failed(error)) => Err(error),
            _ => Err("an earlier step did not end".into()),
        }
    }

    /// Returns whether this is a cleanup step, and a retry has repeated work before it.
    pub(super) fn must_clean_up_again(&self, instance: &Instance) -> bool {
        let state = self.state();
        let is_repeated = |work: &Instance| state.is_current(work);
        self.is_pending_cleanup(instance) && self.work_before(instance).iter().any(is_repeated)
    }

    /// Starts the next cleanup step behind an instance that the flow does not wait for, if nothing before it is active.
    pub(super) fn clean_up_after(&mut self, ended: &Instance) {
        let plan = self.plan;
        let mut below = ended.clone();
        while plan.has_cleanups()
            && !self.state().is_awaited(&below)
            && let Some(above) = plan.parent(&below)
        {
            let next = self
                .siblings(&below)
                .skip(plan.position(below.node) + 1)
                .find(|later| self.is_pending_cleanup(later));
            if let Some(next) = next.filter(|_| self.state().is_current(&above)) {
                if let Some(step) = plan.step(next.node).filter(|_| !self.is_active(&above)) {
                    self.enter_step(next, step);
                }
                return;
            }
            below = above;
        }
    }

    /// Does the same for loops that wait for their next iterations, before the run ends. They have no step that would end.
    pub(super) fn clean_up_idle_loops(&mut self) {
        let is_last_chance = self.plan.has_cleanups()
            && status(&self.records).is_some_and(|status| {
                status.state == RunState::Running && status.is_ending() && status.live == 0
            });
        if !is_last_chance {
            return;
        }
        let generation = self.state().generation();
        for (key, todo) in self
            .records
            .scan(&Scan::all(Family::Todo), None, usize::MAX)
        {
            let is_current = matches!(todo, Record::Todo(todo) if todo.generation == generation);
            if let Some(instance) = key.instance().filter(|_| is_current) {
                self.clean_up_after(instance);
            }
        }
    }

    /// Returns whether this is a cleanup step that has not started since the last retry, and that no user has skipped.
    fn is_pending_cleanup(&self, instance: &Instance) -> bool {
        let state = self.state();
        self.plan.is_cleanup(instance.node)
            && !state.is_current(instance)
            && state
                .step(instance)
                .is_none_or(|it| it.skipped_by.is_none())
    }

    /// Returns whether a step below this instance is active.
    fn is_active(&self, top: &Instance) -> bool {
        self.plan.subtree(top.node).into_iter().any(|node| {
            let scan = Scan::below(Family::Live, node, top.path.clone());
            self.plan.step(node).is_some() && !self.records.scan(&scan, None, 1).is_empty()
        })
    }

    /// Returns the earlier nodes of the sequence, without cleanup steps.
    fn work_before(&self, cleanup: &Instance) -> Vec<Instance> {
        let earlier = self
            .siblings(cleanup)
            .take(self.plan.position(cleanup.node));
        let work = earlier.filter(|it| !self.plan.is_cleanup(it.node));
        work.collect()
    }

    /// Returns all nodes of the sequence with this instance. Empty: its parent is not a sequence.
    fn siblings<'s>(&'s self, instance: &'s Instance) -> impl Iterator<Item = Instance> + 's {
        let parent = self.plan.definition().node(instance.node).parent;
        let nodes: &[NodeId] = match parent.map(|parent| self.plan.kind(parent)) {
            Some(NodeKind::Sequence(children)) => children,
            _ => &[],
        };
        nodes.iter().map(|node| Instance {
            node: *node,
            path: instance.path.clone(),
        })
    }
}
