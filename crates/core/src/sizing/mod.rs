//! Right-sizing: measures what attempts use, and derives what the next ones request.
//!
//! ```text
//!   attempt ends ──► Usage ──► Samples: this run ─────────────────────┐
//!                      └─────► Profile: earlier runs ──► UsageSummary ──┴──► next_request
//!                                └──► Suggestion, shown by `mesonctl profile`
//! ```
//!
//! * [`usage`]: the usage of one attempt.
//! * [`histogram`]: a distribution in a few hundred bytes. Histograms can be added up.
//! * [`samples`]: the attempts of a step in one run.
//! * [`profile`]: the recent attempts of a step in all runs of its workflow.
//! * [`request`]: the decision. [`time_left`]: when an attempt or a run will probably end.
//!
//! All calculations use integers, because every replica must store the same bytes.

pub mod histogram;
pub mod profile;
pub mod request;
pub mod samples;
pub mod usage;

pub use histogram::Histogram;
pub use profile::{Profile, Suggestion, UsageSummary, suggested_mem};
pub use request::{Auto, SizedRequest, SizingReason, UsageHistory, max_mem, next_request};
pub use samples::{GpuSamples, MeasuredEnd, Samples};
pub use usage::{GpuUsage, Usage};

use crate::units::Bytes;

/// Minimum number of samples for any conclusion.
pub const MIN_SAMPLES: u64 = 3;
/// While the usage of an `auto(…)` step is unknown, a loop runs at most this many iterations at the
/// same time.
pub const LEARN_FIRST: u32 = 8;
/// The smallest amount that is requested or suggested. A task needs it to start.
pub const LEAST_MEM: Bytes = Bytes::from_mib(32);

/// Rounds up to a readable amount: to a multiple of an eighth of the next power of two, and of at
/// least 32 MiB.
#[must_use]
pub fn round_up(bytes: Bytes) -> Bytes {
    let step = (bytes.0.checked_next_power_of_two().unwrap_or(1 << 63) / 8).max(LEAST_MEM.0);
    Bytes(bytes.0.div_ceil(step).saturating_mul(step).max(LEAST_MEM.0))
}

/// Returns the time until something probably ends that has run for this time: half of those that took
/// longer ended by then. `None`: there are fewer than [`MIN_SAMPLES`] durations, or all were shorter.
#[must_use]
pub fn time_left(durations: &Histogram, elapsed: u64) -> Option<u64> {
    if durations.count() < MIN_SAMPLES {
        return None;
    }
    Some(durations.median_above(elapsed)?.saturating_sub(elapsed))
}

/// Adds a percentage to `amount`.
fn add_percent(amount: u64, percent: u64) -> u64 {
    u64::try_from(u128::from(amount) * u128::from(100 + percent) / 100).unwrap_or(u64::MAX)
}

/// Returns the next amount to try after `mem` was not enough. `None`: that was the maximum.
#[must_use]
pub fn next_mem(mem: Bytes, cap: Bytes) -> Option<Bytes> {
    (mem < cap).then(|| round_up(Bytes(mem.0.saturating_mul(2))).min(cap))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_left_needs_longer_durations_on_record() {
        let mut durations = Histogram::default();
        durations.add(10);
        durations.add(12);
        assert_eq!(time_left(&durations, 0), None);
        durations.add(14);
        assert_eq!(time_left(&durations, 0), Some(12));
        assert_eq!(time_left(&durations, 12), Some(2));
        assert_eq!(time_left(&durations, 15), None);
    }

    #[test]
    fn sizes_are_rounded_up_to_readable_amounts() {
        for (mib, expected) in [
            (0, 32),
            (1, 32),
            (33, 64),
            (500, 512),
            (513, 640),
            (1_100, 1_280),
            (5_000, 5_120),
        ] {
            assert_eq!(
                round_up(Bytes::from_mib(mib)),
                Bytes::from_mib(expected),
                "{mib}"
            );
        }
        assert!(round_up(Bytes(u64::MAX)).0 > 1 << 62);
    }
}
