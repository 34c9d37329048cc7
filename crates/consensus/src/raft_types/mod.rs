//! openraft's types, configured for Meson, and the records that are stored and sent in their place.
//!
//! * `mod.rs`: the type configuration, and the payload of log entries.
//! * `record`: a record for each type of openraft that is stored or sent.
//! * `codec`: the encoding of records.
//!
//! `store` and `raft` use this module. It imports only `ids` and `members`.

mod codec;
pub(crate) mod record;

use std::fmt;

use bytes::Bytes;
use openraft::impls::leader_id_std;
use serde::{Deserialize, Serialize};

pub(crate) use self::codec::{CodecError, decode, decode_plain, encode, encode_plain};
use crate::members::Member;

openraft::declare_raft_types!(
    /// The type configuration. The standard leader id allows at most one leader per term.
    pub(crate) Types:
        D = Commands,
        R = Written,
        NodeId = u64,
        Node = Member,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
);

pub(crate) type Entry = openraft::alias::EntryOf<Types>;
pub(crate) type RaftInstant = openraft::alias::InstantOf<Types>;
pub(crate) type LogId = openraft::alias::LogIdOf<Types>;
pub(crate) type Vote = openraft::alias::VoteOf<Types>;
pub(crate) type Membership = openraft::alias::StoredMembershipOf<Types>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<Types>;
pub(crate) type ServerMetrics = openraft::metrics::RaftServerMetrics<Types>;
pub(crate) type ServerMetricsWatch = openraft::alias::WatchReceiverOf<Types, ServerMetrics>;

/// A command and the term in which its proposer was the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Command {
    pub(crate) fence: u64,
    pub(crate) body: Bytes,
}

/// The payload of a log entry: commands that were proposed at the same time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Commands(pub(crate) Vec<Command>);

impl fmt::Display for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} commands", self.0.len())
    }
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The response of the state machine.
    Applied(Bytes),
    /// The fence was not the term of the entry.
    Fenced,
    /// The command broke a rule of the store.
    Rejected(String),
}

/// The results of an entry's commands, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Written {
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) outcomes: Vec<Outcome>,
}
