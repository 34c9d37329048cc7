//! The records that are stored and sent in place of openraft's types.
//!
//! openraft's types change between releases, and their encoding is not stable. Its `serde` feature
//! is off, so that they cannot be stored or sent by mistake. Each type here corresponds to one of
//! openraft's types; [`Recorded`] converts between them.
//!
//! Records are encoded with field names. A stored record with an unknown field is refused, because
//! the field would be lost when the record is written again. A message with an unknown field is
//! accepted, so that a newer release can add fields. Tests replay the data of earlier releases
//! (`crates/engine/tests/recorded`).

use std::collections::{BTreeMap, BTreeSet};

use openraft::{
    EntryPayload, Membership as Voters,
    entry::RaftEntry,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Command, Commands, Entry, LogId, Membership, SnapshotMeta, Types, Vote};
use crate::members::Member;

/// An openraft type that has a record.
pub(crate) trait Recorded: Sized {
    type Record: Serialize + DeserializeOwned;

    fn record(&self) -> Self::Record;

    /// Converts a record back. Returns the reason if the record is invalid.
    fn restore(record: Self::Record) -> Result<Self, String>;
}

/// The position of a log entry.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Position {
    term: u64,
    index: u64,
}

impl Recorded for LogId {
    type Record = Position;

    fn record(&self) -> Position {
        Position {
            term: self.leader_id.term,
            index: self.index,
        }
    }

    fn restore(Position { term, index }: Position) -> Result<Self, String> {
        Ok(Self::new_term_index(term, index))
    }
}

/// The node that a node has voted for in a term. `committed`: a majority has voted for it.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct VoteRecord {
    term: u64,
    node: u64,
    committed: bool,
}

impl Recorded for Vote {
    type Record = VoteRecord;

    fn record(&self) -> VoteRecord {
        VoteRecord {
            term: self.leader_id.term,
            node: self.leader_id.voted_for,
            committed: self.committed,
        }
    }

    fn restore(record: VoteRecord) -> Result<Self, String> {
        let VoteRecord {
            term,
            node,
            committed,
        } = record;
        Ok(if committed {
            Self::new_committed(term, node)
        } else {
            Self::new(term, node)
        })
    }
}

/// The members of a shard. During a change there are two sets of voters, and a majority of each is
/// needed.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Config {
    voters: Vec<BTreeSet<u64>>,
    nodes: BTreeMap<u64, Member>,
}

impl Recorded for Voters<u64, Member> {
    type Record = Config;

    fn record(&self) -> Config {
        Config {
            voters: self.get_joint_config().clone(),
            nodes: self
                .nodes()
                .map(|(node, member)| (*node, member.clone()))
                .collect(),
        }
    }

    fn restore(Config { voters, nodes }: Config) -> Result<Self, String> {
        if voters.is_empty() && nodes.is_empty() {
            return Ok(Self::default());
        }
        Self::new(voters, nodes).map_err(|error| error.to_string())
    }
}

/// The members of a shard, and the log entry that set them.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredConfig {
    at: Option<Position>,
    config: Config,
}

impl Recorded for Membership {
    type Record = StoredConfig;

    fn record(&self) -> StoredConfig {
        StoredConfig {
            at: self.log_id().as_ref().map(Recorded::record),
            config: self.membership().record(),
        }
    }

    fn restore(StoredConfig { at, config }: StoredConfig) -> Result<Self, String> {
        Ok(Self::new(restore_option(at)?, Voters::restore(config)?))
    }
}

/// A log entry.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct EntryRecord {
    term: u64,
    index: u64,
    payload: Payload,
}

#[derive(Serialize, Deserialize)]
enum Payload {
    /// The first entry of a leader's term.
    Blank,
    Commands(Vec<Command>),
    Members(Config),
}

impl Recorded for Entry {
    type Record = EntryRecord;

    fn record(&self) -> EntryRecord {
        EntryRecord {
            term: self.log_id.leader_id.term,
            index: self.log_id.index,
            payload: match &self.payload {
                EntryPayload::Blank => Payload::Blank,
                EntryPayload::Normal(commands) => Payload::Commands(commands.0.clone()),
                EntryPayload::Membership(members) => Payload::Members(members.record()),
            },
        }
    }

    fn restore(record: EntryRecord) -> Result<Self, String> {
        let payload = match record.payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Commands(commands) => EntryPayload::Normal(Commands(commands)),
            Payload::Members(config) => EntryPayload::Membership(Voters::restore(config)?),
        };
        let id = LogId::new_term_index(record.term, record.index);
        Ok(Self::new(id, payload))
    }
}

/// The last entry and the members that a snapshot contains.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SnapshotRecord {
    last: Option<Position>,
    members: StoredConfig,
}

impl Recorded for SnapshotMeta {
    type Record = SnapshotRecord;

    fn record(&self) -> SnapshotRecord {
        SnapshotRecord {
            last: self.last_log_id.as_ref().map(Recorded::record),
            members: self.last_membership.record(),
        }
    }

    fn restore(SnapshotRecord { last, members }: SnapshotRecord) -> Result<Self, String> {
        Ok(Self {
            last_log_id: restore_option(last)?,
            last_membership: Membership::restore(members)?,
        })
    }
}

/// Log entries from the leader to a replica.
#[derive(Serialize, Deserialize)]
pub(crate) struct Append {
    vote: VoteRecord,
    previous: Option<Position>,
    /// Empty in a heartbeat.
    pub(crate) entries: Vec<EntryRecord>,
    committed: Option<Position>,
}

impl Recorded for AppendEntriesRequest<Types> {
    type Record = Append;

    fn record(&self) -> Append {
        Append {
            vote: self.vote.record(),
            previous: self.prev_log_id.as_ref().map(Recorded::record),
            entries: self.entries.iter().map(Recorded::record).collect(),
            committed: self.leader_commit.as_ref().map(Recorded::record),
        }
    }

    fn restore(record: Append) -> Result<Self, String> {
        let entries = record.entries.into_iter().map(Entry::restore);
        Ok(Self {
            vote: Vote::restore(record.vote)?,
            prev_log_id: restore_option(record.previous)?,
            entries: entries.collect::<Result<_, _>>()?,
            leader_commit: restore_option(record.committed)?,
        })
    }
}

/// The answer to [`Append`].
#[derive(Serialize, Deserialize)]
pub(crate) enum Appended {
    All,
    UpTo(Option<Position>),
    Conflict,
    HigherVote(VoteRecord),
}

impl Appended {
    pub(crate) fn of(result: &AppendResult<Types>) -> Self {
        match result {
            // openraft takes all entries of a request, or none.
            Ok(_) => Self::All,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.record()),
        }
    }

    /// Returns the result of `request` with this answer.
    pub(crate) fn result_of(
        self,
        request: &AppendEntriesRequest<Types>,
    ) -> Result<AppendResult<Types>, String> {
        let (before, last) = (request.prev_log_id, request.entries.last());
        AppendResult::<Types>::restore(match self {
            Self::All => Streamed::UpTo(last.map(|it| it.log_id).or(before).map(|it| it.record())),
            Self::UpTo(upto) => Streamed::UpTo(upto),
            Self::Conflict => Streamed::Conflict(
                before
                    .ok_or("the start of the log has a conflict")?
                    .record(),
            ),
            Self::HigherVote(vote) => Streamed::HigherVote(vote),
        })
    }
}

/// The answer to one [`Append`] of a stream.
#[derive(Serialize, Deserialize)]
pub(crate) enum Streamed {
    UpTo(Option<Position>),
    Conflict(Position),
    HigherVote(VoteRecord),
}

impl Recorded for AppendResult<Types> {
    type Record = Streamed;

    fn record(&self) -> Streamed {
        match self {
            Ok(upto) => Streamed::UpTo(upto.as_ref().map(Recorded::record)),
            Err(AppendError::Conflict { log_id, .. }) => Streamed::Conflict(log_id.record()),
            Err(AppendError::HigherVote(vote)) => Streamed::HigherVote(vote.record()),
        }
    }

    fn restore(record: Streamed) -> Result<Self, String> {
        Ok(match record {
            Streamed::UpTo(upto) => Ok(restore_option(upto)?),
            Streamed::Conflict(at) => Err(AppendError::Conflict {
                log_id: LogId::restore(at)?,
                hint: None,
            }),
            Streamed::HigherVote(vote) => Err(AppendError::HigherVote(Vote::restore(vote)?)),
        })
    }
}

/// A candidate's request for a vote.
#[derive(Serialize, Deserialize)]
pub(crate) struct Candidacy {
    vote: VoteRecord,
    last: Option<Position>,
    /// The leader transfers its leadership to the candidate, so its lease does not matter.
    transfer: bool,
}

impl Recorded for VoteRequest<Types> {
    type Record = Candidacy;

    fn record(&self) -> Candidacy {
        Candidacy {
            vote: self.vote.record(),
            last: self.last_log_id.as_ref().map(Recorded::record),
            transfer: self.leadership_transfer_from.is_some(),
        }
    }

    fn restore(record: Candidacy) -> Result<Self, String> {
        let vote = Vote::restore(record.vote)?;
        let mut request = Self::new(vote, restore_option(record.last)?);
        // The record does not name the leader. The voter puts in the one that it follows.
        request.leadership_transfer_from = record.transfer.then_some(vote);
        Ok(request)
    }
}

/// The answer to [`Candidacy`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Voted {
    vote: VoteRecord,
    granted: bool,
    last: Option<Position>,
}

impl Recorded for VoteResponse<Types> {
    type Record = Voted;

    fn record(&self) -> Voted {
        Voted {
            vote: self.vote.record(),
            granted: self.vote_granted,
            last: self.last_log_id.as_ref().map(Recorded::record),
        }
    }

    fn restore(record: Voted) -> Result<Self, String> {
        let vote = Vote::restore(record.vote)?;
        let last = restore_option(record.last)?;
        Ok(Self::new(vote, last, record.granted))
    }
}

/// A leader's request that another node takes over.
#[derive(Serialize, Deserialize)]
pub(crate) struct Transfer {
    from: VoteRecord,
    to: u64,
    last: Option<Position>,
}

impl Recorded for TransferLeaderRequest<Types> {
    type Record = Transfer;

    fn record(&self) -> Transfer {
        Transfer {
            from: self.from_leader().record(),
            to: *self.to_node_id(),
            last: self.last_log_id().map(Recorded::record),
        }
    }

    fn restore(record: Transfer) -> Result<Self, String> {
        let from = Vote::restore(record.from)?;
        Ok(Self::new(from, record.to, restore_option(record.last)?))
    }
}

/// The answer to [`Transfer`].
#[derive(Serialize, Deserialize)]
pub(crate) enum Transferred {
    /// The node starts an election.
    Accepted,
    VoteChanged {
        expected: VoteRecord,
        actual: VoteRecord,
    },
    LogNotFlushed {
        expected: Option<Position>,
        actual: Option<Position>,
    },
}

impl Recorded for TransferLeaderResponse<Types> {
    type Record = Transferred;

    fn record(&self) -> Transferred {
        match self {
            Ok(()) => Transferred::Accepted,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                Transferred::VoteChanged {
                    expected: expected.record(),
                    actual: actual.record(),
                }
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                Transferred::LogNotFlushed {
                    expected: expected.as_ref().map(Recorded::record),
                    actual: actual.as_ref().map(Recorded::record),
                }
            }
        }
    }

    fn restore(record: Transferred) -> Result<Self, String> {
        Ok(Err(match record {
            Transferred::Accepted => return Ok(Ok(())),
            Transferred::VoteChanged { expected, actual } => TransferLeaderError::VoteChanged {
                expected: Vote::restore(expected)?,
                actual: Vote::restore(actual)?,
            },
            Transferred::LogNotFlushed { expected, actual } => TransferLeaderError::LogNotFlushed {
                expected: restore_option(expected)?,
                actual: restore_option(actual)?,
            },
        }))
    }
}

impl Recorded for SnapshotResponse<Types> {
    type Record = VoteRecord;

    fn record(&self) -> VoteRecord {
        self.vote.record()
    }

    fn restore(record: VoteRecord) -> Result<Self, String> {
        Ok(Self::new(Vote::restore(record)?))
    }
}

fn restore_option<T: Recorded>(record: Option<T::Record>) -> Result<Option<T>, String> {
    record.map(T::restore).transpose()
}
