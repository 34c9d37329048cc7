//! The requests that can displace tasks, and the tasks that they can displace.

use std::cmp::Reverse;

use meson_core::ids::TaskId;
use meson_core::matching::ConstraintCache;
use meson_core::units::Timestamp;

use super::ledger::Holding;
use super::{Queue, QueuedRequest};

impl Queue {
    fn lowest_preemptible(&self) -> Option<i32> {
        self.ledger
            .preemptible
            .first()
            .map(|(priority, _)| *priority)
    }

    /// Returns whether a request has a higher priority than a preemptible task.
    pub(in crate::state) fn may_displace(&self) -> bool {
        let lowest = self.lowest_preemptible();
        lowest.is_some_and(|lowest| self.shapes.keys().any(|it| it.priority > lowest))
    }

    /// Returns the `most` urgent of these requests that have waited since `since`.
    pub(in crate::state) fn urgent(
        &self,
        since: Timestamp,
        most: usize,
    ) -> Vec<(TaskId, QueuedRequest)> {
        let tasks = self
            .groups
            .above(self.lowest_preemptible().unwrap_or(i32::MAX), most);
        let mut found: Vec<_> = tasks
            .filter_map(|it| self.requests.get_key_value(it))
            .filter(|(_, it)| it.since <= since)
            .collect();
        found.sort_unstable_by_key(|(task, it)| (Reverse(it.shape.priority), it.since, *task));
        let first = found.into_iter().take(most);
        first.map(|(task, it)| (task.clone(), it.clone())).collect()
    }

    /// Returns the preemptible tasks with their priorities.
    pub(in crate::state) fn preemptible(&self) -> impl Iterator<Item = (&TaskId, &Holding, i32)> {
        let all = self.ledger.preemptible.iter();
        all.filter_map(|(priority, task)| Some((task, self.ledger.holding(task)?, *priority)))
    }

    pub(in crate::state) fn contains(&self, task: &TaskId) -> bool {
        self.requests.contains_key(task)
    }

    pub(in crate::state) fn owner_of(&self, task: &TaskId) -> Option<&str> {
        self.requests.get(task).map(|it| it.owner.as_str())
    }

    pub(in crate::state) fn constraints(&mut self) -> &mut ConstraintCache {
        &mut self.constraints
    }

    /// Lets the requests of these tasks come first in the matching.
    pub(in crate::state) fn set_displacing<'t>(&mut self, tasks: impl Iterator<Item = &'t TaskId>) {
        let requests = tasks.filter_map(|it| self.requests.get(it));
        self.displacing = requests.map(|it| it.shape.clone()).collect();
    }
}
