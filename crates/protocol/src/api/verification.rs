//! The result of a search for damaged files, and for replicas that differ.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The response to `POST /v1/cluster/verify`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Verification {
    /// The worst result: `intact`, `unknown` or `damaged`.
    pub result: Integrity,
    /// The files of each coordinator.
    pub nodes: Vec<Verified>,
    /// The replicas of each shard.
    pub shards: Vec<Verified>,
}

/// The result for one coordinator or shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Verified {
    pub id: u64,
    pub result: Integrity,
    pub detail: String,
}

/// `single`: a shard has one replica, so only its files can be checked. `unknown`: a node was not checked or not compared.
/// `damaged`: a file is damaged, or replicas differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Integrity {
    Single,
    Intact,
    Unknown,
    Damaged,
}
