//! Pools of resources.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An item of `GET /v1/pools`: a pool, and the state of its broker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PoolView {
    pub name: String,
    /// The shard whose leader runs the broker of the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<u16>,
    /// Whether the broker is connected to the resource manager.
    pub connected: bool,
    /// The id that the resource manager gave this Meson cluster.
    #[serde(default)]
    pub framework: Option<String>,
    /// Number of attempts that wait for a place.
    pub queued: u64,
    /// Number of attempts that have a place and have not ended.
    pub live: u64,
    /// Number of placed attempts that are still starting.
    pub starting: u64,
    /// Number of workers that run a further attempt.
    #[serde(default)]
    pub busy_workers: u64,
    /// Number of workers that wait for an attempt.
    #[serde(default)]
    pub idle_workers: u64,
    /// Number of reachable agents that offered capacity since the broker connected, or run a task
    /// of Meson.
    pub agents: u64,
    /// Hosts of agents that are unreachable or were lost recently.
    #[serde(default, rename = "out_of_sight")]
    pub unreachable_hosts: Vec<String>,
    /// The Mesos roles that receive offers.
    #[serde(default)]
    pub roles: Vec<String>,
    /// Set while launches are paused.
    #[serde(default, rename = "brake")]
    pub breaker: Option<BreakerView>,
    /// Other problems, such as the reason for a lost connection, or machines in maintenance.
    #[serde(default)]
    pub remarks: Vec<String>,
    /// Why the broker did not answer. All other fields are empty then.
    #[serde(default)]
    pub problem: Option<String>,
}

/// Launches are paused, because too many agents or tasks were lost.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BreakerView {
    /// The losses that caused the pause.
    pub reason: String,
    pub since: String,
    /// When launches continue, unless more agents or tasks are lost.
    pub released_at: Option<String>,
}
