//! Decides which parts of the index of ended runs can contain expired runs. The index has millions of entries.
//!
//! ```text
//!   now                read_to                     now - default retention          oldest run
//!    ├────── read ────────┼────────── skipped ───────────────┼────────── read ──────────┤
//! ```
//!
//! A run in the middle can only expire because of its own, shorter retention. So each sweep tells the next one when the
//! oldest such run ended.

use meson_core::units::{Duration, Timestamp};

use crate::machine::EndedRun;

/// The longest expected time from the end of a run until its commit. If it takes longer, a short retention may apply only
/// after the next change of the leader.
const COMMIT_DELAY: Duration = Duration::from_secs(600);

/// One pass over the index of a shard, from the latest end to the oldest.
pub(super) struct Sweep {
    now: Timestamp,
    default: Option<Duration>,
    read_to: Timestamp,
    next_read_to: Timestamp,
}

impl Sweep {
    /// `read_to` is the result of the previous sweep. With time zero, the whole index is read.
    pub(super) fn new(now: Timestamp, default: Option<Duration>, read_to: Timestamp) -> Self {
        Self {
            now,
            default,
            read_to,
            next_read_to: now.before(COMMIT_DELAY),
        }
    }

    pub(super) fn is_expired(&self, run: &EndedRun) -> bool {
        let retention = run.retention.or(self.default);
        retention.is_some_and(|retention| self.now.since(run.ended_at) >= retention)
    }

    /// Notes a run that is not deleted.
    pub(super) fn keep(&mut self, run: &EndedRun) {
        let is_shorter = |own| self.default.is_none_or(|default| own < default);
        if run.retention.is_some_and(is_shorter) {
            self.next_read_to = self.next_read_to.min(run.ended_at);
        }
    }

    /// Returns the time at which to continue after a run that ended at `last`. `None`: no older run has expired.
    pub(super) fn continue_at(&self, last: Timestamp) -> Option<Timestamp> {
        if last >= self.read_to {
            return Some(last);
        }
        let latest_expired = self.now.0.checked_sub(self.default?.0)?;
        Some(last.min(Timestamp(latest_expired + 1)))
    }

    /// Returns `read_to` for the next sweep.
    pub(super) fn finish(self) -> Timestamp {
        self.next_read_to
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use proptest::prelude::*;

    use super::*;

    const MINUTE: u64 = 60_000;

    /// An index of ended runs. It is read one run at a time.
    #[derive(Default)]
    struct Index {
        runs: Vec<EndedRun>,
        added: usize,
        read_to: Timestamp,
    }

    impl Index {
        fn add(&mut self, minute: u64, retention: Option<u64>) {
            self.added += 1;
            self.runs.push(EndedRun {
                run: format!("run-{}", self.added).parse().unwrap(),
                ended_at: Timestamp(minute * MINUTE),
                retention: retention.map(|minutes| Duration(minutes * MINUTE)),
            });
            self.runs
                .sort_by_key(|run| (Reverse(run.ended_at), run.run.clone()));
        }

        /// Deletes expired runs, unless they are `in_use`. Returns how many runs were read.
        fn sweep(&mut self, minute: u64, default: Option<u64>, in_use: bool) -> usize {
            let mut sweep = self.start(minute, default);
            let (mut read, mut after) = (0, None);
            while let Some(at) = (self.runs.iter())
                .position(|run| after < Some((Reverse(run.ended_at), run.run.clone())))
            {
                read += 1;
                let run = &self.runs[at];
                let next = sweep.continue_at(run.ended_at);
                after = next.map(|next| (Reverse(next), run.run.clone()));
                if sweep.is_expired(run) && !in_use {
                    self.runs.remove(at);
                } else {
                    sweep.keep(run);
                }
                if after.is_none() {
                    break;
                }
            }
            self.read_to = sweep.finish();
            read
        }

        fn start(&self, minute: u64, default: Option<u64>) -> Sweep {
            let default = default.map(|minutes| Duration(minutes * MINUTE));
            Sweep::new(Timestamp(minute * MINUTE), default, self.read_to)
        }
    }

    #[test]
    fn only_the_first_sweep_reads_a_long_history() {
        for default in [None, Some(1_000)] {
            let mut index = Index::default();
            (0..500).for_each(|minute| index.add(minute, None));
            assert_eq!(index.sweep(1_000, default, false), 500);
            let read = index.sweep(1_010, default, false);
            assert!(read <= 12, "{read} runs were read");
        }
    }

    proptest! {
        #[test]
        fn no_expired_run_is_skipped(
            default in prop::option::of(0..200_u64),
            rounds in prop::collection::vec(
                (
                    0..40_u64,
                    prop::collection::vec((0..=10_u64, prop::option::weighted(0.2, 0..300_u64)), 0..5),
                    prop::bool::weighted(0.2),
                ),
                1..40,
            ),
        ) {
            let (mut index, mut minute) = (Index::default(), 10);
            for (pause, ends, in_use) in rounds {
                for (delay, retention) in ends {
                    index.add(minute - delay, retention);
                }
                minute += pause;
                index.sweep(minute, default, in_use);
                let check = index.start(minute, default);
                prop_assert!(in_use || !index.runs.iter().any(|run| check.is_expired(run)));
            }
        }
    }
}
