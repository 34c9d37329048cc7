//! The votes and entries that one replica has acknowledged, and on which the others rely.

use super::messages::{Candidacy, Position, Vote};

/// The acknowledged part of a log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Extent {
    pub(super) last: Option<Position>,
    /// The last of these entries that is known to be committed.
    committed: Option<Position>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Promises {
    pub(super) vote: Vote,
    /// The term of the latest leader that has reached the replica.
    led: u64,
    /// The entries that it must have. An erasure ends this promise.
    pub(super) stored: Extent,
    /// The entries that a candidate needs for its vote, also after an erasure.
    pub(super) defended: Extent,
}

impl Promises {
    /// Notes a message of a leader. A new leader may delete entries that are not committed.
    pub(super) fn receive(&mut self, term: u64, committed: Option<Position>) {
        for extent in [&mut self.stored, &mut self.defended] {
            if term > self.led {
                extent.last = extent.committed;
            }
            if term == self.led {
                extent.committed = extent.committed.max(extent.last.min(committed));
            }
        }
        self.led = self.led.max(term);
    }

    /// Notes that the replica has granted a vote, or has acknowledged a leader's log up to `last`.
    pub(super) fn give(&mut self, vote: Vote, last: Option<Position>) {
        if vote.term > self.vote.term {
            self.vote = vote;
        }
        if vote.term == self.led {
            self.stored.last = self.stored.last.max(last);
            self.defended.last = self.defended.last.max(last);
        }
    }

    /// Returns only the promise to refuse candidates that lack committed entries.
    pub(super) fn without_disk(&self) -> Self {
        let committed = self.defended.committed;
        Self {
            defended: Extent {
                last: committed,
                committed,
            },
            ..Self::default()
        }
    }

    /// Returns whether a vote for this candidate would break a promise.
    pub(super) fn forbid(&self, Candidacy { vote, last, .. }: Candidacy) -> bool {
        last < self.defended.last
            || vote.term < self.vote.term
            || (vote.term == self.vote.term && vote.node != self.vote.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64) -> Option<Position> {
        Some(Position { term: 2, index })
    }

    fn candidate(term: u64, node: u64, index: u64) -> Candidacy {
        let vote = Vote {
            term,
            node,
            committed: false,
        };
        Candidacy {
            vote,
            last: at(index),
            transfer: false,
        }
    }

    #[test]
    fn a_new_leader_releases_only_uncommitted_entries() {
        let (mut promises, leader) = (Promises::default(), candidate(2, 1, 0).vote);
        promises.receive(2, None);
        promises.give(leader, at(9));
        promises.receive(2, at(7));
        assert!(promises.forbid(candidate(3, 2, 8)));
        assert!(promises.forbid(candidate(2, 2, 9)));
        assert!(!promises.forbid(candidate(3, 2, 9)));

        promises.receive(3, at(8));
        promises.give(leader, at(10));
        assert_eq!(promises.stored.last, at(7));
        for promises in [promises, promises.without_disk()] {
            assert!(promises.forbid(candidate(4, 2, 6)));
            assert!(!promises.forbid(candidate(4, 2, 7)));
        }
    }
}
