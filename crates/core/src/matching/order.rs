//! Decides which request is next.
//!
//! * Between owners: the one with the smallest dominant share, divided by its weight (weighted
//!   dominant resource fairness:
//!   <https://www.usenix.org/conference/nsdi11/dominant-resource-fairness-fair-allocation-multiple-resource-types>).
//! * Between requests of one owner: the highest priority, the earliest deadline, then the oldest request.
//!
//! So an owner cannot use deadlines or priorities to get more than its fair share. Only a request that has displaced
//! tasks comes first, so that it gets their room. A preemptible request comes after those that could displace it.
//! An owner that has reached its quota gets nothing until some of its tasks have ended.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Class, Owner, Problem, Request};
use crate::resources::Resources;

/// A share of all resources in billionths. An integer makes the order exact.
type Share = u64;

/// Returns requests one at a time, from the owner with the smallest share first.
pub(super) struct Queue<'a> {
    requests: &'a [Request],
    classes: &'a [Class],
    owners: &'a [Owner],
    /// The requests of each owner. The next one is last.
    waiting: Vec<Vec<usize>>,
    held: Vec<Resources>,
    total: Resources,
    heap: BinaryHeap<Reverse<(bool, Share, usize)>>,
}

impl<'a> Queue<'a> {
    pub(super) fn new(problem: &Problem<'a>) -> Self {
        let mut waiting = vec![Vec::new(); problem.owners.len()];
        for (index, request) in problem.requests.iter().enumerate() {
            waiting[request.owner].push(index);
        }
        for queue in &mut waiting {
            queue.sort_unstable_by_key(|&index| Reverse(urgency(problem, index)));
        }
        let mut total = Resources::ZERO;
        for offer in problem.offers {
            total = total.plus(&offer.total.max(&offer.free));
        }
        let mut queue = Self {
            requests: problem.requests,
            classes: problem.classes,
            owners: problem.owners,
            waiting,
            held: problem.owners.iter().map(|owner| owner.held).collect(),
            total,
            heap: BinaryHeap::new(),
        };
        for owner in 0..queue.waiting.len() {
            queue.offer_turn(owner);
        }
        queue
    }

    /// Returns the next request. Then call [`placed`](Self::placed) or
    /// [`passed_over`](Self::passed_over), so that the owner's next request gets its turn.
    pub(super) fn next(&mut self) -> Option<usize> {
        let mut later = Vec::new();
        loop {
            let turn @ Reverse((_, _, owner)) = self.heap.pop()?;
            if !self.would_be_displaced(owner) {
                self.heap.extend(later);
                return self.waiting[owner].pop();
            }
            later.push(turn);
        }
    }

    /// Returns whether the next request of another owner could displace the next one of this owner.
    fn would_be_displaced(&self, owner: usize) -> bool {
        let next = |owner: usize| {
            let request = &self.requests[*self.waiting[owner].last()?];
            Some(&self.classes[request.class].shape)
        };
        let mut others = self
            .heap
            .iter()
            .filter_map(|Reverse((_, _, other))| next(*other));
        next(owner)
            .is_some_and(|own| own.preemptible && others.any(|it| it.priority > own.priority))
    }

    /// Returns whether the quota of the request's owner allows this additional amount.
    pub(super) fn may_hold(&self, request: usize, more: &Resources) -> bool {
        let owner = self.requests[request].owner;
        within_quota(&self.owners[owner], &self.held[owner], more)
    }

    /// Records that the request was placed.
    pub(super) fn placed(&mut self, request: usize, resources: &Resources) {
        let owner = self.requests[request].owner;
        self.held[owner] = self.held[owner].plus(resources);
        self.offer_turn(owner);
    }

    /// Records that the request was not placed.
    pub(super) fn passed_over(&mut self, request: usize) {
        self.offer_turn(self.requests[request].owner);
    }

    fn offer_turn(&mut self, owner: usize) {
        if let Some(next) = self.waiting[owner].last() {
            let waits = !self.classes[self.requests[*next].class].has_displaced;
            let share = dominant_share(&self.held[owner], &self.total);
            let weight = u64::from(self.owners[owner].weight.max(1));
            self.heap.push(Reverse((waits, share / weight, owner)));
        }
    }
}

/// Returns whether an owner that holds `held` may hold `more` in addition.
pub(super) fn within_quota(owner: &Owner, held: &Resources, more: &Resources) -> bool {
    owner
        .quota
        .as_ref()
        .is_none_or(|quota| held.plus(more).fits_in(quota))
}

/// The sort key of a request among those of its owner. Lower comes first.
fn urgency(problem: &Problem<'_>, index: usize) -> impl Ord + use<> {
    let request = &problem.requests[index];
    (
        Reverse(problem.classes[request.class].shape.priority),
        request.deadline.is_none(),
        request.deadline,
        request.since,
        index,
    )
}

/// Returns the largest share of processors, memory or GPUs that an owner holds, in billionths of
/// the total. Disk space and ports do not count, because they are rarely scarce.
fn dominant_share(held: &Resources, total: &Resources) -> Share {
    let share = |held: u64, total: u64| match total {
        0 => 0,
        _ => Share::try_from(u128::from(held) * 1_000_000_000 / u128::from(total))
            .unwrap_or(Share::MAX),
    };
    share(held.cpus.0, total.cpus.0)
        .max(share(held.mem.0, total.mem.0))
        .max(share(held.gpus.into(), total.gpus.into()))
}
