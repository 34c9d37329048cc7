//! Turns off the histograms of openraft, by taking the place of the library `base2histogram`.
//!
//! openraft always records histograms, but only its feature `runtime-stats` can read them. Meson does not use that
//! feature. The library fills 26 MB of tables for the first histogram, which each coordinator would keep.
//!
//! With `runtime-stats`, openraft does not compile against this crate, so nobody can read its zeros.
//! Delete the crate when openraft makes the library optional, or when the library fills only the table in use.

use std::fmt;
use std::marker::PhantomData;

/// Discards its values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    pub fn new() -> Self {
        Self(PhantomData)
    }

    pub fn record(&mut self, _value: u64) {}

    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The summary of a histogram without samples.
#[derive(Debug, Clone, Copy, Default)]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

/// A chart that cannot be drawn.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    pub fn new() -> Self {
        Self
    }

    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
