//! What stops without a part of the cluster.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An item of `GET /v1/cluster/losses`: a part of the cluster, and what stops without it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Loss {
    pub kind: PartKind,
    /// The number of a node, `REGION/ZONE`, or the name of a region or a pool. A store has the name of its region, or `default`.
    pub name: String,
    /// The nodes in this part.
    pub nodes: Vec<u64>,
    /// The pools in this part.
    pub pools: Vec<String>,
    /// The regions of the stores in this part. An empty string is the store without a region.
    pub stores: Vec<String>,
    /// Whether the first group has no majority. It has the workflows, tokens and aliases.
    pub stops_cluster: bool,
    /// The shards without a majority.
    pub stopped_shards: Vec<u16>,
    /// The pools that are lost, or whose brokers are in these shards.
    pub stopped_pools: Vec<String>,
    /// The other pools whose steps write to a lost store.
    pub pools_without_store: Vec<String>,
    /// A sentence for each kind of work that stops.
    pub stops: Vec<String>,
    /// Only if the layout should survive this loss: how to change it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
    /// Only for a node of a running cluster: whether it can stop now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub danger: Option<Danger>,
}

/// The shards that need a node for their majority now.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Danger {
    /// Empty: the node can stop.
    pub shards: Vec<u16>,
    /// The other nodes of these shards that are unreachable, stalled or under repair.
    pub missing: Vec<u64>,
    /// Whether a shard has too few replicas to do without the node, even if all others work.
    pub is_lasting: bool,
    /// A sentence that names the shards and the cause. Empty: the node can stop.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PartKind {
    Node,
    Zone,
    Region,
    Store,
    Pool,
}

impl fmt::Display for PartKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Node => "node",
            Self::Zone => "zone",
            Self::Region => "region",
            Self::Store => "store",
            Self::Pool => "pool",
        })
    }
}

impl Loss {
    /// Returns the loss of an empty part.
    pub(crate) fn of(kind: PartKind, name: String) -> Self {
        Self {
            kind,
            name,
            nodes: Vec::new(),
            pools: Vec::new(),
            stores: Vec::new(),
            stops_cluster: false,
            stopped_shards: Vec::new(),
            stopped_pools: Vec::new(),
            pools_without_store: Vec::new(),
            stops: Vec::new(),
            remedy: None,
            danger: None,
        }
    }

    /// Returns a name like `region eu`.
    #[must_use]
    pub fn part(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }

    /// Returns all that stops, in one line.
    #[must_use]
    pub fn summary(&self) -> String {
        match self.stops.is_empty() {
            true => "nothing".to_owned(),
            false => self.stops.join("; "),
        }
    }
}
