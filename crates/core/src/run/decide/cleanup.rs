//! Starts cleanup steps: they follow the earlier nodes of their sequence, however these end.
//!
//! * After a success or a failure, the sequence enters its cleanup step, and then ends with the result of the other nodes.
//! * After a cancellation, or if another branch has won, nothing waits for the sequence any more. The end of its last active
//!   step starts the cleanup step. The run ends only when no step is active.
//! * Such a late cleanup keeps the place of its iteration in `max_parallel`, because it releases what the next iteration acquires.
//!
//! In a graph, a cleanup step follows the children that it waits for. It runs if at least one of them has started.

use std::collections::BTreeSet;

use super::{NodeResult, Transition};
use crate::definition::{Graph, NodeKind};
use crate::ids::{Instance, NodeId};
use crate::run::key::{Family, Scan};
use crate::run::record::{GroupState, Record, RunState, StepState};
use crate::run::records::Records;
use crate::run::state::status;
use crate::run::undone::Release;

impl Transition<'_> {
    /// Returns the result of the sequence before one of its cleanup steps.
    pub(super) fn result_before(&self, cleanup: &Instance) -> NodeResult {
        let state = self.state();
        let mut work = self.plan.work_before(cleanup).into_iter();
        match work.find(|instance| !state.is_done(instance)) {
            Some(failed) => Err(self.error_of(&failed)),
            None => Ok(()),
        }
    }

    /// Returns why a node has not succeeded.
    pub(super) fn error_of(&self, failed: &Instance) -> Box<str> {
        let state = self.state();
        if let Some(step) = state.step(failed) {
            return self.cause(failed, step.state, step.failure.as_deref());
        }
        match state.group(failed).map(|group| group.state.clone()) {
            Some(GroupState::Failed(error)) => error,
            _ => "an earlier step did not end".into(),
        }
    }

    /// Returns whether this is a cleanup step, and a retry has repeated work before it.
    pub(super) fn must_clean_up_again(&self, instance: &Instance) -> bool {
        self.is_pending_cleanup(instance) && self.state().is_outdated_cleanup(instance)
    }

    /// Returns whether a cleanup step has released a result in this node, and a retry repeats work that came before that cleanup.
    pub(super) fn was_released(&self, instance: &Instance) -> bool {
        let state = self.state();
        let is_released = |release: &Release| {
            let cleanup = instance.at(release.cleanup);
            let (Some(step), Some(ran)) = (
                state.step(&instance.at(release.step)),
                self.step_record(&cleanup),
            ) else {
                return false;
            };
            let is_repeated = |work: &Instance| !state.is_done(work) || state.is_current(work);
            // A retry from an earlier step takes back the skip of the cleanup.
            let is_skipped = state
                .step(&cleanup)
                .is_some_and(|it| it.state == StepState::Skipped);
            // A skip does not stop a renewal that has begun, or the run would mix old and new results.
            let is_renewed = |source: &NodeId| {
                let source = state.step(&instance.at(*source));
                source.is_some_and(|it| it.generation > step.generation)
            };
            // A forced cancel has ended the renewal, so the cache still has the released result.
            let is_unfinished = release.step == instance.node && !state.is_done(instance);
            ran.attempt.0 > 0
                && (!is_skipped || release.sources.iter().any(is_renewed))
                && step.state != StepState::Skipped
                && ran.generation < state.generation()
                && (step.generation <= ran.generation || is_unfinished)
                && self.plan.work_before(&cleanup).iter().any(is_repeated)
        };
        state.generation() > 0 && self.plan.releases(instance.node).iter().any(is_released)
    }

    /// Starts the next cleanup step behind an instance that the flow does not wait for, if nothing before it is active.
    pub(super) fn clean_up_after(&mut self, ended: &Instance) {
        let plan = self.plan;
        let mut below = ended.clone();
        while plan.has_cleanups()
            && !self.state().is_awaited(&below)
            && let Some(above) = plan.parent(&below)
        {
            if let NodeKind::Graph(graph) = plan.kind(above.node) {
                self.clean_up_graph(&above, graph);
            }
            let next = self
                .plan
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

    /// Starts the cleanup steps of a graph before which nothing is active.
    fn clean_up_graph(&mut self, instance: &Instance, graph: &Graph) {
        let plan = self.plan;
        if !self.state().is_current(instance) {
            return;
        }
        for (position, &node) in graph.children.iter().enumerate() {
            let Some(step) = plan.step(node).filter(|step| step.cleanup) else {
                continue;
            };
            let cleanup = instance.at(node);
            let is_due = self.is_pending_cleanup(&cleanup)
                && self.has_work_to_clean_up(&cleanup)
                && (!self.state().is_done(&cleanup) || self.must_clean_up_again(&cleanup));
            let is_busy = |earlier: &NodeId| {
                plan.is_before(*earlier, node) && self.is_active(&instance.at(*earlier))
            };
            if is_due && !graph.children[..position].iter().rev().any(is_busy) {
                self.enter_step(cleanup, step);
            }
        }
    }

    /// Returns whether a child of a graph that this cleanup step waits for has started.
    pub(super) fn has_work_to_clean_up(&self, cleanup: &Instance) -> bool {
        let state = self.state();
        let has_started = |work: &Instance| state.is_current(work) || state.is_done(work);
        self.plan.work_before(cleanup).iter().any(has_started)
    }

    /// Starts the cleanup steps behind loops that wait for their next iterations, before the run ends. They have no step that would end.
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

    /// Returns the number of iterations of a loop that have ended, but have a late cleanup that runs or will run.
    pub(super) fn late_iterations(&self, around: &Instance, body: NodeId) -> u32 {
        let level = around.path.0.len();
        let mut busy = BTreeSet::new();
        for &node in self.plan.late_nodes(body) {
            // An inner loop that waits for its next iterations has no live step.
            for family in [Family::Live, Family::Todo] {
                let scan = Scan::below(family, node, around.path.clone());
                let found = self.records.scan(&scan, None, usize::MAX);
                let paths = found.iter().filter_map(|(key, _)| key.instance());
                busy.extend(paths.filter_map(|it| it.path.0.get(level).copied()));
            }
        }
        let has_ended = |index: &u32| {
            self.group_record(&around.inside(body, *index))
                .is_some_and(|it| it.state != GroupState::Active)
        };
        u32::try_from(busy.into_iter().filter(has_ended).count()).unwrap_or(u32::MAX)
    }

    /// Returns whether this is a cleanup step that has not started since the last retry, and that no user has skipped.
    fn is_pending_cleanup(&self, instance: &Instance) -> bool {
        let state = self.state();
        self.plan.is_cleanup(instance.node)
            && state.cleans_up()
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
}
