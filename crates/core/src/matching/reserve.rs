//! Reserves capacity for requests that have waited long, so that small requests cannot starve large
//! ones.
//!
//! Before a pass, each class with a request that has waited for
//! [`protect_after`](super::Policy::protect_after) gets capacity for one request, the oldest first.
//! If it fits somewhere now, it gets that place. Otherwise, it gets the agent where the least
//! capacity has to become free. Only the needed amount is reserved, not the whole agent. The next
//! calls keep the same agent ([`Class::reserved_on`](super::Class::reserved_on)), so that it can
//! become free.
//!
//! Large requests, which need half an agent or more, get one reservation each. An agent becomes
//! free only when its longest task has ended, so large requests would wait one after the other.
//! Smaller requests need only one task to end, which happens all the time.
//!
//! At most a quarter of the agents have reservations for single tasks. A gang needs several agents.
//! Two gangs could each hold half of the agents and wait for the other half forever, so only one
//! gang at a time gets reservations: the one that has waited longest, of those that can fit at all.
//! The age of a request does not change, so the reservations do not alternate between gangs. Other
//! gangs are placed when they fit into free capacity.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::gang::{Slots, choose, slots, with_room};
use super::order::within_quota;
use super::place::{Candidate, Candidates, Pass};
use super::{Offer, Problem, Shape};
use crate::resources::Resources;
use crate::units::Timestamp;

impl Pass<'_, '_> {
    /// Reserves capacity for all requests that have waited long.
    pub(super) fn reserve(&mut self) {
        // Otherwise another request could keep the room of the displaced tasks.
        if self.problem.classes.iter().any(|it| it.has_displaced) {
            return;
        }
        let mut agents = (self.problem.offers.len() / 4).max(1);
        let mut gang_allowed = true;
        let most = self.problem.policy.max_work / 2;
        let mut large: Vec<Option<bool>> = vec![None; self.problem.classes.len()];
        for LongWaiting { class, first, .. } in long_waiting(self.problem, agents) {
            if self.matching.work >= most {
                break;
            }
            let shape = &self.problem.classes[class].shape;
            let gang = shape.gang.tasks > 1;
            if (gang && !gang_allowed) || (!gang && agents == 0) {
                continue;
            }
            self.evaluate(class);
            if !first {
                let known = large[class].unwrap_or_else(|| self.is_large(class));
                large[class] = Some(known);
                if !known {
                    continue;
                }
            }
            let chosen = if gang {
                self.room_for_gang(class)
            } else {
                self.room_for_one(class).map(|offer| vec![(offer, 1)])
            };
            let Some(chosen) = chosen else { continue };
            if gang {
                gang_allowed = false;
            } else {
                agents -= 1;
            }
            for (offer, tasks) in chosen {
                let amount = self.problem.offers[offer].holds(shape).times(tasks);
                self.capacities.reserved[offer] = self.capacities.reserved[offer].plus(&amount);
                self.capacities.refresh(&self.problem.offers[offer], offer);
                let own = &mut self.classes[class].reserved;
                match own.iter_mut().find(|(at, _)| *at == offer) {
                    Some((_, reserved)) => *reserved = reserved.plus(&amount),
                    None => own.push((offer, amount)),
                }
            }
        }
    }

    /// Returns whether one task needs at least half of an agent, on most agents that it may use.
    fn is_large(&mut self, class: usize) -> bool {
        let wanted = self.problem.classes[class].shape.resources.times(2);
        let candidates = self.candidates(class);
        self.matching.work += candidates.len() as u64;
        let totals = candidates
            .iter()
            .map(|candidate| &self.problem.offers[candidate.offer as usize].total)
            .filter(|total| !total.is_nothing());
        let (mut small, mut all) = (0, 0);
        for total in totals {
            all += 1;
            small += usize::from(wanted.cpus < total.cpus && wanted.mem < total.mem);
        }
        small * 2 < all
    }

    fn candidates(&self, class: usize) -> Vec<Candidate> {
        match &self.classes[class].candidates {
            Candidates::Unknown => Vec::new(),
            Candidates::Sorted { list, .. } => list.clone(),
            Candidates::Heaps(heaps) => {
                let all = heaps.iter().flat_map(|heap| heap.iter());
                all.map(|Reverse((_, candidate))| *candidate).collect()
            }
        }
    }

    fn room_for_one(&mut self, class: usize) -> Option<usize> {
        let known = &self.problem.classes[class];
        let shape = &known.shape;
        let candidates = self.candidates(class);
        self.matching.work += candidates.len() as u64;
        let now = candidates
            .iter()
            .filter(|candidate| self.capacities.fits(shape, candidate.offer as usize))
            .min_by_key(|candidate| {
                // Prefer the agent of the last reservation, if it is as good.
                let before = known.reserved_on.contains(&(candidate.offer as usize));
                (candidate.penalties, !before, self.score(class, candidate))
            });
        let later = || {
            candidates
                .iter()
                .filter(|candidate| self.tasks_later(shape, candidate.offer as usize) > 0)
                .min_by_key(|candidate| {
                    let offer = candidate.offer as usize;
                    (
                        !known.reserved_on.contains(&offer),
                        candidate.penalties,
                        self.missing_capacity(&self.problem.offers[offer].holds(shape), offer),
                        offer,
                    )
                })
        };
        now.or_else(later).map(|candidate| candidate.offer as usize)
    }

    /// Returns the offers for a gang that waits until enough tasks there have ended. `None`: it can
    /// never fit.
    fn room_for_gang(&mut self, class: usize) -> Option<Vec<(usize, u32)>> {
        let known = &self.problem.classes[class];
        let shape = &known.shape;
        let candidates = self.candidates(class);
        self.matching.work += candidates.len() as u64;
        let zone = |slots: &Slots| self.zones[slots.offer()];
        let now = self.gang_now(class, &candidates, &[]);
        if now.is_some() {
            return now;
        }
        let cost = |slots: &Slots| {
            let offer = slots.offer();
            (
                !known.reserved_on.contains(&offer),
                slots.candidate.penalties,
                self.missing_capacity(
                    &self.problem.offers[offer].holds(shape).times(slots.tasks),
                    offer,
                ),
                offer,
            )
        };
        // Keep the zone of the last reservation, if the whole gang can still fit there.
        let later = with_room(&candidates, |offer| self.tasks_later(shape, offer));
        if shape.gang.same_zone
            && let Some(&first) = known.reserved_on.first()
        {
            let mut there = later.clone();
            there.retain(|slots| self.zones[slots.offer()] == self.zones[first]);
            let chosen = choose(&shape.gang, there, zone, cost, false);
            if chosen.is_some() {
                return chosen;
            }
        }
        choose(&shape.gang, later, zone, cost, false)
    }

    /// Returns how many tasks would fit if all of Meson's own tasks there had ended.
    fn tasks_later(&self, shape: &Shape, index: usize) -> u32 {
        let offer = &self.problem.offers[index];
        if !self.is_available(offer) {
            return 0;
        }
        let room = offer.total.minus(&self.capacities.reserved[index]);
        slots(shape, &offer.holds(shape), &room, &Resources::ZERO)
    }

    /// Returns whether the agent is likely to offer capacity again. If it offered nothing for some
    /// time and runs no task of Meson, it may be gone or fully used by others.
    fn is_available(&self, offer: &Offer) -> bool {
        let quiet = self.problem.now.since(offer.seen_at);
        offer.offered || !offer.held.is_nothing() || quiet < self.problem.policy.protect_after
    }

    /// Returns how much capacity has to become free first, in millionths of the agent.
    fn missing_capacity(&self, wanted: &Resources, index: usize) -> u64 {
        let missing = wanted.minus(&self.capacities.room(index, &Resources::ZERO));
        let total = &self.problem.offers[index].total;
        let share = |missing: u64, total: u64| {
            missing
                .saturating_mul(1_000_000)
                .checked_div(total)
                .unwrap_or(0)
        };
        share(missing.cpus.0, total.cpus.0) + share(missing.mem.0 >> 20, total.mem.0 >> 20)
    }
}

/// A request that has waited long.
struct LongWaiting {
    since: Timestamp,
    class: usize,
    /// Whether it is the oldest of its class.
    first: bool,
}

/// Returns the requests that have waited long, the oldest first. At most `rooms` per class, and
/// only those that the quota of their owner allows.
fn long_waiting(problem: &Problem<'_>, capacities: usize) -> Vec<LongWaiting> {
    // The oldest requests of each class, with the youngest of them on top.
    let mut oldest: Vec<BinaryHeap<(Timestamp, usize)>> = Vec::new();
    oldest.resize_with(problem.classes.len(), BinaryHeap::new);
    for (index, request) in problem.requests.iter().enumerate() {
        let class = &problem.classes[request.class];
        let owner = &problem.owners[request.owner];
        let oldest = &mut oldest[request.class];
        let late = oldest
            .peek()
            .is_some_and(|(since, _)| *since <= request.since);
        let full = oldest.len()
            >= if class.shape.gang.tasks > 1 {
                1
            } else {
                capacities
            };
        if class.refused
            || (full && late)
            || problem.now.since(request.since) < problem.policy.protect_after
        {
            continue;
        }
        let wanted = class.shape.resources.times(class.shape.gang.tasks);
        if within_quota(owner, &owner.held, &wanted) {
            if full {
                oldest.pop();
            }
            oldest.push((request.since, index));
        }
    }
    let mut held: Vec<Resources> = problem.owners.iter().map(|owner| owner.held).collect();
    let mut all: Vec<LongWaiting> = Vec::new();
    for (class, oldest) in oldest.into_iter().enumerate() {
        let shape = &problem.classes[class].shape;
        let wanted = shape.resources.times(shape.gang.tasks);
        let mut first = true;
        for (since, request) in oldest.into_sorted_vec() {
            // Several requests of one owner may exceed its quota together.
            let owner = problem.requests[request].owner;
            if first || within_quota(&problem.owners[owner], &held[owner], &wanted) {
                held[owner] = held[owner].plus(&wanted);
                all.push(LongWaiting {
                    since,
                    class,
                    first,
                });
                first = false;
            }
        }
    }
    all.sort_by_key(|it| (it.since, it.class));
    all
}
