//! Settings of a pool that apply to every resource manager.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::matching::Policy;
use meson_core::resources::{MilliCpus, Resources};
use meson_core::units::{Bytes, Duration};

/// How a pool is used.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The role of owners that have none of their own. Capacity of a role is used for its owners only.
    pub role: String,
    /// Roles of some owners.
    pub owner_roles: BTreeMap<String, String>,
    /// How the matching chooses agents.
    pub policy: Policy,
    /// Weights and quotas. Other owners have a weight of 1 and no quota.
    pub owners: BTreeMap<String, OwnerTerms>,
    /// How long exclusive capacity is kept while no request waits.
    pub idle_hold: Duration,
    /// How long exclusive capacity is kept on an agent where room is reserved for a long-waiting request, so that
    /// the room adds up.
    pub reserved_hold: Duration,
    /// A task without a step actor is checked after this time, and killed if its run does not need it.
    pub orphan_grace: Duration,
    /// Time between two reconciliations that ask for all tasks of the manager, plus or minus a fifth.
    pub implicit_every: Duration,
    /// Time between two reconciliations that name all tasks of the broker, plus or minus a fifth.
    pub explicit_every: Duration,
    pub pacing: Pacing,
    pub breaker: BreakerPolicy,
    /// If an agent is about to go down for maintenance, its tasks are ended this long before and started again
    /// elsewhere, as an infrastructure failure. `None`: they run until the machine goes down.
    pub vacate_before: Option<Duration>,
    /// A worker takes attempts for this time after its start. `None`: each attempt has a task of its own.
    pub worker_life: Option<Duration>,
    /// The processors of the machine, if all agents are on one. An attempt that needs more runs alone.
    pub machine_cpus: Option<MilliCpus>,
    /// The memory of that machine.
    pub machine_mem: Bytes,
    /// Whether the resource manager chooses the machine and limits the time of each task. Agents then only limit the number of tasks.
    pub manager_places: bool,
    /// Seed for random delays and ports.
    pub seed: u64,
}

/// Weight and quota of an owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnerTerms {
    /// An owner with twice the weight gets twice the share.
    pub weight: u32,
    /// Most resources that the owner's tasks may hold at once in the pool. `None`: no limit.
    pub quota: Option<Resources>,
    /// Steps with a higher priority get this one. `None`: no limit.
    pub max_priority: Option<i32>,
}

impl Default for OwnerTerms {
    fn default() -> Self {
        Self {
            weight: 1,
            quota: None,
            max_priority: None,
        }
    }
}

/// Limits how fast tasks are started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pacing {
    /// Most tasks on one agent that are launched and do not run yet.
    pub starting_per_agent: usize,
    /// Most launches per second. After a pause, this many may be launched at once.
    pub per_second: u32,
}

impl Default for Pacing {
    fn default() -> Self {
        Self {
            starting_per_agent: 100,
            per_second: 1_000,
        }
    }
}

/// When the circuit breaker pauses launches because too much was lost at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BreakerPolicy {
    /// Losses within this time are counted together.
    pub window: Duration,
    /// Launches are paused if more than this percentage of tasks or agents was lost. Above 100: never.
    pub percent: u32,
    /// Losses on fewer agents do not pause launches.
    pub least_agents: usize,
    /// Launches resume if nothing was lost for this time.
    pub calm: Duration,
}

impl Default for BreakerPolicy {
    fn default() -> Self {
        Self {
            window: Duration::from_secs(60),
            percent: 20,
            least_agents: 3,
            calm: Duration::from_secs(60),
        }
    }
}

impl Settings {
    /// Returns the default settings for a role.
    pub fn new(role: impl Into<String>) -> Self {
        Self {
            role: role.into(),
            owner_roles: BTreeMap::new(),
            policy: Policy::default(),
            owners: BTreeMap::new(),
            idle_hold: Duration(300),
            reserved_hold: Duration::from_secs(5),
            orphan_grace: Duration::from_secs(30),
            implicit_every: Duration::from_secs(600),
            explicit_every: Duration::from_secs(900),
            pacing: Pacing::default(),
            breaker: BreakerPolicy::default(),
            vacate_before: None,
            worker_life: None,
            machine_cpus: None,
            machine_mem: Bytes(u64::MAX),
            manager_places: false,
            seed: 0,
        }
    }

    /// Returns the priority that a step of this owner gets.
    pub fn priority_of(&self, owner: &str, stated: i32) -> i32 {
        let most = self.owners.get(owner).and_then(|it| it.max_priority);
        most.map_or(stated, |most| stated.min(most))
    }

    /// Returns the host to record for a task that is placed on an agent with this name.
    pub(crate) fn planned_host(&self, agent: &str) -> String {
        if self.manager_places {
            "unassigned"
        } else {
            agent
        }
        .to_owned()
    }

    /// Returns the processors and the memory of the machine that no owner holds. `None`: the agents are not on one machine.
    pub(crate) fn machine_left(&self, held: &BTreeMap<String, Resources>) -> Option<Resources> {
        let all = Resources {
            cpus: self.machine_cpus?,
            mem: self.machine_mem,
            ..Resources::UNLIMITED
        };
        Some(held.values().fold(all, |left, it| left.minus(it)))
    }

    /// Returns all roles, in order.
    pub fn roles(&self) -> BTreeSet<&str> {
        let own = self.owner_roles.values().map(String::as_str);
        own.chain([self.role.as_str()]).collect()
    }

    /// Returns the role of an owner.
    pub fn role_of(&self, owner: &str) -> &str {
        self.owner_roles.get(owner).unwrap_or(&self.role)
    }
}
