//! Makes a candidate pause if live nodes answer its requests for votes too late.
//!
//! openraft gives a vote up after its shortest election timeout, and asks again at once. On overloaded machines, all replicas
//! of all shards then do this together. Their requests keep the machines overloaded, so no election would ever succeed.
//!
//! Requests to silent or unreachable nodes do not count, and neither does a slow minority. So a failover is not delayed.

use std::{collections::BTreeSet, sync::Mutex, time::Duration};

use meson_backoff::Backoff;
use tokio::time::Instant;

use crate::{ids::NodeId, store::lock};

/// The longest pause, before [`Pacer::spread`] is added.
const LONGEST: Duration = Duration::from_secs(4);
/// A candidate pauses when this many rounds of requests were late. Each further one doubles the pause.
const FIRST_PAUSE: u32 = 2;
const MOST_ROUNDS: u32 = 8;

/// The results of a replica's requests for votes, since they were last taken.
#[derive(Default)]
pub(super) struct Ballots(Mutex<Results>);

#[derive(Default)]
pub(super) struct Results {
    answered: u32,
    /// The receivers of the requests that ran out of time.
    late: Vec<NodeId>,
}

/// A request in progress. It counts when it ends or is dropped.
struct Ballot<'a> {
    ballots: &'a Ballots,
    to: NodeId,
    late_at: Instant,
    is_answered: bool,
}

impl Drop for Ballot<'_> {
    fn drop(&mut self) {
        if self.is_answered {
            lock(&self.ballots.0).answered += 1;
        } else if Instant::now() >= self.late_at {
            lock(&self.ballots.0).late.push(self.to);
        }
    }
}

impl Ballots {
    pub(super) fn take(&self) -> Results {
        std::mem::take(&mut *lock(&self.0))
    }

    /// Runs a request with the time limit `within`, and counts its result.
    pub(super) async fn count<T, E>(
        &self,
        to: NodeId,
        within: Duration,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut ballot = Ballot {
            ballots: self,
            to,
            // The limit has begun a little earlier.
            late_at: Instant::now() + within / 2,
            is_answered: false,
        };
        let answer = request.await;
        ballot.is_answered = answer.is_ok();
        answer
    }
}

/// What a replica knows about its shard.
#[derive(Clone, Copy)]
pub(super) struct Election {
    pub(super) other_voters: u32,
    /// The leader with its term. A follower keeps its leader while it asks for pre-votes.
    pub(super) leader: Option<(u64, u64)>,
}

/// Decides when one replica may start elections.
pub(super) struct Pacer {
    /// Time between two calls of [`look`](Self::look).
    interval: Duration,
    /// Lengthens each pause by up to its own length, in 256ths, so that replicas do not start together.
    spread: u8,
    /// Late requests minus answered ones.
    surplus: u32,
    leader: Option<(u64, u64)>,
    pause: Duration,
}

impl Pacer {
    pub(super) fn new(interval: Duration, node: NodeId, shard: usize) -> Self {
        let mixed = node.get().wrapping_mul(97).wrapping_add(shard as u64 * 157);
        Self {
            interval,
            spread: mixed.to_le_bytes()[0],
            surplus: 0,
            leader: None,
            pause: Duration::ZERO,
        }
    }

    /// Returns whether the replica may start elections until the next look.
    pub(super) fn look(
        &mut self,
        results: &Results,
        silent: &BTreeSet<NodeId>,
        now: Election,
    ) -> bool {
        self.pause = self.pause.saturating_sub(self.interval);
        if now.leader.is_some() && std::mem::replace(&mut self.leader, now.leader) != now.leader {
            (self.surplus, self.pause) = (0, Duration::ZERO);
            return true;
        }
        let late = results
            .late
            .iter()
            .filter(|it| !silent.contains(it))
            .count();
        let (late, round) = (
            u32::try_from(late).unwrap_or(u32::MAX),
            now.other_voters.max(1),
        );
        self.surplus = self
            .surplus
            .saturating_add(late)
            .saturating_sub(results.answered);
        self.surplus = self.surplus.min(MOST_ROUNDS * round);
        let rounds = self.surplus / round;
        if late > 0 && rounds >= FIRST_PAUSE {
            let pause = Backoff::new(self.interval, LONGEST).delay_after(rounds);
            self.pause = pause + pause * u32::from(self.spread) / 256;
        }
        self.pause.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOK: Duration = Duration::from_millis(100);
    const NO_LEADER: Election = Election {
        other_voters: 4,
        leader: None,
    };

    /// Returns the number of campaigns in a minute, if each gets these results.
    fn campaigns(pacer: &mut Pacer, answered: u32, late: &[u64], silent: &[u64]) -> usize {
        let silent = silent.iter().copied().map(NodeId::new).collect();
        let mut may = true;
        let looks = std::iter::repeat_with(|| {
            let late = late.iter().copied().map(NodeId::new).collect();
            let results = may.then_some(Results { answered, late });
            let next = pacer.look(&results.unwrap_or_default(), &silent, NO_LEADER);
            std::mem::replace(&mut may, next)
        });
        looks.take(600).filter(|it| *it).count()
    }

    #[test]
    fn only_a_slow_majority_makes_a_candidate_pause() {
        let new = || Pacer::new(LOOK, NodeId::new(1), 0);
        assert!((10..20).contains(&campaigns(&mut new(), 0, &[2, 3, 4, 5], &[])));
        assert!(campaigns(&mut new(), 1, &[3, 4, 5], &[]) < 30);
        assert_eq!(campaigns(&mut new(), 2, &[4, 5], &[]), 600);
        assert_eq!(campaigns(&mut new(), 0, &[2, 3, 4, 5], &[2, 3, 4, 5]), 600);
    }

    #[test]
    fn new_leader_ends_the_pause() {
        let mut pacer = Pacer::new(LOOK, NodeId::new(1), 0);
        campaigns(&mut pacer, 0, &[2, 3, 4, 5], &[]);
        let led = Election {
            leader: Some((2, 7)),
            ..NO_LEADER
        };
        assert!(pacer.look(&Results::default(), &BTreeSet::new(), led));
        assert_eq!((pacer.surplus, pacer.pause), (0, Duration::ZERO));
    }
}
