//! `[[pool]]` with `kind = "mesos"`, the default.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use meson_broker::BreakerPolicy;
use meson_core::units::Duration;
use serde::{Deserialize, Serialize};

use super::cache;
use super::masters::{self, CredentialFile, MasterNames, MasterTls, PoolEncoding};
use super::owners::{OwnerEntry, terms};
use super::pool_keys::{Packing, check_environment, check_name, default_pool, executor_mem, yes};
use super::prices::PoolPrices;
use super::problem::Problem;
use super::spark::PoolSpark;
use super::users::{check_mounts, check_users, step_user};

/// A Mesos cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Pool {
    /// Name of the pool. Steps without `pool` use the pool `default`.
    #[serde(default = "default_pool")]
    pub(crate) name: String,
    /// Region of the pool. Steps with this `region` run in it.
    #[serde(default)]
    pub(crate) region: String,
    /// Mesos masters: a list of URLs like `["http://host:5050"]`, or their path in ZooKeeper, like
    /// `"zk://host1:2181,host2:2181/mesos"`.
    #[cfg_attr(test, schemars(with = "Vec<String>", extend("type" = ["array", "string"])))]
    pub(crate) masters: MasterNames,
    /// Encoding of messages between coordinator and master. `json` is readable in network traces, `protobuf`
    /// is faster.
    #[serde(default)]
    pub(crate) encoding: PoolEncoding,
    #[serde(default)]
    pub(crate) credential: Option<CredentialFile>,
    #[serde(default)]
    pub(crate) tls: Option<MasterTls>,
    /// Mesos role in which the pool receives offers.
    #[serde(default = "any_role")]
    pub(crate) role: String,
    /// User that steps run as. It must exist on all agents. Choose another one than that of the coordinator, which is the
    /// default unless it is root.
    pub(crate) user: Option<String>,
    /// Users for the steps of some owners, like `{ ml = "meson-ml" }`.
    #[serde(default)]
    pub(crate) users: BTreeMap<String, String>,
    /// User that runs steps in containers. It needs access to the Docker engine, and so can become root: use
    /// it for nothing else.
    pub(crate) container_user: Option<String>,
    /// Folders of agents that containers can mount, like `["/data:ro", "/scratch"]`. `"*"` allows all folders.
    #[serde(default)]
    pub(crate) mounts: Vec<String>,
    /// The Docker network for containers of a gang, usually `"host"`. Without it, they reach each other only on the
    /// ports that they request, which is not enough for PyTorch.
    pub(crate) gang_network: Option<String>,
    pub(crate) executor: Executor,
    /// Use agents with GPUs only for steps that request GPUs.
    #[serde(default = "yes")]
    pub(crate) keep_gpus: bool,
    /// Receive offers of agents with GPUs.
    #[serde(default = "yes")]
    pub(crate) gpus: bool,
    /// Use revocable resources for steps that are `preemptible`.
    #[serde(default)]
    pub(crate) revocable: bool,
    /// Receive offers of agents in other regions than the master.
    #[serde(default = "yes")]
    pub(crate) region_aware: bool,
    /// Mesos roles for some owners, like `{ ada = "research" }`. Offers to such a role are only used for
    /// steps of that owner.
    #[serde(default)]
    pub(crate) owner_roles: BTreeMap<String, String>,
    /// Let the master send only offers that fit waiting steps (offer constraints).
    #[serde(default = "yes")]
    pub(crate) constrain_offers: bool,
    /// Move steps off an agent this number of seconds before its scheduled maintenance. Default: steps are
    /// not moved.
    pub(crate) vacate_before_s: Option<u64>,
    #[serde(default)]
    pub(crate) pacing: Pacing,
    #[serde(default)]
    pub(crate) circuit_breaker: CircuitBreaker,
    /// Fill agents one after the other (`pack`), or distribute tasks over all agents (`spread`).
    #[serde(default)]
    pub(crate) packing: Packing,
    /// Additional environment variables for steps.
    #[serde(default)]
    pub(crate) environment: BTreeMap<String, String>,
    /// A task runs further attempts of the same owner with the same resources for this number of seconds after its start.
    /// With 0, each attempt has a task of its own.
    #[serde(default)]
    pub(crate) worker_life_s: u32,
    #[serde(default, rename = "owner")]
    pub(crate) owners: BTreeMap<String, OwnerEntry>,
    #[serde(default)]
    pub(crate) prices: Option<PoolPrices>,
    #[serde(default)]
    pub(crate) spark: PoolSpark,
}

/// How fast tasks are launched.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Pacing {
    /// Maximum number of tasks on one agent that are launched but not running yet.
    starting_per_agent: usize,
    /// Maximum number of launches per second.
    per_second: u32,
}

impl Default for Pacing {
    fn default() -> Self {
        let pacing = meson_broker::Pacing::default();
        Self {
            starting_per_agent: pacing.starting_per_agent,
            per_second: pacing.per_second,
        }
    }
}

impl Pacing {
    pub(crate) fn settings(self) -> meson_broker::Pacing {
        meson_broker::Pacing {
            starting_per_agent: self.starting_per_agent,
            per_second: self.per_second,
        }
    }
}

/// When the pool pauses launches. Many losses in a short time are a sign of a broken network or a bad
/// executor, and new tasks would fail too. Running tasks go on.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct CircuitBreaker {
    /// Pause launches when more than this percentage of the tasks or of the agents is lost or unreachable.
    /// 101 turns the circuit breaker off.
    percent: u32,
    /// Count losses within this number of seconds.
    window_s: u64,
    /// Ignore losses on fewer agents than this.
    min_agents: usize,
    /// Resume launches after this number of seconds without a loss.
    cooldown_s: u64,
}

impl Default for CircuitBreaker {
    fn default() -> Self {
        let policy = BreakerPolicy::default();
        Self {
            percent: policy.percent,
            window_s: policy.window.0 / 1_000,
            min_agents: policy.least_agents,
            cooldown_s: policy.calm.0 / 1_000,
        }
    }
}

impl CircuitBreaker {
    fn check(&self) -> Result<(), Problem> {
        for (key, seconds) in [
            ("pool.circuit_breaker.window_s", self.window_s),
            ("pool.circuit_breaker.cooldown_s", self.cooldown_s),
        ] {
            if !(1..=MAX_BREAKER_S).contains(&seconds) {
                let problem = format!(
                    "{seconds} is not between 1 and {MAX_BREAKER_S}; percent = 101 turns the circuit breaker off"
                );
                return Err((key, problem));
            }
        }
        Ok(())
    }

    pub(crate) fn policy(self) -> BreakerPolicy {
        BreakerPolicy {
            percent: self.percent,
            window: Duration::from_secs(self.window_s),
            least_agents: self.min_agents,
            calm: Duration::from_secs(self.cooldown_s),
        }
    }
}

/// The executor, which starts tasks on agents.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct Executor {
    /// Path of `meson-executor` on all agents. With `uri`: the name of the downloaded file.
    pub(crate) command: String,
    /// URL from which agents download the executor.
    #[serde(default)]
    pub(crate) uri: Option<String>,
    /// Processors that the executor itself needs on each agent.
    #[serde(default = "executor_cpus")]
    pub(crate) cpus: f64,
    /// Memory that the executor itself needs on each agent, in MiB.
    #[serde(default = "executor_mem")]
    pub(crate) mem: u64,
    /// What happens to steps that use more memory than requested: `enforce` and `watch` end them, `measure`
    /// does not. `enforce` lets the kernel limit memory where possible; `watch` checks it periodically.
    /// Default: `enforce` if the agent limits the memory of the executor, otherwise `measure`.
    #[serde(default)]
    pub(crate) memory: Option<MemoryMode>,
    /// Folder on all agents that keeps inputs and Python environments for later executors. Each user of steps must be
    /// able to create a subfolder in it. With `""`, each executor has a cache in its sandbox.
    #[serde(default = "cache::default_folder")]
    pub(crate) cache: String,
    /// Size of the cache of one user on one agent, like `"100g"`. Default: 20 GiB, at most a quarter of the disk.
    #[serde(default)]
    pub(crate) cache_size: Option<String>,
}

impl Executor {
    pub(crate) fn cache_variables(&self) -> Result<Vec<(&'static str, String)>, Problem> {
        cache::variables(&self.cache, self.cache_size.as_deref())
    }
}

/// How an executor limits the memory of steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub(crate) enum MemoryMode {
    Enforce,
    Watch,
    Measure,
}

impl MemoryMode {
    /// Value of the environment variable `MESON_EXECUTOR_MEMORY` of the executor.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Enforce => "enforce",
            Self::Watch => "watch",
            Self::Measure => "measure",
        }
    }
}

fn any_role() -> String {
    "*".to_owned()
}
fn executor_cpus() -> f64 {
    0.1
}

/// A day.
const MAX_BREAKER_S: u64 = 24 * 3600;
/// A week.
const MAX_VACATE_S: u64 = 7 * 24 * 3600;

/// Checks a role by the rules of Mesos: <https://github.com/apache/mesos/blob/master/docs/roles.md>
fn is_role(role: &str) -> bool {
    role.split('/').all(|part| {
        !part.is_empty()
            && part != "."
            && part != ".."
            && !part.starts_with('-')
            && (part != "*" || role == "*")
            && !part.contains(|c: char| c.is_whitespace() || c.is_control() || c == '\\')
    })
}

impl Pool {
    pub(super) fn resolve_paths(&mut self, resolve: impl Fn(&Path) -> PathBuf) {
        if let Some(credential) = &mut self.credential {
            credential.resolve_paths(&resolve);
        }
        if let Some(tls) = &mut self.tls {
            tls.resolve_paths(&resolve);
        }
    }

    pub(crate) fn step_user(&self) -> Result<String, Problem> {
        step_user(self.user.as_ref())
    }

    pub(super) fn check(&self) -> Result<(), Problem> {
        masters::check(
            &self.name,
            &self.masters,
            self.credential.as_ref(),
            self.tls.as_ref(),
        )?;
        check_name(&self.name)?;
        terms(&self.owners)?;
        check_environment(&self.environment)?;
        self.circuit_breaker.check()?;
        self.executor.cache_variables()?;
        self.spark.check(false)?;
        let roles = self
            .owner_roles
            .values()
            .map(|role| ("pool.owner_roles", role));
        if let Some((key, role)) = std::iter::once(("pool.role", &self.role))
            .chain(roles)
            .find(|(_, role)| !is_role(role))
        {
            return Err((
                key,
                format!(
                    "invalid role {role:?}: it cannot contain spaces, start with `-`, or have an empty part between slashes"
                ),
            ));
        }
        if self.pacing.starting_per_agent == 0 || self.pacing.per_second == 0 {
            return Err((
                "pool.pacing",
                "0 would never launch a task; use at least 1".to_owned(),
            ));
        }
        if self
            .vacate_before_s
            .is_some_and(|seconds| seconds > MAX_VACATE_S)
        {
            return Err((
                "pool.vacate_before_s",
                format!("use at most {MAX_VACATE_S}, which is a week"),
            ));
        }
        self.step_user()?;
        check_users(&self.users)?;
        check_mounts(&self.mounts)?;
        if self.executor.command.trim().is_empty() {
            return Err(("pool.executor.command", "it is empty".to_owned()));
        }
        if !(self.executor.cpus.is_finite() && self.executor.cpus >= 0.0) {
            return Err((
                "pool.executor.cpus",
                format!("{} is not a number of processors", self.executor.cpus),
            ));
        }
        Ok(())
    }
}
