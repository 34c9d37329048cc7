//! Options of a node.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use tokio::sync::watch;

use crate::{
    ids::{ClusterId, FolderId, NodeId, ShardId},
    members::{Member, Members, StartMode},
    network::{Network, NoNetwork},
};

/// Options of a node. [`Options::single`] returns the defaults for a cluster of one node.
#[derive(Clone)]
pub struct Options {
    /// Checked against the data directory.
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
    /// The number of shards in the cluster, 1 to 1024. [`ConsensusNode::add_shards`](crate::ConsensusNode::add_shards) raises it.
    pub shards: u16,
    /// The first voters of all shards. Used only when a shard is created. All nodes of a new
    /// cluster need the same value.
    pub members: Members,
    /// The first voters of some shards, if they are not all `members`. A node that is not a voter
    /// has an empty replica that no other node contacts.
    pub voters: BTreeMap<ShardId, BTreeSet<NodeId>>,
    pub start_mode: StartMode,
    /// A random text, stored when the data directory is created. It distinguishes these data from
    /// other data with the same node number, for example from those that the node had before it
    /// lost its disk.
    pub incarnation: String,
    /// Stored when the data directory is created. Two directories of a node must never have the same one.
    pub folder: FolderId,
    pub snapshots: SnapshotPolicy,
    pub limits: Limits,
    pub timing: Timing,
    pub network: Arc<dyn Network>,
    /// While it is false, the node [leads](crate::Leadership::local) only the shards whose only voter it is.
    pub may_lead: watch::Receiver<bool>,
    /// For tests of power loss: a file into which the node writes after each fsync how much of the
    /// journal is on disk. It contains the number in the journal's file name and the file's length
    /// before the fsync, as two big-endian `u64`. (If the database begins another journal file, this
    /// file is preallocated. Its length is useful only after the node was opened again.)
    /// Such a node writes all data through the journal, and neither measures nor reclaims disk space.
    pub track_synced: Option<PathBuf>,
    /// For simulations of a slow disk: the time that each write of the log takes. A change ends the wait.
    pub write_delay: Option<watch::Receiver<Duration>>,
}

impl Options {
    /// Returns the options of a node that is its own cluster, with default limits.
    #[must_use]
    pub fn single(cluster_id: ClusterId, node_id: NodeId, shards: u16) -> Self {
        Self {
            cluster_id,
            node_id,
            shards,
            members: Members::from([(node_id, Member::default())]),
            voters: BTreeMap::new(),
            start_mode: StartMode::Bootstrap,
            incarnation: String::new(),
            folder: FolderId::default(),
            snapshots: SnapshotPolicy::default(),
            limits: Limits::default(),
            timing: Timing::single_node(),
            network: Arc::new(NoNetwork),
            may_lead: watch::channel(true).1,
            track_synced: None,
            write_delay: None,
        }
    }

    /// Returns the first voters of a shard.
    pub(crate) fn first_voters(&self, shard: ShardId) -> BTreeMap<u64, Member> {
        let voters = self.voters.get(&shard);
        self.members
            .iter()
            .filter(|(node, _)| voters.is_none_or(|voters| voters.contains(node)))
            .map(|(node, member)| (node.get(), member.clone()))
            .collect()
    }
}

/// When a shard takes a snapshot and deletes the log before it: when `every_entries` or
/// `every_log_bytes` is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// Number of log entries since the last snapshot.
    pub every_entries: u64,
    /// Size of the log on disk.
    pub every_log_bytes: u64,
    /// How many entries are kept although a snapshot contains them, so that a node which is
    /// slightly behind can get them from the log.
    pub keep_entries: u64,
}

impl Default for SnapshotPolicy {
    fn default() -> Self {
        Self {
            every_entries: 50_000,
            every_log_bytes: 64 << 20,
            keep_entries: 1_000,
        }
    }
}

/// Limits on sizes and counts. The error of an exceeded limit names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The largest command.
    pub command_bytes: usize,
    /// The maximum size of all commands in one log entry. A single larger command gets an entry of
    /// its own.
    pub entry_bytes: usize,
    /// The maximum number of commands in one log entry.
    pub entry_commands: usize,
    /// How many proposals may wait per shard. Further proposers wait until there is room.
    pub queue: usize,
    /// Memory per shard for recent log entries, so that they can be applied and replicated without
    /// reading them from disk.
    pub log_cache_bytes: usize,
    /// Memory for cached blocks of the database.
    pub block_cache_bytes: u64,
    /// The size of each write buffer of the database.
    pub write_buffer_bytes: u64,
    /// See [`DiskSpace::reserve`](crate::DiskSpace::reserve). `None`: it follows the sizes of the disk and the database.
    pub disk_reserve_bytes: Option<u64>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            command_bytes: 4 << 20,
            entry_bytes: 1 << 20,
            entry_commands: 1_024,
            queue: 4_096,
            log_cache_bytes: 4 << 20,
            block_cache_bytes: 64 << 20,
            write_buffer_bytes: 16 << 20,
            disk_reserve_bytes: None,
        }
    }
}

/// Raft's intervals: [`Timing::lan`] for several nodes, [`Timing::single_node`] for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// How often a leader sends heartbeats. openraft's internal clock ticks about five times as
    /// often, for each shard.
    pub heartbeat: Duration,
    /// A follower starts an election after a random time without a leader, between this and
    /// `election_max`.
    pub election_min: Duration,
    pub election_max: Duration,
}

impl Timing {
    /// For nodes in one network: an election starts after 150 to 300 ms. For nodes in several
    /// regions, multiply all values with the round-trip time.
    #[must_use]
    pub const fn lan() -> Self {
        Self {
            heartbeat: Duration::from_millis(50),
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
        }
    }

    /// For a node that is its own cluster. It needs no heartbeats and starts its election at once,
    /// so long intervals save CPU time.
    #[must_use]
    pub const fn single_node() -> Self {
        Self {
            heartbeat: Duration::from_millis(2_000),
            election_min: Duration::from_millis(4_000),
            election_max: Duration::from_millis(8_000),
        }
    }
}
