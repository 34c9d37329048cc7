//! The waiting requests of one role.
//!
//! * `groups`: requests that are interchangeable, in the order in which they are served.
//! * `backlogs`: iterations that wait without a request.
//! * `matching`: matches them against offers.
//! * `ledger`: which task holds what, and how long tasks of a step take.
//! * `faults`: the agents on which tasks have failed.
//! * `urgent`: the requests that can displace tasks.
//! * `explain`: why a request waits. `refusal`: why no request can use an offer.

mod backlogs;
mod explain;
mod faults;
mod groups;
mod ledger;
mod matching;
mod refusal;
#[cfg(test)]
mod tests;
mod urgent;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use meson_core::ids::TaskId;
use meson_core::matching::{ConstraintCache, Shape};
use meson_core::resources::Resources;
use meson_core::run::Allocation;
use meson_core::units::Timestamp;

use self::backlogs::Backlogs;
pub(super) use self::backlogs::REFILL_WITHIN;
pub(super) use self::faults::Site;
use self::faults::{Access, Faults};
use self::groups::Groups;
pub(super) use self::ledger::Holding;
use self::ledger::Ledger;
use self::matching::LastMatching;
pub(super) use self::matching::{OfferPlace, PlacedRequest};
use super::step::Step;

/// A request that waits for a place.
#[derive(Debug, Clone)]
pub(super) struct QueuedRequest {
    pub(super) shape: Shape,
    pub(super) owner: String,
    pub(super) deadline: Option<Timestamp>,
    /// When it was enqueued.
    pub(super) since: Timestamp,
}

impl QueuedRequest {
    /// Returns whether an earlier attempt of the step may have failed.
    pub(super) fn is_repetition(&self, task: &TaskId) -> bool {
        task.attempt.0 > 1 && !self.shape.follows_pause
    }

    pub(super) fn is_gang(&self) -> bool {
        !self.shape.gang.is_single()
    }
}

impl From<&QueuedRequest> for Allocation {
    fn from(request: &QueuedRequest) -> Self {
        Self {
            resources: request.shape.resources,
            owner: request.owner.as_str().into(),
            lasts: request.shape.lasts,
            deadline: request.deadline,
            started_at: None,
            preemptible: request.shape.preemptible,
            priority: request.shape.priority,
        }
    }
}

/// For async steps of runs, the indexes of the offers on which they have no room.
pub(super) type CrowdedOffers = BTreeMap<Step, Vec<usize>>;

/// All requests of a role that have no place yet.
#[derive(Debug, Default)]
pub(super) struct Queue {
    requests: BTreeMap<TaskId, QueuedRequest>,
    groups: Groups,
    backlogs: Backlogs,
    /// How many requests are gangs.
    gangs: usize,
    /// How many requests have each shape.
    shapes: HashMap<Shape, usize>,
    /// Grows whenever the set of shapes changes.
    shapes_version: u64,
    constraints: ConstraintCache,
    pub(super) ledger: Ledger,
    pub(super) faults: Faults,
    /// Whether agents without an offer run our tasks. A new broker learns the size of a full agent only when a task ends there.
    pub(super) has_unknown_agents: bool,
    /// Agents for which a step does not wait after a failed launch.
    pub(super) gone_agents: BTreeSet<String>,
    pub(super) crowded: CrowdedOffers,
    last_matching: Option<LastMatching>,
    /// Agents on which room is reserved, by class.
    reserved: HashMap<ClassKey, Vec<String>>,
    /// The last matching reached its limit on work before it had looked at all requests.
    unfinished: bool,
    /// Classes that found no place since the last matching that was finished. The next one looks at the others.
    refused: HashSet<ClassKey>,
    /// The shapes of the requests that have displaced tasks.
    displacing: HashSet<Shape>,
}

/// Requests that are interchangeable for the matching.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct ClassKey {
    shape: Shape,
    /// The run and the step, if they matter.
    step: Option<Step>,
    /// The agents with a fault that concerns the requests.
    access: BTreeMap<String, Access>,
    /// See [`CrowdedOffers`].
    crowded: Vec<usize>,
}

impl Queue {
    /// Adds a request. Returns whether it is new. A request whose placement failed is added again.
    pub(super) fn add(&mut self, task: TaskId, request: QueuedRequest) -> bool {
        for rank in 0..request.shape.gang.tasks {
            self.ledger.released(&task.member(rank));
        }
        let is_new = self.remove(&task).is_none();
        self.gangs += usize::from(request.is_gang());
        match self.shapes.get_mut(&request.shape) {
            Some(count) => *count += 1,
            None => {
                self.shapes.insert(request.shape.clone(), 1);
                self.shapes_version += 1;
            }
        }
        self.groups.add(&task, &request);
        self.backlogs.added(&task);
        self.requests.insert(task, request);
        is_new
    }

    pub(super) fn remove(&mut self, task: &TaskId) -> Option<QueuedRequest> {
        let request = self.requests.remove(task)?;
        self.groups.remove(task, &request);
        self.backlogs.removed(task);
        self.gangs -= usize::from(request.is_gang());
        if let Some(count) = self.shapes.get_mut(&request.shape) {
            *count -= 1;
            if *count == 0 {
                self.shapes.remove(&request.shape);
                self.shapes_version += 1;
            }
        }
        Some(request)
    }

    /// Returns the oldest request that is interchangeable with this one.
    pub(super) fn next_like(&self, task: &TaskId, request: &QueuedRequest) -> Option<&TaskId> {
        self.groups.oldest_like(task, request)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// Returns the number of requests, with the backlogs of their steps.
    pub(super) fn len(&self) -> usize {
        self.requests.len() + self.backlogs.count()
    }

    pub(super) fn has_gangs(&self) -> bool {
        self.gangs > 0
    }

    /// Returns the different shapes of the requests, or none if there are more than `most`.
    pub(super) fn shapes(&self, most: usize) -> Vec<Shape> {
        if self.shapes.len() > most {
            return Vec::new();
        }
        self.shapes.keys().cloned().collect()
    }

    /// Returns whether one of the requests, or one task of a gang, needs no more than these resources.
    pub(super) fn may_fit(&self, free: &Resources) -> bool {
        let mut shapes = self.shapes.keys();
        shapes.any(|shape| shape.resources.fits_in(free))
    }

    pub(super) fn shapes_version(&self) -> u64 {
        self.shapes_version
    }

    /// Returns whether the last matching has not looked at all requests. Capacity must be kept for the next one.
    pub(super) fn is_unfinished(&self) -> bool {
        self.unfinished && !self.requests.is_empty()
    }

    /// Keeps the capacity for another matching, which follows at once.
    pub(super) fn match_again(&mut self) {
        self.unfinished = true;
    }

    /// Returns a task and the reservation of each async step without a request.
    pub(super) fn async_steps(&self) -> Vec<(&TaskId, &Resources)> {
        let oldest = self.groups.oldest();
        oldest.filter(|(_, it)| it.is_for_waiting()).collect()
    }

    /// Returns whether room is reserved on this agent for a long-waiting request.
    pub(super) fn reserves_room_on(&self, agent: &str) -> bool {
        self.reserved.values().flatten().any(|id| id == agent)
    }

    /// Forgets the last offer of an agent that was lost, so that it does not appear in explanations.
    pub(super) fn agent_lost(&mut self, agent: &str) {
        if let Some(last) = &mut self.last_matching {
            last.forget_agent(agent);
        }
    }

    #[cfg(test)]
    pub(super) fn holdings(&self) -> BTreeMap<&TaskId, (&str, Resources)> {
        self.ledger.holdings()
    }

    #[cfg(test)]
    pub(super) fn tasks(&self) -> impl Iterator<Item = &TaskId> {
        self.requests.keys()
    }
}
