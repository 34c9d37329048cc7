//! One pass over all requests: finds the best agent for each.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::capacity::Capacities;
use super::order::Queue;
use super::{
    ConstraintCache, Matching, Offer, Packing, Placement, Problem, Reservation, Shape, Spread,
};
use crate::resources::Resources;

pub(super) struct Pass<'p, 'c> {
    pub(super) problem: &'p Problem<'p>,
    constraints: &'c mut ConstraintCache,
    pub(super) capacities: Capacities,
    pub(super) classes: Vec<ClassState>,
    /// The number of each offer's zone.
    pub(super) zones: Vec<u32>,
    reserved_work: u64,
    pub(super) matching: Matching,
}

/// The state of a class during a pass.
#[derive(Default)]
pub(super) struct ClassState {
    /// The offers that the class may use. Offers without enough room are removed for the rest of
    /// the pass, because capacity only shrinks.
    pub(super) candidates: Candidates,
    /// Whether a request of the class found no place. No other one will in this pass.
    exhausted: bool,
    /// Capacity that is reserved for the class, by offer.
    pub(super) reserved: Vec<(usize, Resources)>,
    /// Number of the step's tasks by offer and by zone. Empty if tasks are not spread.
    by_offer: Vec<u32>,
    by_zone: Vec<u32>,
}

/// The offers that a class may use.
#[derive(Default)]
pub(super) enum Candidates {
    /// The class was not checked yet.
    #[default]
    Unknown,
    /// The best offer first, by its score at the start. Offers before `next` have no room left.
    Sorted { list: Vec<Candidate>, next: usize },
    /// One heap per zone if zones matter, otherwise a single one. The best offer is on top. Scores
    /// only get worse during a pass, so the first offer with an unchanged score is the best of its
    /// zone.
    Heaps(Vec<Heap>),
}

type Heap = BinaryHeap<Reverse<(Score, Candidate)>>;

/// An offer that a class may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Candidate {
    pub(super) offer: u32,
    /// Reasons to avoid the offer, as bits. The highest bit is the strongest reason.
    pub(super) penalties: u8,
}

/// The rank of an offer for a class. Lower is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Score {
    penalties: u8,
    /// Number of the step's tasks in the zone, and on the agent.
    in_zone: u32,
    on_agent: u32,
    /// Preemptible tasks prefer revocable capacity.
    regular: bool,
    /// Agents with a running executor are preferred.
    no_executor: bool,
    fullness: u64,
    offer: u32,
}

/// An attempt of the step recently failed there because of the infrastructure.
const FAILED_RECENTLY: u8 = 8;
/// The agent shuts down before the step has ended.
const SHUTS_DOWN: u8 = 4;
const NOT_PREFERRED: u8 = 2;
const OTHER_REGION: u8 = 1;

impl<'p, 'c> Pass<'p, 'c> {
    pub(super) fn new(problem: &'p Problem<'p>, constraints: &'c mut ConstraintCache) -> Self {
        Self {
            capacities: Capacities::new(problem.offers),
            classes: problem
                .classes
                .iter()
                .map(|_| ClassState::default())
                .collect(),
            zones: zones(problem.offers),
            reserved_work: 0,
            matching: Matching::default(),
            problem,
            constraints,
        }
    }

    pub(super) fn run(mut self) -> Matching {
        self.serve(false);
        self.matching.refused = (0..self.classes.len())
            .filter(|&class| self.classes[class].exhausted)
            .collect();
        self.matching.left = self.capacities.left;
        self.matching.revocable_left = self.capacities.revocable;
        self.matching.reservations = self
            .classes
            .iter()
            .enumerate()
            .flat_map(|(class, state)| {
                state
                    .reserved
                    .iter()
                    .map(move |&(offer, amount)| Reservation {
                        class,
                        offer,
                        amount,
                    })
            })
            .collect();
        self.matching
    }

    pub(super) fn can_place_any(mut self) -> bool {
        self.serve(true);
        self.matching.unfinished || !self.matching.placements.is_empty()
    }

    /// Tries to place each request in order. `one`: stop after the first success.
    fn serve(&mut self, one: bool) {
        self.reserve();
        // Reserving is not limited by `max_work`. Otherwise, a pool with very many agents would
        // never place anything.
        self.reserved_work = self.matching.work;
        let mut queue = Queue::new(self.problem);
        while let Some(request) = queue.next() {
            let class = self.problem.requests[request].class;
            let shape = &self.problem.classes[class].shape;
            let wanted = shape.resources.times(shape.gang.tasks);
            let placed = queue.may_hold(request, &wanted) && self.place(request, class);
            if placed {
                queue.placed(request, &wanted);
            } else {
                queue.passed_over(request);
            }
            if self.matching.unfinished || (one && placed) {
                break;
            }
        }
    }

    /// Places the request, or marks its class as exhausted.
    fn place(&mut self, request: usize, class: usize) -> bool {
        if self.classes[class].exhausted || self.problem.classes[class].refused {
            return false;
        }
        if self.matching.work - self.reserved_work >= self.problem.policy.max_work {
            self.matching.unfinished = true;
            return false;
        }
        self.evaluate(class);
        let placed = if self.problem.classes[class].shape.gang.tasks > 1 {
            self.place_gang(request, class)
        } else {
            match self.find(class) {
                Some(offer) => {
                    self.take(request, class, offer);
                    true
                }
                None => false,
            }
        };
        self.classes[class].exhausted = !placed;
        placed
    }

    /// Returns the best offer with room for one task of this class.
    fn find(&mut self, class: usize) -> Option<usize> {
        let shape = &self.problem.classes[class].shape;
        // Use reserved capacity first, so that the reservation ends.
        let own = self.classes[class].reserved.iter();
        if let Some(&(offer, _)) = own
            .filter(|(offer, own)| self.capacities.fits_with(shape, *offer, own))
            .min_by_key(|(offer, _)| *offer)
        {
            return Some(offer);
        }
        let mut candidates = std::mem::take(&mut self.classes[class].candidates);
        let found = match &mut candidates {
            Candidates::Unknown => None,
            Candidates::Sorted { list, next } => loop {
                let Some(candidate) = list.get(*next) else {
                    break None;
                };
                self.matching.work += 1;
                let offer = candidate.offer as usize;
                if self.capacities.fits(shape, offer) {
                    break Some(offer);
                }
                *next += 1;
            },
            Candidates::Heaps(heaps) => heaps
                .iter_mut()
                .filter_map(|heap| self.first(class, heap))
                .min()
                .map(|(_, candidate)| candidate.offer as usize),
        };
        self.classes[class].candidates = candidates;
        found
    }

    /// Returns the best offer of a heap, which stays in the heap.
    fn first(&mut self, class: usize, heap: &mut Heap) -> Option<(Score, Candidate)> {
        let shape = &self.problem.classes[class].shape;
        while let Some(mut top) = heap.peek_mut() {
            self.matching.work += 1;
            let Reverse((known, candidate)) = *top;
            if !self.capacities.fits(shape, candidate.offer as usize) {
                PeekMut::pop(top);
                continue;
            }
            let score = self.score(class, &candidate);
            // All offers of a heap are in one zone, so a changed count for the zone does not change
            // their order.
            let same = Score {
                in_zone: known.in_zone,
                ..score
            } == known;
            if same {
                return Some((score, candidate));
            }
            // The score got worse: move the offer down in the heap.
            top.0.0 = Score {
                in_zone: known.in_zone,
                ..score
            };
        }
        None
    }

    pub(super) fn score(&self, class: usize, candidate: &Candidate) -> Score {
        let offer = candidate.offer as usize;
        let shape = &self.problem.classes[class].shape;
        let state = &self.classes[class];
        let count = |counts: &Vec<u32>, index: usize| counts.get(index).copied().unwrap_or(0);
        let share = self.capacities.share[offer];
        Score {
            penalties: candidate.penalties,
            in_zone: count(&state.by_zone, self.zones[offer] as usize),
            on_agent: count(&state.by_offer, offer),
            regular: shape.preemptible
                && self.capacities.revocable_part_of(shape, offer).is_nothing(),
            no_executor: !self.problem.offers[offer].warm,
            fullness: if self.prefers_empty(shape) {
                u64::MAX - share
            } else {
                share
            },
            offer: candidate.offer,
        }
    }

    pub(super) fn prefers_empty(&self, shape: &Shape) -> bool {
        shape.spread.is_some() || self.problem.policy.packing == Packing::Spread
    }

    /// Finds the offers that a class may use, when the class is needed for the first time.
    pub(super) fn evaluate(&mut self, class: usize) {
        if !matches!(self.classes[class].candidates, Candidates::Unknown) {
            return;
        }
        let problem = self.problem;
        let known = &problem.classes[class];
        let shape = &known.shape;
        self.matching.work += problem.offers.len() as u64;
        if let Some(spread) = shape.spread {
            let state = &mut self.classes[class];
            state.by_offer = vec![0; problem.offers.len()];
            if spread == Spread::Zones {
                // Zone numbers have no gaps.
                let zones = self.zones.iter().max().map_or(0, |most| *most as usize + 1);
                state.by_zone = vec![0; zones];
            }
            for &(offer, tasks) in &known.running {
                state.by_offer[offer] += tasks;
                if let Some(count) = state.by_zone.get_mut(self.zones[offer] as usize) {
                    *count += tasks;
                }
            }
        }
        let mut list = Vec::new();
        let policy = &problem.policy;
        self.constraints.check_all(
            shape,
            problem.offers,
            policy.keep_gpus,
            |index, preferred| {
                if known.excluded.binary_search(&index).is_ok() {
                    return;
                }
                let offer = &problem.offers[index];
                let mut penalties = penalties(shape, offer, problem);
                if !preferred {
                    penalties |= NOT_PREFERRED;
                }
                if known.avoid.binary_search(&index).is_ok() {
                    penalties |= FAILED_RECENTLY;
                }
                list.push(Candidate {
                    offer: u32::try_from(index).unwrap_or(u32::MAX),
                    penalties,
                });
            },
        );
        let mut scored: Vec<(Score, Candidate)> = list
            .into_iter()
            .map(|candidate| (self.score(class, &candidate), candidate))
            .collect();
        self.classes[class].candidates = if self.prefers_empty(shape) && shape.gang.tasks == 1 {
            let zones = self.classes[class].by_zone.len().max(1);
            let mut heaps: Vec<Vec<_>> = vec![Vec::new(); zones];
            for (score, candidate) in scored {
                let zone = self.zones[candidate.offer as usize] as usize;
                heaps[zone % zones].push(Reverse((score, candidate)));
            }
            heaps.retain(|heap| !heap.is_empty());
            Candidates::Heaps(heaps.into_iter().map(Heap::from).collect())
        } else {
            scored.sort_unstable();
            Candidates::Sorted {
                list: scored.into_iter().map(|(_, candidate)| candidate).collect(),
                next: 0,
            }
        };
    }

    /// Places one task of the class on an offer.
    pub(super) fn take(&mut self, request: usize, class: usize, offer: usize) {
        let shape = &self.problem.classes[class].shape;
        let revocable = self.capacities.revocable_part_of(shape, offer);
        let regular = self.capacities.wanted(shape, offer).minus(&revocable);
        let state = &mut self.classes[class];
        let mut released = Resources::ZERO;
        if let Some(at) = state.reserved.iter().position(|(at, _)| *at == offer) {
            let own = &mut state.reserved[at].1;
            let rest = own.minus(&regular);
            released = own.minus(&rest);
            *own = rest;
            if own.is_nothing() {
                state.reserved.swap_remove(at);
            }
        }
        if let Some(count) = state.by_offer.get_mut(offer) {
            *count += 1;
        }
        if let Some(count) = state.by_zone.get_mut(self.zones[offer] as usize) {
            *count += 1;
        }
        self.capacities.revocable[offer] = self.capacities.revocable[offer].minus(&revocable);
        self.capacities.left[offer] = self.capacities.left[offer].minus(&regular);
        self.capacities.reserved[offer] = self.capacities.reserved[offer].minus(&released);
        self.capacities.refresh(&self.problem.offers[offer], offer);
        self.matching.placements.push(Placement {
            request,
            offer,
            revocable,
        });
    }
}

/// Returns the reasons to avoid an offer that do not depend on the step's preferences.
fn penalties(shape: &Shape, offer: &Offer, problem: &Problem<'_>) -> u8 {
    let mut penalties = 0;
    let region = offer.agent.region();
    if !shape.region.is_empty() && !region.is_empty() && region != shape.region {
        penalties |= OTHER_REGION;
    }
    if shuts_down(shape, offer, problem) {
        penalties |= SHUTS_DOWN;
    }
    penalties
}

/// Returns whether the agent shuts down while a task that starts now may still run.
pub(super) fn shuts_down(shape: &Shape, offer: &Offer, problem: &Problem<'_>) -> bool {
    let Some(outage) = offer.outage else {
        return false;
    };
    let margin = problem.policy.outage_margin;
    outage.is_within(shape.lasts.unwrap_or(margin).max(margin), problem.now)
}

/// Numbers the zones of the offers.
fn zones(offers: &[Offer]) -> Vec<u32> {
    let mut numbers = std::collections::BTreeMap::new();
    offers
        .iter()
        .map(|offer| {
            let next = u32::try_from(numbers.len()).unwrap_or(u32::MAX);
            *numbers
                .entry((offer.agent.region(), offer.agent.zone()))
                .or_insert(next)
        })
        .collect()
}
