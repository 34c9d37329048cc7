//! The messages with which coordinators verify their data. `jobs::verify` sends and serves them.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_consensus::{LogIndex, NodeId, ShardId, Term};
use meson_protocol::api::Integrity;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Check {
    /// Reads all files of the database.
    Files,
    /// Hashes the records from a key on, in the state that this entry has pinned.
    Range {
        shard: ShardId,
        entry: (Term, LogIndex),
        from: Vec<u8>,
    },
    /// Announces the results of comparisons.
    Verdicts(Vec<Verdict>),
    /// Asks for the shards in which the node votes. A node that may leave service returns none.
    Votes,
}

/// The reply to a [`Check`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Checked {
    Files { damage: Option<String> },
    Range(Range),
    Done,
    Votes(Vec<ShardId>),
    Failed { reason: String },
}

/// A range of one replica's records.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Range {
    pub(crate) digest: String,
    /// The first key after the range. `None`: there is none.
    pub(crate) next: Option<Vec<u8>>,
    /// Identifies the data directory.
    pub(crate) incarnation: String,
    pub(crate) took: Duration,
}

/// The result of a comparison.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub(crate) shard: ShardId,
    pub(crate) result: Integrity,
    pub(crate) detail: String,
    /// The voters that agree. Empty: no majority does.
    pub(crate) majority: Vec<NodeId>,
    /// The nodes that differ from the majority, with the incarnations of their data directories.
    pub(crate) outvoted: BTreeMap<NodeId, String>,
}
