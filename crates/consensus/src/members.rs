//! Members of a cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    errors::display_leader,
    ids::{FolderId, NodeId},
};

/// A node of the cluster. It is replicated with the membership of each shard that the node belongs
/// to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// The address for other nodes, as `host:port` (QUIC over UDP).
    #[serde(default)]
    pub addr: String,
    /// The URL for clients. Empty if unknown.
    #[serde(default)]
    pub http: String,
    #[serde(default)]
    pub region: String,
    /// The zone within the region. Empty if the region has only one.
    #[serde(default)]
    pub zone: String,
    /// The data folder that has the replica.
    #[serde(default, skip_serializing_if = "FolderId::is_first")]
    pub folder: FolderId,
}

impl Member {
    /// Returns a member with only an address.
    #[must_use]
    pub fn at(addr: impl Into<String>) -> Self {
        Self {
            addr: addr.into(),
            ..Self::default()
        }
    }
}

/// Members by their node number.
pub type Members = BTreeMap<NodeId, Member>;

/// How a shard starts if it has no log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StartMode {
    /// Creates the shard with the members in the options as its first voters. All of them must use
    /// the same members. None of them may have belonged to the shard before: a node that has lost
    /// its data has also lost its votes and its acknowledged entries.
    #[default]
    Bootstrap,
    /// Waits until the leader of an existing shard adds this node.
    Join,
}

/// Why the membership was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This node does not lead the shard.
    #[error("this node does not lead the shard; ask {}", display_leader(.leader))]
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// An earlier change is still in progress.
    #[error("an earlier change of membership is in progress; try again when it is committed")]
    InProgress,
    /// The node cannot take over a shard, because it lacks committed entries.
    #[error(
        "node {node} is down or has not caught up with the shard; try again later, or choose another node"
    )]
    Behind { node: NodeId },
    /// The change is invalid.
    #[error("{reason}")]
    Refused { reason: String },
    /// The node is shut down or has failed.
    #[error("the node is shut down")]
    Closed,
}
