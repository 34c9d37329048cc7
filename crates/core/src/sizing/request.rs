//! Decides how much memory and how many processors an attempt requests.
//!
//! An attempt requests what its step states, with two exceptions:
//!
//! * The step has `resources = auto(…)`. Then the request follows from measured usage: from this
//!   run if it has enough samples, otherwise from earlier runs.
//! * The last attempt ran out of memory. Then the next one gets twice as much, up to the step's
//!   limit.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::profile::UsageSummary;
use super::samples::Samples;
use super::{MIN_SAMPLES, add_percent, next_mem, round_up};
use crate::resources::{MilliCpus, Resources};
use crate::units::Bytes;

/// Memory above the measured peak, in percent.
const HEADROOM: u64 = 25;
/// A run with this many samples of its own ignores earlier runs.
const ENOUGH: u64 = 20;
/// The memory of a step that states no resources may grow to this multiple of the default.
const UNSTATED_GROWTH: u64 = 8;

/// `resources = auto(…)`: allows the request to follow the measured usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
pub struct Auto {
    pub max_mem: Bytes,
    /// `None`: processors are requested as stated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_cpus: Option<MilliCpus>,
}

/// The request of an attempt, where it differs from the resources of its step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SizedRequest {
    pub cpus: MilliCpus,
    pub mem: Bytes,
    pub why: SizingReason,
}

/// Why an attempt requests these amounts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SizingReason {
    /// As the step states: there are too few samples.
    Stated,
    /// The last attempt ran out of memory.
    OutOfMemory {
        /// How much memory it had.
        before: Bytes,
    },
    /// The usage of this many attempts of this run.
    ThisRun { samples: u64 },
    /// The usage of this many attempts of earlier runs.
    EarlierRuns { samples: u64 },
}

impl std::fmt::Display for SizingReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Stated => f.write_str("as stated, because its usage is unknown"),
            Self::OutOfMemory { before } => {
                write!(f, "the last attempt ran out of memory with {before}")
            }
            Self::ThisRun { samples } => {
                write!(f, "from the usage of {samples} attempts of this run")
            }
            Self::EarlierRuns { samples } => {
                write!(f, "from the usage of {samples} attempts of earlier runs")
            }
        }
    }
}

/// The measured usage of a step, and the last attempt of the instance.
#[derive(Debug, Clone, Copy)]
pub struct UsageHistory<'a> {
    /// Attempts of this run.
    pub run: &'a Samples,
    /// Attempts of earlier runs, as known when this run was created.
    pub earlier: Option<&'a UsageSummary>,
    /// The request of the last attempt. `None`: as the step states.
    pub before: Option<SizedRequest>,
    /// How much memory the last attempt had, if it ran out of memory.
    pub exhausted_mem: Option<Bytes>,
}

/// Returns the request of the next attempt. `None`: as the step states.
#[must_use]
pub fn next_request(
    stated: &Resources,
    auto: Option<&Auto>,
    known: UsageHistory<'_>,
) -> Option<SizedRequest> {
    let learned = auto.map(|auto| learn(stated, auto, known));
    let cap = max_mem(stated, auto);
    let after_exhaustion = known.exhausted_mem.and_then(|before| {
        let mem = next_mem(before, cap).unwrap_or(before);
        (mem > stated.mem || auto.is_some()).then_some(SizedRequest {
            cpus: learned.map_or(stated.cpus, |learned| learned.cpus),
            mem,
            why: SizingReason::OutOfMemory { before },
        })
    });
    // If the last attempt failed for another reason, but an earlier one ran out of memory, the next
    // attempt keeps the larger amount.
    let kept = known
        .before
        .filter(|before| matches!(before.why, SizingReason::OutOfMemory { .. }));
    [learned, kept, after_exhaustion]
        .into_iter()
        .flatten()
        .max_by_key(|asked| asked.mem)
}

/// Returns the maximum memory of an attempt. If the step states its memory and has no `auto(…)`,
/// this is the stated amount. If it states nothing, the default may be too small, so the memory may
/// grow.
#[must_use]
pub fn max_mem(stated: &Resources, auto: Option<&Auto>) -> Bytes {
    match auto {
        Some(auto) => auto.max_mem.max(stated.mem),
        None if stated.stated => stated.mem,
        None => Bytes(stated.mem.0.saturating_mul(UNSTATED_GROWTH)),
    }
}

fn learn(stated: &Resources, auto: &Auto, known: UsageHistory<'_>) -> SizedRequest {
    let own = (known.run.count() >= MIN_SAMPLES).then(|| UsageSummary::of(known.run));
    let earlier = known
        .earlier
        .filter(|earlier| earlier.samples >= MIN_SAMPLES);
    let by = |learned: &UsageSummary, why| {
        let mut mem = needed(learned);
        // Many attempts ran out of memory, so the peaks of the successful ones are too low.
        if learned.out_of_memory.saturating_mul(10) >= learned.samples
            && mem <= learned.out_of_memory_at
        {
            mem = next_mem(learned.out_of_memory_at, auto.max_mem).unwrap_or(auto.max_mem);
        }
        SizedRequest {
            cpus: cores(stated, auto, learned),
            mem: mem.min(auto.max_mem),
            why,
        }
    };
    let own = own.map(|own| {
        let samples = own.samples;
        by(&own, SizingReason::ThisRun { samples })
    });
    let earlier = earlier.map(|earlier| {
        let samples = earlier.samples;
        by(earlier, SizingReason::EarlierRuns { samples })
    });
    match (own, earlier) {
        (Some(own), Some(earlier)) if known.run.count() < ENOUGH => {
            if earlier.mem > own.mem {
                earlier
            } else {
                own
            }
        }
        (Some(own), _) => own,
        (None, Some(earlier)) => earlier,
        (None, None) => SizedRequest {
            cpus: stated.cpus,
            mem: stated.mem,
            why: SizingReason::Stated,
        },
    }
}

/// Returns enough memory for all attempts, unless a few used far more than the rest. Those are
/// started again with more memory, which costs less than a larger request for every attempt.
fn needed(learned: &UsageSummary) -> Bytes {
    let usual = learned.mem_p95.0;
    let peak = if learned.mem_max.0 <= add_percent(usual, 50) {
        learned.mem_max.0
    } else {
        usual
    };
    round_up(Bytes(add_percent(peak, HEADROOM)))
}

fn cores(stated: &Resources, auto: &Auto, learned: &UsageSummary) -> MilliCpus {
    let Some(most) = auto.max_cpus else {
        return stated.cpus;
    };
    let tenths = add_percent(learned.cpus_p95.0, HEADROOM)
        .div_ceil(100)
        .max(1);
    MilliCpus(tenths.saturating_mul(100)).min(most)
}

#[cfg(test)]
mod tests;
