//! The measured usage of one attempt.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::resources::MilliCpus;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, ToSchema)]
pub struct Usage {
    /// Peak resident memory of all processes together, in bytes.
    pub peak_rss_bytes: u64,
    /// Processor time in milliseconds.
    pub cpu_ms: u64,
    /// Time from the start of the process to its end, in milliseconds.
    pub wall_ms: u64,
    /// The part of that time outside of a Python function. Only some iterations without `warm` measure it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_ms: Option<u64>,
    /// Absent if the attempt had no GPUs, or ended before their first measurement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpu: Option<GpuUsage>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize, ToSchema)]
pub struct GpuUsage {
    /// The share of the time in which a GPU worked, in percent. It is the mean of all GPUs and measurements.
    pub busy_percent: u64,
    /// Peak memory of the fullest GPU, in bytes.
    pub peak_bytes: u64,
}

impl Usage {
    /// One of this many iterations has [`Self::start_ms`]. See `_report_time` in `sdk/python/src/meson/_agent/call.py`.
    pub(super) const START_MEASURED_EVERY: u64 = 5;

    /// Returns whether anything was measured.
    #[must_use]
    pub fn is_measured(&self) -> bool {
        *self != Self::default()
    }

    /// Returns the maximum of each value.
    #[must_use]
    pub fn most(self, other: Self) -> Self {
        Self {
            peak_rss_bytes: self.peak_rss_bytes.max(other.peak_rss_bytes),
            cpu_ms: self.cpu_ms.max(other.cpu_ms),
            wall_ms: self.wall_ms.max(other.wall_ms),
            start_ms: self.start_ms.max(other.start_ms),
            gpu: self
                .gpu
                .into_iter()
                .chain(other.gpu)
                .reduce(|a, b| GpuUsage {
                    busy_percent: a.busy_percent.max(b.busy_percent),
                    peak_bytes: a.peak_bytes.max(b.peak_bytes),
                }),
        }
    }

    /// Returns the average number of busy cores. It is zero if the attempt took no time.
    #[must_use]
    pub fn average_cpus(&self) -> MilliCpus {
        let millis = u128::from(self.cpu_ms) * 1000 / u128::from(self.wall_ms.max(1));
        MilliCpus(u64::try_from(millis).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn average_cores_are_processor_time_by_time() {
        let used = |cpu_ms, wall_ms| Usage {
            peak_rss_bytes: 1,
            cpu_ms,
            wall_ms,
            start_ms: None,
            gpu: None,
        };
        assert_eq!(used(3_000, 2_000).average_cpus(), MilliCpus(1_500));
        assert_eq!(used(0, 0).average_cpus(), MilliCpus(0));
        assert!(used(0, 0).is_measured() && !Usage::default().is_measured());
    }
}
