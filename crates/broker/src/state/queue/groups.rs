//! Groups of interchangeable requests, so that the cost of a matching does not grow with the number of waiting
//! iterations.
//!
//! Requests of one group have the same step, owner, deadline and shape, so they are served in the order of their age.
//! A matching therefore needs only as many of each group as could be placed at once.

use std::collections::{BTreeSet, HashMap};

use meson_core::ids::{RunId, TaskId};
use meson_core::matching::{Offer, Shape};
use meson_core::resources::Resources;
use meson_core::units::Timestamp;

use super::QueuedRequest;

#[derive(Debug, Default)]
pub(super) struct Groups(HashMap<GroupKey, BTreeSet<(Timestamp, TaskId)>>);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct GroupKey {
    run: RunId,
    step: String,
    owner: String,
    deadline: Option<Timestamp>,
    shape: Shape,
}

impl GroupKey {
    fn new(task: &TaskId, request: &QueuedRequest) -> Self {
        Self {
            run: task.run.clone(),
            step: task.step.clone(),
            owner: request.owner.clone(),
            deadline: request.deadline,
            shape: request.shape.clone(),
        }
    }
}

impl Groups {
    pub(super) fn add(&mut self, task: &TaskId, request: &QueuedRequest) {
        let key = GroupKey::new(task, request);
        let group = self.0.entry(key).or_default();
        group.insert((request.since, task.clone()));
    }

    pub(super) fn remove(&mut self, task: &TaskId, request: &QueuedRequest) {
        let key = GroupKey::new(task, request);
        if let Some(group) = self.0.get_mut(&key) {
            group.remove(&(request.since, task.clone()));
            if group.is_empty() {
                self.0.remove(&key);
            }
        }
    }

    pub(super) fn oldest_like(&self, task: &TaskId, request: &QueuedRequest) -> Option<&TaskId> {
        let group = self.0.get(&GroupKey::new(task, request))?;
        group.first().map(|(_, task)| task)
    }

    /// Returns the oldest task of each group, with its resources.
    pub(super) fn oldest(&self) -> impl Iterator<Item = (&TaskId, &Resources)> {
        let groups = self.0.iter();
        groups.filter_map(|(key, group)| Some((&group.first()?.1, &key.shape.resources)))
    }

    /// Returns the `most` oldest tasks of each group with a priority above `priority`.
    pub(super) fn above(&self, priority: i32, most: usize) -> impl Iterator<Item = &TaskId> {
        let higher = self
            .0
            .iter()
            .filter(move |(key, _)| key.shape.priority > priority);
        higher.flat_map(move |(_, group)| group.iter().take(most).map(|(_, task)| task))
    }

    /// Returns the tasks that a matching against `offers` has to look at, sorted: of each group the oldest, one more
    /// than could be placed, and as many as could get room reserved.
    pub(super) fn candidates(&self, offers: &[Offer]) -> Vec<&TaskId> {
        let open = offers.iter().filter(|offer| offer.offered);
        let free = open.fold(Resources::ZERO, |sum, offer| {
            sum.plus(&offer.free).plus(&offer.revocable)
        });
        // See `meson_core::matching`: room is reserved for single tasks on at most a quarter of the agents.
        let reservable = (offers.len() / 4).max(1);
        let mut candidates: Vec<&TaskId> = Vec::new();
        for (key, group) in &self.0 {
            let most = most_placed(&key.shape, &free).saturating_add(1);
            let oldest = group.iter().take(most.max(reservable));
            candidates.extend(oldest.map(|(_, task)| task));
        }
        candidates.sort_unstable();
        candidates
    }
}

/// Returns an upper limit for the number of tasks of this shape that fit into `free`.
fn most_placed(shape: &Shape, free: &Resources) -> usize {
    let wanted = &shape.resources;
    let by_cpus = free.cpus.0.checked_div(wanted.cpus.0);
    let by_memory = free.mem.0.checked_div(wanted.mem.0);
    let most = [by_cpus, by_memory].into_iter().flatten().min();
    most.map_or(usize::MAX, |most| {
        usize::try_from(most).unwrap_or(usize::MAX)
    })
}
