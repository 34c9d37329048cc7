//! The messages between replicas of a shard.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{
    ids::NodeId, network::Urgency, raft_types::record, status::ForkCause, store::History,
    traffic::MessageKind,
};

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Append(record::Append),
    Vote(record::Candidacy),
    PreVote(record::Candidacy),
    TransferLeader(record::Transfer),
    Snapshot(Chunk),
    /// The replica has lost log entries that it had acknowledged, up to this one.
    Lost(record::Position),
    Rest(Invitation),
    /// Requests a [`Report`].
    Report,
    Fork(ForkNotice),
}

/// How each release begins its answer to a request that it does not know.
pub(super) const UNREADABLE: &str = "cannot read the request";

/// What a replica has applied, and the term of its vote.
#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) term: u64,
    pub(super) history: History,
}

/// The answer to a candidate.
#[derive(Serialize, Deserialize)]
pub(super) struct VoteAnswer {
    #[serde(flatten)]
    pub(super) voted: record::Voted,
    /// `None`: the voter has release 0.4 or an earlier one.
    pub(super) report: Option<Report>,
}

/// The sender has found that the receiver has another history.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct ForkNotice {
    pub(super) from: NodeId,
    pub(super) cause: ForkCause,
    /// A majority follows the sender.
    pub(super) must_stop: bool,
}

/// The leader's request that a replica rests, with its vote and the last entry of its log.
#[derive(Serialize, Deserialize)]
pub(super) struct Invitation {
    pub(super) vote: record::VoteRecord,
    pub(super) last: record::Position,
}

/// A part of a snapshot. Chunks are sent in order, each one after the answer to the previous one.
#[derive(Serialize, Deserialize)]
pub(super) struct Chunk {
    pub(super) vote: record::VoteRecord,
    pub(super) meta: record::SnapshotRecord,
    pub(super) offset: u64,
    pub(super) data: Bytes,
    pub(super) last: bool,
    /// That of the sender, in the last chunk.
    pub(super) history: Option<History>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum ChunkAnswer {
    /// The replica waits for the next chunk.
    Taken,
    /// All chunks have arrived, but their checksum is wrong.
    Damaged(String),
    /// The replica has installed the snapshot, or follows a leader with a higher vote.
    Installed(record::VoteRecord),
}

/// An answer, or the reason why there is none.
pub(super) type Answer<T> = Result<T, String>;

impl Request {
    pub(super) fn urgency(&self) -> Urgency {
        match self.kind() {
            MessageKind::Append | MessageKind::Heartbeat | MessageKind::Answer => Urgency::Append,
            MessageKind::Vote => Urgency::Vote,
            MessageKind::Snapshot => Urgency::Snapshot,
        }
    }

    pub(super) fn kind(&self) -> MessageKind {
        match self {
            Self::Append(append) => append_kind(append),
            Self::Vote(_)
            | Self::PreVote(_)
            | Self::TransferLeader(_)
            | Self::Lost(_)
            | Self::Report
            | Self::Fork(_)
            | Self::Rest(_) => MessageKind::Vote,
            Self::Snapshot(_) => MessageKind::Snapshot,
        }
    }

    /// Returns the kind of the answer. Only answers to appends are counted separately; the others
    /// are rare.
    pub(super) fn answer_kind(&self) -> MessageKind {
        match self {
            Self::Append(_) => MessageKind::Answer,
            other => other.kind(),
        }
    }
}

pub(super) fn append_kind(append: &record::Append) -> MessageKind {
    if append.entries.is_empty() {
        MessageKind::Heartbeat
    } else {
        MessageKind::Append
    }
}

#[cfg(test)]
mod tests {
    use openraft::raft::VoteResponse;

    use super::*;
    use crate::raft_types::{
        LogId, Types, Vote, decode_plain, encode_plain, record::Recorded as _,
    };

    #[test]
    fn votes_are_readable_with_and_without_a_report() {
        let last = Some(LogId::new_term_index(1, 7));
        let voted = VoteResponse::<Types>::new(Vote::new(2, 3), last, true).record();
        let plain = encode_plain(&voted).unwrap();
        let mut answer: VoteAnswer = decode_plain(&plain).unwrap();
        assert!(answer.report.is_none());
        answer.report = Some(Report {
            term: 2,
            history: History::default(),
        });
        let bytes = encode_plain(&answer).unwrap();
        assert!(decode_plain::<VoteAnswer>(&bytes).unwrap().report.is_some());
        let voted: record::Voted = decode_plain(&bytes).unwrap();
        assert_eq!(encode_plain(&voted).unwrap(), plain);
    }
}
