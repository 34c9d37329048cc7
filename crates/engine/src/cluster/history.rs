//! What a node tells the others about its data, even if it has not opened them.

use bytes::Bytes;
use meson_consensus::{ConsensusNode, LogIndex};
use serde::{Deserialize, Serialize};

pub const RUNBOOK: &str = "docs/operations/runbooks/node-repair.md";

/// Whether a node has ever been part of a running cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum History {
    /// The node has no log entries of a leader.
    Empty,
    /// The node has log entries of a leader.
    Exists,
    /// The node has data, but has not opened it yet.
    Unknown,
}

impl History {
    /// Returns the history of this node. `had_data`: whether the node had data when its process started. `None`: it has not
    /// opened its data yet.
    #[must_use]
    pub fn of(consensus: Option<&ConsensusNode>, had_data: bool) -> Self {
        let Some(consensus) = consensus else {
            return if had_data { Self::Unknown } else { Self::Empty };
        };
        let shards = consensus.status().shards.into_iter();
        Self::of_shards(&Vec::from_iter(
            shards.map(|it| (it.voters.len(), it.last_index.map_or(0, LogIndex::get))),
        ))
    }

    /// Takes the number of voters and the last index of each shard. A leader has written all entries after index 0.
    fn of_shards(shards: &[(usize, u64)]) -> Self {
        // The only node of a region leads its group at once. If that counted, the other founders would wait for each other.
        let has_peers = shards.iter().any(|(voters, _)| *voters > 1);
        match shards
            .iter()
            .any(|(voters, last)| *last > 0 && !(has_peers && *voters == 1))
        {
            true => Self::Exists,
            false => Self::Empty,
        }
    }

    /// Encodes the answer to [`Coordinators::history`](crate::Coordinators::history).
    #[must_use]
    pub fn encode(self) -> Bytes {
        Bytes::from_static(match self {
            Self::Empty => b"young",
            Self::Exists => b"grown",
            Self::Unknown => b"unknown",
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Self {
        match bytes {
            b"young" => Self::Empty,
            b"grown" => Self::Exists,
            // An outage, or a value of a later release.
            _ => Self::Unknown,
        }
    }
}

/// What a node that is out of service answers instead of its [`History`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub reason: String,
    /// The incarnation of the folder that it asks for. `None`: it waits for an operator.
    pub(crate) request: Option<String>,
}

impl Outage {
    #[must_use]
    pub fn new(reason: String, wants_repair: bool) -> Self {
        let request = wants_repair.then(new_incarnation);
        Self { reason, request }
    }

    #[must_use]
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

/// Returns a random text that identifies a data folder.
#[must_use]
pub fn new_incarnation() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_of_one_founder_is_no_history_of_the_cluster() {
        assert_eq!(History::of_shards(&[(3, 0), (1, 2)]), History::Empty);
        for shards in [
            [(3, 1), (1, 0)],
            [(1, 0), (1, 2)],
            [(3, 0), (0, 2)],
            [(3, 0), (2, 2)],
        ] {
            assert_eq!(History::of_shards(&shards), History::Exists, "{shards:?}");
        }
    }
}
