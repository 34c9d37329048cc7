//! Matches requests to offers, as a function of plain values.
//!
//! ```text
//!   requests that waited long ──► reserve: capacity that others cannot use
//!   all requests ──► order: fair share, deadline, age
//!                      └──► place, for each: conditions, capacity, score ──► Matching
//!                             └──► not placed ──► explain ──► PlacementReport
//! ```
//!
//! Many requests are alike, because loops create them. So the work is done once per [`Class`] and
//! not per request. Conditions are evaluated once per class and agent. Capacity only shrinks during
//! a call, so an offer that is too small for a class is not checked again, and a class that found
//! no place is skipped.
//!
//! * `order`: which request is next. `reserve`: capacity for requests that waited long.
//! * `place`: one pass over all requests. `capacity`: what each offer has left in this pass. `gang`:
//!   several tasks, all or none.
//! * `constraint`: conditions on agents. `reason`: why a request waits, and why an offer was not
//!   used. `verdict`: the check that fails on one agent.
//! * `change`: which changes to a request would let it run. `displace`: which tasks make room for an urgent one.
//!
//! This module uses `expression`, `resources` and `units`, and no other module of the crate.

mod agent;
mod capacity;
mod change;
mod constraint;
mod displace;
mod gang;
mod order;
mod place;
mod reason;
mod reserve;
#[cfg(test)]
mod tests;
mod verdict;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use self::agent::Agent;
pub use self::change::Change;
pub use self::constraint::ConstraintCache;
pub use self::displace::{Displacement, Holder, Limit, Rooms};
pub use self::gang::fits_when_empty;
pub use self::reason::{PlacementReport, Reason, explain, nearest};
pub use self::verdict::{Predicate, RemainingCapacity, Shortage, Verdict};
use crate::expression::Expression;
use crate::resources::{MilliCpus, Resources};
use crate::units::{Duration, Timestamp};

/// The priorities that a step can have.
pub const PRIORITIES: std::ops::RangeInclusive<i32> = -100..=100;

/// Returns whether a priority is the default one.
pub fn is_usual(priority: &i32) -> bool {
    *priority == 0
}

/// Everything that decides where a task can run. Requests with equal shapes are interchangeable.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Shape {
    /// The amounts for each task.
    pub resources: Resources,
    /// A condition that the agent must meet.
    pub require: Option<Expression>,
    /// A condition for preferred agents.
    pub prefer: Option<Expression>,
    /// The preferred region. Empty: none.
    pub region: String,
    pub gang: Gang,
    /// Whether the task may be ended to free resources for others. Only such tasks use revocable
    /// resources.
    pub preemptible: bool,
    /// How to distribute the tasks of the step, if there is a choice.
    pub spread: Option<Spread>,
    /// Maximum duration, if known. Agents that shut down earlier are avoided.
    pub lasts: Option<Duration>,
    /// Whether the attempt can run in the task of an earlier one, a worker.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_worker: bool,
    /// Whether the step has earlier attempts, but none has failed: a pause has withdrawn them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_pause: bool,
    #[serde(default, skip_serializing_if = "is_usual")]
    pub priority: i32,
}

/// Tasks that are placed together or not at all.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
pub struct Gang {
    /// Number of tasks. It is 1 for a normal request.
    pub tasks: u32,
    /// Place each task on another agent.
    #[serde(rename = "apart")]
    pub distinct_agents: bool,
    /// Place all tasks in one zone.
    #[serde(rename = "one_zone")]
    pub same_zone: bool,
}

impl Gang {
    #[must_use]
    pub fn is_single(&self) -> bool {
        self.tasks <= 1
    }
}

impl Default for Gang {
    fn default() -> Self {
        Self {
            tasks: 1,
            distinct_agents: false,
            same_zone: false,
        }
    }
}

/// How to distribute the tasks of a step.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Spread {
    /// Over as many agents as possible.
    Agents,
    /// Over as many zones as possible, and over the agents within each.
    Zones,
}

/// Interchangeable requests. They have the same shape and, if it matters, belong to the same step.
#[derive(Debug, Clone, Default)]
pub struct Class {
    pub shape: Shape,
    /// Indexes of offers to use only if nothing else fits, in ascending order. An attempt of the
    /// step recently failed there because of the infrastructure.
    pub avoid: Vec<usize>,
    /// Indexes of offers that the class must not use, in ascending order.
    pub excluded: Vec<usize>,
    /// Running tasks of the step, as pairs of offer and number. Only needed if the shape has
    /// [`spread`](Shape::spread).
    pub running: Vec<(usize, u32)>,
    /// The offers where the last call reserved capacity for this class, from
    /// [`Matching::reservations`].
    pub reserved_on: Vec<usize>,
    /// Whether an earlier call of an unfinished round found no place for this class.
    pub refused: bool,
    /// Whether tasks were displaced for this class. It then comes before the fair shares.
    pub has_displaced: bool,
}

/// A request for capacity.
#[derive(Debug, Clone)]
pub struct Request {
    /// Index into [`Problem::classes`].
    pub class: usize,
    /// Index into [`Problem::owners`].
    pub owner: usize,
    /// When the step should be finished.
    pub deadline: Option<Timestamp>,
    /// When the request was enqueued.
    pub since: Timestamp,
}

/// An agent, and its free capacity. Agents without free capacity are included too.
#[derive(Debug, Clone)]
pub struct Offer {
    pub agent: Arc<Agent>,
    /// Regular free capacity. Zero if the agent offers nothing now.
    pub free: Resources,
    /// Revocable free capacity (oversubscription): the resource manager may take it back. Only for
    /// [`preemptible`](Shape::preemptible) requests.
    pub revocable: Resources,
    /// The resources of Meson's own tasks on the agent.
    pub held: Resources,
    /// The whole capacity, as far as known: the maximum that was ever free and held together.
    pub total: Resources,
    /// Whether the agent offers capacity now. If not, capacity can still be reserved on it for
    /// later.
    pub offered: bool,
    /// When the agent last offered something.
    pub seen_at: Timestamp,
    /// Whether an executor already runs on the agent.
    pub warm: bool,
    /// The next planned outage of the machine.
    pub outage: Option<Outage>,
    /// Whether the outage is so near that the agent takes no tasks.
    pub is_leaving: bool,
    /// Processors are allocated in multiples of this unit, such as whole cores of two threads.
    /// Zero: any amount.
    pub cpu_unit: MilliCpus,
}

impl Offer {
    /// Returns what a task of this shape holds on the agent.
    #[must_use]
    pub fn holds(&self, shape: &Shape) -> Resources {
        shape.resources.with_cpus_in(self.cpu_unit)
    }
}

/// A planned outage of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outage {
    pub from: Timestamp,
    /// `None`: the machine does not return.
    pub until: Option<Timestamp>,
}

impl Outage {
    /// Returns whether the machine is down at some moment within `time` from now.
    #[must_use]
    pub fn is_within(&self, time: Duration, now: Timestamp) -> bool {
        self.from <= now.after(time) && self.until.is_none_or(|until| until > now)
    }
}

/// An owner of runs, for fair shares and quotas.
#[derive(Debug, Clone)]
pub struct Owner {
    /// The resources of its running tasks.
    pub held: Resources,
    /// The fair share is proportional to the weight. It is at least 1.
    pub weight: u32,
    /// The maximum that its tasks may hold. `None`: no limit.
    pub quota: Option<Resources>,
}

impl Default for Owner {
    fn default() -> Self {
        Self {
            held: Resources::ZERO,
            weight: 1,
            quota: None,
        }
    }
}

/// Settings for the choice of agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    pub packing: Packing,
    /// Reserve agents with GPUs for requests that need GPUs.
    pub keep_gpus: bool,
    /// A request that has waited this long gets reserved capacity, so that small requests cannot
    /// starve it.
    pub protect_after: Duration,
    /// Agents with an outage within this time are [leaving](Offer::is_leaving). Those with a later one,
    /// before the step is expected to end, are used only if nothing else fits.
    pub outage_margin: Duration,
    /// Maximum work of one call, as the number of checked pairs of class and offer. The next call
    /// continues.
    pub max_work: u64,
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            packing: Packing::Pack,
            keep_gpus: true,
            protect_after: Duration::from_secs(30),
            outage_margin: Duration::from_secs(900),
            max_work: 4_000_000,
        }
    }
}

/// Which of several suitable agents to prefer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Packing {
    /// The fullest one. This keeps whole agents free for large tasks.
    Pack,
    /// The emptiest one. This balances the load.
    Spread,
}

/// All inputs of a matching.
#[derive(Debug, Clone, Copy)]
pub struct Problem<'a> {
    pub classes: &'a [Class],
    pub owners: &'a [Owner],
    pub requests: &'a [Request],
    /// One entry per agent. The caller merges several offers of one agent.
    pub offers: &'a [Offer],
    pub policy: Policy,
    pub now: Timestamp,
}

/// The place of one task. A gang has one placement per task, next to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placement {
    pub request: usize,
    pub offer: usize,
    /// The part that is taken from [`Offer::revocable`]. Each resource is either fully revocable or
    /// not at all, because Mesos rejects a task that mixes both.
    pub revocable: Resources,
}

/// Capacity that is reserved for a class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reservation {
    pub class: usize,
    pub offer: usize,
    /// The reserved amount. It may not be free yet.
    pub amount: Resources,
}

/// The result of a matching.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Matching {
    /// In the order of the decisions.
    pub placements: Vec<Placement>,
    /// Classes with a request that found no place in this call.
    pub refused: Vec<usize>,
    /// Capacity reserved for requests that waited long. Pass it back in [`Class::reserved_on`], so
    /// that the next call does not choose other agents.
    pub reservations: Vec<Reservation>,
    /// The rest of [`Offer::free`], by offer.
    pub left: Vec<Resources>,
    /// The rest of [`Offer::revocable`], by offer.
    pub revocable_left: Vec<Resources>,
    /// The limit on work was reached before all requests were checked. Call again with the
    /// remaining capacity, and mark the refused classes with [`Class::refused`].
    pub unfinished: bool,
    /// Number of checked pairs of class and offer.
    pub work: u64,
}

/// Places as many requests as possible, in order. The result depends only on the arguments; the
/// cache only saves time.
pub fn match_offers(problem: &Problem<'_>, constraints: &mut ConstraintCache) -> Matching {
    place::Pass::new(problem, constraints).run()
}

/// Returns whether [`match_offers`] would place any request. It stops at the first one. If it
/// reaches the limit on work before, it returns true.
pub fn can_place_any(problem: &Problem<'_>, constraints: &mut ConstraintCache) -> bool {
    place::Pass::new(problem, constraints).can_place_any()
}
