//! Replicated state: one Raft group per shard, all in one local database per node.
//!
//! # The path of a proposal
//!
//! ```text
//!       caller                    leader                          other replicas
//!
//!   1     │ Shard::propose(fence, command)
//!         ▼
//!   2   proposer: all waiting commands become one log entry
//!         │
//!         ▼
//!   3   openraft ────────────── append messages ────────────────► openraft
//!         │                                                          │
//!         ▼                                                          ▼
//!       store::log ─► store::writer: one fsync for all shards      the same
//!         │                                                          │
//!         │ the entry is on disk                                     │ the entry is on disk
//!         ▼                                                          │
//!   4   openraft: committed when a majority has the entry ◄──────────┘
//!         │
//!         ▼
//!   5   store::state ─► StateMachine::apply: one batch, without an fsync
//!         │
//!         ▼
//!   6   the caller gets Committed { response }
//! ```
//!
//! 1. The caller passes the term in which it became leader as a *fence*. If another term has begun,
//!    the command changes nothing.
//! 2. While an entry is being committed, further commands wait and then share the next entry. So
//!    many commands cost one fsync.
//! 3. The log writer collects the entries and votes of all shards. All shards share the journal of
//!    one database, so one fsync is enough for them.
//! 4. openraft commits the entry when a majority of the voters has it on disk.
//! 5. A replica applies only entries that are on its own disk.
//! 6. The caller gets the response after the command was applied on the leader. The other replicas
//!    apply it when they learn that it is committed.
//!
//! # What is durable, and when
//!
//! | data | durable |
//! |---|---|
//! | log entries, votes | before they are acknowledged to another node or reported to openraft |
//! | a command with a `Committed` answer | yes: its log entry is on the disks of a majority |
//! | applied state, members, applied index | some time later, with the next fsync of the journal |
//!
//! After a power loss the state may be older than the log. openraft then applies the missing
//! entries again, beginning at the stored applied index. [`store`] explains why the state can never
//! be newer than the log.
//!
//! # Modules
//!
//! | module | contents |
//! |---|---|
//! | `node` | [`ConsensusNode`]: opens a data directory and starts its shards |
//! | `shard_list` | the shards of a node, which can get more |
//! | `shard` | [`Shard`]: proposals, reads, leadership, membership |
//! | `replica` | starts the replica of a shard, and erases it |
//! | `proposer` | group commit |
//! | `leadership`, `compaction` | tasks per shard: publish the leader; request snapshots |
//! | `view` | [`View`]: reads a shard's state |
//! | `raft` | the openraft groups, and their messages to other nodes |
//! | `store` | the database: log, state, snapshots; [`StateMachine`] |
//! | `raft_types` | openraft's types, and the records that are stored and sent |
//! | `options`, `status`, `traffic`, `network`, `members` | interface of the crate |
//! | `moments` | [`Moment`]: where a simulation aims its faults |
//! | `failure`, `errors`, `ids` | fatal failures, errors, numbers and names |
//! | `blocking` | runs work that blocks on threads for it |
//!
//! An import points only down this table.

/// Reports that a log entry has reached a stage on its way. `cargo xtask bench --trace` shows how long each stage takes.
macro_rules! reached {
    ($stage:literal, $shard:expr, $index:expr) => {
        tracing::trace!(target: "meson::commit", shard = %$shard, index = $index, $stage)
    };
}

mod blocking;
mod compaction;
mod errors;
mod failure;
mod ids;
mod leadership;
mod members;
mod moments;
mod network;
mod node;
mod options;
mod proposer;
mod raft;
mod raft_types;
mod replica;
mod shard;
mod shard_list;
mod status;
mod store;
mod traffic;
mod view;

pub use blocking::{block_this_thread, blocking, pause_after};
pub use errors::{DAMAGE_RUNBOOK, FileError, OpenError, ProposeError, ReadError, is_lost_data};
pub use failure::{Failure, FailureKind};
pub use ids::{ClusterId, FolderId, LogIndex, NodeId, ShardId, Term, shard_of};
pub use leadership::Leadership;
pub use members::{Member, Members, MembershipError, StartMode};
pub use moments::Moment;
pub use network::{
    FrameSink, FrameSource, FrameStream, Network, NetworkError, PeerRequest, Urgency,
};
pub use node::ConsensusNode;
pub use options::{Limits, Options, SnapshotPolicy, Timing};
pub use proposer::Committed;
pub use shard::{Consistency, Shard};
pub use status::{
    DiskSpace, Durations, Fork, ForkCause, IoStats, NodeStatus, ReplicaLog, ShardStatus,
};
pub use store::{
    CannotApply, ChangedKeys, Conversion, Converted, MAX_KEY_BYTES, OfflineReplicas, RecentChanges,
    StateMachine, Transaction, check_directory, read_backup,
};
pub use traffic::{Amount, MessageKind, TrafficStats};
pub use view::View;
