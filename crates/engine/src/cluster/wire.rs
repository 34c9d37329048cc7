//! Requests between coordinators, in MessagePack behind a version byte ([`meson_protocol::wire`]).
//!
//! Structs are encoded with field names, so neighboring releases may differ in optional fields. The
//! names of variants and fields are part of the protocol with the previous release: keep them when a type is
//! renamed.

use std::time::Duration;

use bytes::Bytes;
use meson_consensus::{NodeId, ReplicaLog};
use meson_protocol::api::ErrorDetail;
use meson_protocol::wire::{self, WireError};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use super::checks::{Check, Checked};
use super::peer_table::NodeState;
use crate::foundation::coordinators::Coordinators;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::topology::Topology;

/// The longest message in bytes: the largest bundle and some room for the fields around it.
const MAX_BYTES: usize = 20 << 20;

/// A request to a coordinator. `C` is the encoding of calls to the leader of a shard.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum PeerCall<C> {
    /// For the leader of a shard.
    Shard { shard: u16, call: C },
    /// Asks for the coordinator's [`NodeState`].
    State,
    /// Registers a node number for the data with this incarnation id. Sent by a node without data,
    /// which has no replica yet and so cannot find the leader itself.
    Register { node: NodeId, incarnation: String },
    /// Starts or ends drain mode.
    Drain { on: bool },
    /// Asks what the coordinator has of each shard.
    Logs,
    /// Asks for the coordinator's copy of the topology.
    Topology,
    /// A part of a verification of data.
    Check(Check),
    /// Reports that reads of a shard need this log index.
    Published { shard: u16, index: u64 },
    /// An encoded [`LeaderCall`] that only reads, for any replica.
    Replica { request: Bytes, may_lag: bool },
}

/// A [`PeerCall::Shard`]. With this type, the other variants are not compiled again for each call.
#[derive(Serialize, Deserialize)]
pub(crate) enum LeaderCall<C> {
    Shard { shard: u16, call: C },
}

/// The reply to a [`PeerCall`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum PeerAnswer {
    /// From the leader of the shard. [`LeaderAnswer`] reads and writes its content.
    #[serde(skip_serializing)]
    Shard(IgnoredAny),
    State(Box<NodeState>),
    Logs(Vec<ReplicaLog>),
    Topology(Box<Topology>),
    Checked(Checked),
    Done,
    /// This coordinator does not lead the shard.
    NotLeader {
        /// The leader, if this coordinator knows it.
        leader: Option<NodeId>,
    },
    Failed {
        kind: ErrorKind,
        detail: ErrorDetail,
    },
}

/// A [`PeerAnswer::Shard`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LeaderAnswer<R> {
    Shard(R),
}

impl From<EngineError> for PeerAnswer {
    fn from(error: EngineError) -> Self {
        Self::Failed {
            kind: error.kind(),
            detail: error.detail(),
        }
    }
}

impl PeerAnswer {
    /// Returns the error of an answer without the expected content.
    pub(crate) fn unexpected(self, action: &'static str, from: NodeId) -> EngineError {
        match self {
            Self::Failed { kind, detail } => EngineError::Remote { kind, detail },
            Self::NotLeader { .. } => EngineError::Unavailable {
                action,
                reason: format!("coordinator {from} does not lead the shard"),
            },
            Self::Shard(_)
            | Self::State(_)
            | Self::Logs(_)
            | Self::Topology(_)
            | Self::Checked(_)
            | Self::Done => EngineError::Internal {
                action,
                reason: format!("unexpected reply from coordinator {from}"),
            },
        }
    }
}

/// Sends one encoded request to a coordinator. `action` completes "cannot …" in error messages.
pub(crate) async fn send(
    peers: &dyn Coordinators,
    to: NodeId,
    call: Bytes,
    action: &'static str,
    bulk: bool,
    limit: Duration,
) -> Result<(Bytes, PeerAnswer), EngineError> {
    let answer = peers.call(to, call, bulk, limit).await;
    let answer = answer.map_err(|error| EngineError::Unavailable {
        action,
        reason: error.to_string(),
    })?;
    let read = decode("a coordinator's reply", &answer)?;
    Ok((answer, read))
}

/// Sends one request that is not for the leader of a shard.
async fn ask(
    peers: &dyn Coordinators,
    to: NodeId,
    call: &PeerCall<()>,
    action: &'static str,
    limit: Duration,
) -> Result<PeerAnswer, EngineError> {
    let call = encode("a request to a coordinator", call)?;
    let (_, answer) = send(peers, to, call, action, false, limit).await?;
    Ok(answer)
}

/// Fetches the state of a coordinator.
pub(super) async fn fetch_state(
    peers: &dyn Coordinators,
    node: NodeId,
    limit: Duration,
) -> Result<NodeState, EngineError> {
    let action = "fetch the state of a coordinator";
    let call = PeerCall::State;
    match ask(peers, node, &call, action, limit).await? {
        PeerAnswer::State(state) => Ok(*state),
        other => Err(other.unexpected(action, node)),
    }
}

/// Fetches what a coordinator has of each shard.
pub(super) async fn fetch_logs(
    peers: &dyn Coordinators,
    node: NodeId,
    limit: Duration,
) -> Result<Vec<ReplicaLog>, EngineError> {
    let action = "compare the replicas";
    match ask(peers, node, &PeerCall::Logs, action, limit).await? {
        PeerAnswer::Logs(logs) => Ok(logs),
        other => Err(other.unexpected(action, node)),
    }
}

pub(super) async fn fetch_topology(
    peers: &dyn Coordinators,
    node: NodeId,
    limit: Duration,
) -> Result<Topology, EngineError> {
    let action = "fetch the topology";
    match ask(peers, node, &PeerCall::Topology, action, limit).await? {
        PeerAnswer::Topology(topology) => Ok(*topology),
        other => Err(other.unexpected(action, node)),
    }
}

/// Returns the newest stored topology of these nodes.
pub(super) async fn newest_topology(
    peers: &dyn Coordinators,
    nodes: Vec<NodeId>,
    limit: Duration,
) -> Option<Topology> {
    let copies = nodes.into_iter().map(|it| fetch_topology(peers, it, limit));
    let copies = futures::future::join_all(copies)
        .await
        .into_iter()
        .flatten();
    copies
        .filter(Topology::is_stored)
        .max_by_key(|it| it.revision)
}

pub(crate) async fn check(
    peers: &dyn Coordinators,
    node: NodeId,
    check: Check,
    limit: Duration,
) -> Result<Checked, EngineError> {
    let action = "verify the data";
    match ask(peers, node, &PeerCall::Check(check), action, limit).await? {
        PeerAnswer::Checked(checked) => Ok(checked),
        other => Err(other.unexpected(action, node)),
    }
}

/// Sends a [`PeerCall::Published`].
pub(crate) async fn publish(
    peers: &dyn Coordinators,
    node: NodeId,
    shard: u16,
    index: u64,
    limit: Duration,
) -> Result<(), EngineError> {
    let action = "publish a change";
    let call = PeerCall::Published { shard, index };
    match ask(peers, node, &call, action, limit).await? {
        PeerAnswer::Done => Ok(()),
        other => Err(other.unexpected(action, node)),
    }
}

/// Starts or ends drain mode of another coordinator.
pub(crate) async fn drain(
    peers: &dyn Coordinators,
    node: NodeId,
    on: bool,
    limit: Duration,
) -> Result<(), EngineError> {
    let action = "drain the node";
    let call = PeerCall::Drain { on };
    match ask(peers, node, &call, action, limit).await? {
        PeerAnswer::Done => Ok(()),
        other => Err(other.unexpected(action, node)),
    }
}

/// Registers a node number through another coordinator, for a node that has no data yet.
/// `incarnation` is the random id of the node's data directory. Fails with [`EngineError::NodeTaken`]
/// if the number belongs to another data directory. Any other error means that this could not be
/// checked now.
pub(super) async fn register_through(
    peers: &dyn Coordinators,
    via: NodeId,
    node: NodeId,
    incarnation: &str,
    limit: Duration,
) -> Result<(), EngineError> {
    let action = "register the node";
    let call = PeerCall::Register {
        node,
        incarnation: incarnation.to_owned(),
    };
    match ask(peers, via, &call, action, limit).await? {
        PeerAnswer::Done => Ok(()),
        PeerAnswer::Failed { detail, .. } if detail.code == "node_taken" => {
            Err(EngineError::NodeTaken { node: node.get() })
        }
        other => Err(other.unexpected(action, via)),
    }
}

pub(crate) fn encode<T: Serialize>(what: &'static str, message: &T) -> Result<Bytes, EngineError> {
    wire::encode(what, MAX_BYTES, message)
        .map(Bytes::from)
        .map_err(broken)
}

pub(crate) fn decode<T: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, EngineError> {
    wire::decode(what, MAX_BYTES, bytes).map_err(broken)
}

fn broken(error: WireError) -> EngineError {
    EngineError::Internal {
        action: "exchange messages with another coordinator",
        reason: error.to_string(),
    }
}
