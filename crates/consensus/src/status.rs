//! Status and counters of a node.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{
    failure::{CHOOSE_HISTORY, Failure},
    ids::{LogIndex, NodeId, ShardId, Term},
    traffic::TrafficStats,
};

#[derive(Clone, Debug)]
pub struct NodeStatus {
    pub node: NodeId,
    /// Why the node has stopped, if it has failed.
    pub failure: Option<Failure>,
    pub shards: Vec<ShardStatus>,
    pub forks: Vec<Fork>,
    /// Counts since the node was opened.
    pub io: IoStats,
    /// Messages to and from other nodes since the node was opened.
    pub traffic: TrafficStats,
}

/// A replica on another node whose history differs from that of this node. The two do not work together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {node} has another history of shard {shard} than this node: {cause}; {}",
    CHOOSE_HISTORY
)]
pub struct Fork {
    pub shard: ShardId,
    pub node: NodeId,
    pub cause: ForkCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ForkCause {
    #[error("they were restored from different backups")]
    Origin,
    #[error("one has commits that the other has lost")]
    LostCommits,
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

/// The file system with the data directory, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    /// Available to this process.
    pub free: u64,
    pub size: u64,
    /// With less free space, the node reclaims all that it can, and should get no new work.
    pub reserve: u64,
}

impl DiskSpace {
    /// Returns the file system of a path, without a reserve. `None`: it reports no size.
    #[must_use]
    pub fn of(path: &std::path::Path) -> Option<Self> {
        let stat = nix::sys::statvfs::statvfs(path).ok()?;
        (stat.blocks() > 0).then(|| Self {
            free: stat.blocks_available().saturating_mul(stat.fragment_size()),
            size: stat.blocks().saturating_mul(stat.fragment_size()),
            reserve: 0,
        })
    }

    /// Returns the bytes that background work may write. The rest is for the writes of active work.
    pub(crate) fn room(self) -> u64 {
        self.free / 4 * 3
    }

    /// Returns whether less than the reserve is free.
    #[must_use]
    pub fn is_low(&self) -> bool {
        self.free < self.reserve
    }
}

impl fmt::Display for DiskSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (free, size, reserve) = (
            self.free >> 20,
            self.size >> 20,
            self.reserve.div_ceil(1 << 20),
        );
        write!(
            f,
            "{free} of {size} MiB are free, the reserve is {reserve} MiB"
        )
    }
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
