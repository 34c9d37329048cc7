//! Coordinators, Raft groups and their replicas.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The header of a response with the URLs of the present coordinators, separated by commas.
pub const COORDINATORS_HEADER: &str = "meson-coordinators";
/// In the list of coordinators for an attempt: the digest of the certificate authorities that it should trust now.
pub const AUTHORITY_HEADER: &str = "meson-authority";
/// In a request and its response: the number of the coordinator that has passed them on, because it lacks a store.
pub const FORWARDED_HEADER: &str = "meson-forwarded-by";

use super::{ErrorDetail, Group, ShapeProgress};

/// `GET /v1/cluster`
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClusterView {
    /// The coordinators.
    pub nodes: Vec<NodeView>,
    /// The Raft groups.
    pub shards: Vec<ShardView>,
    /// The groups of shards, in the order of their shards.
    #[serde(default)]
    pub groups: Vec<Group>,
    /// The default store, and then those of regions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stores: Vec<StoreView>,
    /// The change of the cluster's shape that is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<ShapeProgress>,
    /// Shards with too few replicas, damaged data, a configuration that differs from the cluster, and a drill.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
    /// The cluster version. It decides what coordinators may write. `None`: not known yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The next cluster version, if every coordinator knows it. `mesonctl cluster upgrade` can
    /// change to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_version: Option<u32>,
    /// Only for `mesond dev`: the folder in which clients on its machine leave their environment variables for the steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shells: Option<String>,
    /// Whether the answering coordinator reaches no majority. The nodes that it calls `down` may then work without it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cut_off: bool,
}

/// A store of logs and files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoreView {
    /// Empty: it is the default store, and its region is unknown.
    pub region: String,
    /// `up` or `down`, for the answering coordinator.
    pub state: String,
}

/// The response to `POST /v1/cluster/upgrade`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UpgradedCluster {
    /// The new cluster version.
    pub version: u32,
}

/// `GET /health`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HealthView {
    /// Whether the coordinator can answer all requests.
    pub ready: bool,
    /// Some problems do not prevent that the coordinator is ready.
    pub problems: Vec<String>,
    #[serde(default)]
    pub jobs: Vec<JobView>,
    /// Set if the coordinator is not ready. So the body has the form of every error response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorDetail>,
}

/// A background job of a coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct JobView {
    pub name: String,
    pub state: JobState,
    pub restarts: u32,
}

/// A job is `failed` after too many crashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    Running,
    Restarting,
    Failed,
    Finished,
}

/// A coordinator.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeView {
    pub id: u64,
    pub region: String,
    /// Empty if the node has no zone.
    #[serde(default)]
    pub zone: String,
    /// The address of the HTTP API.
    pub addr: String,
    /// `up`, `draining` or `down`.
    pub state: String,
    /// The release. `None`: the node has not answered recently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// How far the node's clock is ahead of the clock of the answering coordinator, in
    /// milliseconds. `None` for that coordinator itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_ahead_ms: Option<i64>,
    /// The round-trip time from the answering coordinator, in milliseconds. `None` for that
    /// coordinator itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rtt_ms: Option<f64>,
    /// Why the answering coordinator has no connection to the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_repair: Option<RepairView>,
}

/// The replacement of a node's data by new replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RepairView {
    /// When it began.
    pub at: String,
    /// What was wrong with the data.
    pub reason: String,
}

/// `POST /v1/cluster/shards/{shard}/transfer`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferShard {
    /// The node that should lead the shard.
    pub to: u64,
}

/// `PUT /v1/cluster/nodes/{node}`: adds a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JoinNode {
    /// The address for other nodes, as `host:port` (QUIC over UDP).
    pub addr: String,
    /// The URL of the HTTP API.
    #[serde(default)]
    pub http: String,
    #[serde(default)]
    pub region: String,
    #[serde(default)]
    pub zone: String,
}

/// `POST /v1/cluster/nodes/{node}/drain`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DrainNode {
    /// True: the node should lead no shards. False: it may lead shards again.
    pub on: bool,
}

/// A Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShardView {
    pub id: u16,
    /// The node that leads the group. `None`: the group has no leader.
    pub leader: Option<u64>,
    /// The Raft term.
    pub term: u64,
    /// The nodes with a replica.
    pub replicas: Vec<u64>,
    /// The last committed log index.
    pub commit_index: u64,
}

/// `GET /v1/cluster/replicas`: the replicas of the answering coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicasView {
    pub node: u64,
    pub shards: Vec<ReplicaState>,
}

/// A coordinator's replica of a Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicaState {
    pub shard: u16,
    /// The leader of `term`. `None`: this coordinator does not know it.
    pub leader: Option<u64>,
    /// The highest term that this coordinator has seen.
    pub term: u64,
    /// The last log index that this coordinator knows to be committed.
    pub commit_index: u64,
    /// The last log index that is applied to the records.
    pub applied_index: u64,
    /// `sha256:…` of the records. Only with `?digest=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}
