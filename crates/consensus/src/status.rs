//! Status and counters of a node.

use serde::{Deserialize, Serialize};

use crate::{
    failure::Failure,
    ids::{LogIndex, NodeId, ShardId, Term},
    traffic::TrafficStats,
};

#[derive(Clone, Debug)]
pub struct NodeStatus {
    pub node: NodeId,
    /// Why the node has stopped, if it has failed.
    pub failure: Option<Failure>,
    pub shards: Vec<ShardStatus>,
    /// Counts since the node was opened.
    pub io: IoStats,
    /// Messages to and from other nodes since the node was opened.
    pub traffic: TrafficStats,
}

/// A shard, as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardStatus {
    pub id: ShardId,
    pub leader: Option<NodeId>,
    /// The highest known term.
    pub term: Term,
    /// All nodes with a replica: voters and learners.
    pub replicas: Vec<NodeId>,
    pub voters: Vec<NodeId>,
    pub commit_index: Option<LogIndex>,
    /// The last entry that was applied to the state.
    pub applied_index: Option<LogIndex>,
    pub last_index: Option<LogIndex>,
    /// The last entry in the newest snapshot.
    pub snapshot_index: Option<LogIndex>,
    /// The last entry that was deleted from the log.
    pub purged_index: Option<LogIndex>,
    /// Size of all entries in the log.
    pub log_bytes: u64,
    /// How many new leaders this node has seen since it was opened.
    pub leader_changes: u64,
    /// Leader only: how many entries each other replica still lacks.
    pub lags: Vec<(NodeId, u64)>,
}

/// Counts since the node was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IoStats {
    /// Fsyncs of the journal.
    pub fsyncs: u64,
    /// Batches of the log writer. Each one contains the writes of all shards.
    pub log_batches: u64,
    pub entries: u64,
    /// Applied commands. A log entry contains several if they were proposed at the same time.
    pub commands: u64,
    /// Snapshots of this node's own state.
    pub snapshots_built: u64,
    /// Snapshots that were received from other nodes.
    pub snapshots_installed: u64,
    pub fsync_times: Durations,
}

/// A histogram of durations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Durations {
    /// The sum of all durations in microseconds.
    pub sum_us: u64,
    /// The number of durations in each bucket. Bucket `n` ends at `BOUNDS_US[n]`; the last one has
    /// no end.
    pub counts: [u64; 12],
}

impl Durations {
    /// Upper bounds of the buckets in microseconds.
    pub const BOUNDS_US: [u64; 11] = [
        100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 200_000, 1_000_000,
    ];
}

/// What a node has of a shard. A recovery compares these.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLog {
    /// The voters, as this node knows them.
    pub voters: Vec<NodeId>,
    /// Term and index of the last entry. The greatest pair belongs to the most complete log.
    pub last: Option<(u64, u64)>,
}
