//! The iterations of large loops that wait in their runs, behind the requests of their steps.
//!
//! If a matching places the last request of such a step, it ends there. The next one waits for the step's further requests.
//! Otherwise, a lower priority or an owner with a larger share would get their room.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::ids::TaskId;
use meson_core::run::backlog::Backlog;
use meson_core::units::{Duration, Timestamp};

use super::{Queue, QueuedRequest};
use crate::state::step::{Step, step_of, tasks_of};

/// How long the matching waits for further requests. Their run needs one commit.
pub(in crate::state) const REFILL_WITHIN: Duration = Duration(500);

#[derive(Debug, Default)]
pub(super) struct Backlogs {
    by_step: BTreeMap<Step, Backlog>,
    /// Steps that may have no request left.
    shrunk: BTreeSet<Step>,
    /// The step for which the matching waits, and until when.
    awaited: Option<(Step, Timestamp)>,
}

impl Backlogs {
    pub(super) fn added(&mut self, task: &TaskId) {
        self.awaited.take_if(|(step, _)| *step == step_of(task));
    }

    pub(super) fn removed(&mut self, task: &TaskId) {
        if !self.by_step.is_empty() {
            self.shrunk.insert(step_of(task));
        }
    }

    fn refills(&self, step: &Step) -> bool {
        self.by_step.get(step).is_some_and(|it| it.refills)
    }

    pub(super) fn count(&self) -> usize {
        self.by_step.values().map(|it| it.count).sum()
    }
}

impl Queue {
    fn first_of(&self, step: &Step) -> Option<(&TaskId, &QueuedRequest)> {
        tasks_of(&self.requests, step).next()
    }

    /// Notes the backlog of the task's step, if the step has requests here.
    pub(in crate::state) fn set_backlog(&mut self, task: &TaskId, backlog: Backlog) {
        let step = step_of(task);
        if self.first_of(&step).is_some() {
            self.backlogs.by_step.insert(step, backlog);
        }
    }

    /// Forgets the backlogs of steps without requests. `remove` cannot, because a matching returns some requests to the queue.
    pub(in crate::state) fn prune_backlogs(&mut self) {
        for step in std::mem::take(&mut self.backlogs.shrunk) {
            if self.first_of(&step).is_none() {
                self.backlogs.by_step.remove(&step);
            }
        }
    }

    /// Returns a request of each step with a backlog, and its count. Leaves out the step of `own`.
    pub(super) fn other_backlogs(&self, own: &TaskId) -> Vec<(&TaskId, &QueuedRequest, usize)> {
        let all = self.backlogs.by_step.iter();
        all.filter(|(step, _)| **step != step_of(own))
            .filter_map(|(step, backlog)| {
                let (task, request) = self.first_of(step)?;
                Some((task, request, backlog.count))
            })
            .collect()
    }

    /// Returns whether only this request keeps the rank of a backlog among the requests of other steps.
    pub(in crate::state) fn stands_for_backlog(&self, task: &TaskId) -> bool {
        if self.backlogs.by_step.is_empty() || self.requests.len() < 2 {
            return false;
        }
        let step = step_of(task);
        self.backlogs.refills(&step) && tasks_of(&self.requests, &step).nth(1).is_none()
    }

    /// Lets the matching wait if it has placed the last request of a step, and more will follow.
    pub(super) fn await_refill(&mut self, placed: &TaskId, now: Timestamp) {
        if self.backlogs.by_step.is_empty() {
            return;
        }
        let step = step_of(placed);
        if self.backlogs.refills(&step) && self.first_of(&step).is_none() {
            self.backlogs.awaited = Some((step, now.after(REFILL_WITHIN)));
        }
    }

    /// Returns until when the matching waits. `None`: it does not wait.
    pub(in crate::state) fn refill_due(&self) -> Option<Timestamp> {
        self.backlogs.awaited.as_ref().map(|(_, until)| *until)
    }

    /// Ends the wait. Returns whether there was one.
    pub(in crate::state) fn give_up_refill(&mut self) -> bool {
        self.backlogs.awaited.take().is_some()
    }
}
