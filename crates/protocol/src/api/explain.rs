//! Explanations why steps are not running.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::RunChanges;

/// `GET /v1/runs/{id}/steps/{step}/explain`
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Explanation {
    pub step: String,
    /// The iteration that is explained, for a step in a loop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iteration: Option<String>,
    pub state: String,
    /// The answer in one sentence.
    pub summary: String,
    /// Number of iterations by state, for a step in a loop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iterations: Option<IterationCounts>,
    /// The most important first.
    #[serde(default)]
    pub reasons: Vec<Reason>,
    /// The smallest changes that would let the step run.
    #[serde(default)]
    pub would_fit: Vec<String>,
    /// The state of the request in the broker's queue. `None`: it is not queued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<WaitingView>,
}

/// `GET /v1/runs/{id}/explain`
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RunExplanation {
    pub run: String,
    pub state: String,
    /// Why the run as a whole does not continue, with a suggestion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// Unfinished steps in the order of the flow. A step in a loop has one entry, for its most
    /// informative iteration.
    pub steps: Vec<Explanation>,
    /// Number of unfinished steps that are missing in `steps`.
    pub more: usize,
    /// What changed since the workflow last succeeded. Only for a failed run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changes: Option<Box<RunChanges>>,
}

/// Number of iterations of a step by state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IterationCounts {
    /// Started iterations.
    pub begun: u32,
    /// Iterations without a place to run.
    pub waiting: u32,
    /// Launching, running or unreachable iterations.
    pub running: u32,
    pub ended: u32,
}

/// A reason why a step is not running.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reason {
    /// A stable name:
    ///
    /// * `cpus`, `mem`, `disk`, `gpus`, `ports`: too little is free.
    /// * `cpus_total` and so on: the agents are too small.
    /// * `where`, `gpus_kept`, `leaving`, `set_aside`, `not_offered`: see `meson_core::matching::Predicate`.
    /// * `quota`, `no_offers`, `disconnected`, `launches_fail`.
    /// * `limit`: a holder of a limit that the step or the run waits for.
    /// * Empty: another reason.
    #[serde(default)]
    pub code: String,
    /// For users: `mem: wants 64g, at most 8g free`.
    pub text: String,
    /// Number of agents with this reason. Each agent counts for one reason only.
    pub agents: u32,
}

impl Reason {
    /// Creates a reason that does not depend on single agents.
    #[must_use]
    pub fn new(code: &str, text: impl Into<String>) -> Self {
        Self {
            code: code.to_owned(),
            text: text.into(),
            agents: 0,
        }
    }
}

/// A request in the queue of a broker.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WaitingView {
    #[serde(default)]
    pub pool: String,
    /// Number of requests of all owners that come first.
    pub position: usize,
    /// Number of waiting requests.
    pub queue_length: usize,
    /// RFC 3339. When the request was queued.
    pub since: String,
    /// RFC 3339. When the step should be finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<String>,
    pub owner: OwnerView,
    pub offers: OffersView,
    /// Changes to the request that would let it run, the smallest first.
    pub changes: Vec<ChangeView>,
    /// The first failed check on some of the agents.
    pub agents: Vec<AgentVerdict>,
    /// The agent that will have room first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<NextRoom>,
    /// Only for a gang.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gang: Option<GangView>,
}

/// The usage of an owner in a pool.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OwnerView {
    /// Empty: the default owner.
    pub name: String,
    /// Number of cores that its tasks hold.
    pub cpus: f64,
    /// Memory that its tasks hold, in bytes.
    pub mem: u64,
    pub gpus: u32,
    pub ports: u32,
    /// The largest share of a resource that the owner holds, from 0 to 1.
    pub share: f64,
    /// Other owners with waiting requests.
    pub others: Vec<OwnerShare>,
    /// The fair share is proportional to the weight.
    pub weight: u32,
    /// Number of requests of this owner that come first.
    pub position: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct OwnerShare {
    pub name: String,
    /// The largest share of a resource that the owner holds, from 0 to 1.
    pub share: f64,
    /// Number of waiting requests.
    pub waiting: usize,
}

/// The agents of a pool.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OffersView {
    /// Number of known agents.
    pub agents_known: usize,
    /// Number of agents with an offer in the last matching.
    pub agents_offered: usize,
    /// RFC 3339. When the last matching was. `None`: there was none since the request was queued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_at: Option<String>,
}

/// A change to a request that would let it run. Fields that are `None` stay as they are.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ChangeView {
    /// For users: `fits now on 3 agents if mem ≤ 6g`.
    pub text: String,
    /// Number of agents with room for the changed request.
    pub agents: u32,
    /// Maximum number of cores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpus: Option<f64>,
    /// Maximum memory in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mem: Option<u64>,
    /// Maximum disk space in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpus: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<u32>,
    /// Maximum number of tasks in the gang.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tasks: Option<u32>,
    /// Whether to remove the step's `where`.
    #[serde(default)]
    pub without_where: bool,
    /// Whether the request fits only after Meson's own tasks on these agents have ended.
    #[serde(default)]
    pub once_drained: bool,
}

/// The first check that fails on an agent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AgentVerdict {
    pub agent: String,
    pub host: String,
    /// See [`Reason::code`].
    pub code: String,
}

/// The agent that will have room first.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NextRoom {
    pub host: String,
    /// For users: `waits for 2 of 8 cpus`.
    pub text: String,
    /// RFC 3339. The estimated time. `None`: unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<String>,
    /// The tasks that have to end first.
    pub holders: Vec<HolderView>,
}

/// A task that holds resources which another one needs.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct HolderView {
    pub run: String,
    pub step: String,
    /// The position in the enclosing loops.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iteration: Option<String>,
    pub owner: String,
    /// Number of cores.
    pub cpus: f64,
    /// Memory in bytes.
    pub mem: u64,
    /// RFC 3339. When the task started.
    pub since: String,
    /// RFC 3339. The estimated end. `None`: unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    /// The source of the estimate: `earlier` (the duration of earlier attempts), `timeout` or `sla`
    /// (the latest possible end). Empty: unknown.
    #[serde(default)]
    pub guessed_from: String,
}

/// Tasks that are placed together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GangView {
    pub tasks: u32,
    /// Number of tasks that have room now.
    pub have_room: u32,
    /// Whether each task needs another agent.
    #[serde(rename = "apart")]
    pub distinct_agents: bool,
    /// Whether all tasks must be in one zone.
    #[serde(rename = "one_zone")]
    pub same_zone: bool,
}
