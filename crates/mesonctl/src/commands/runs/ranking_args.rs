//! The flags of `mesonctl runs` for logged metrics.

use clap::Args;

#[derive(Args)]
pub(crate) struct Ranking {
    /// Show the last value of each logged metric, and the parameters that differ.
    #[arg(long)]
    pub(crate) metrics: bool,
    /// Rank the runs by the lowest value of this logged metric, like `val/loss`.
    #[arg(long, value_name = "METRIC", group = "rank")]
    pub(crate) lowest: Option<String>,
    /// Rank the runs by the highest value of this logged metric.
    #[arg(long, value_name = "METRIC", group = "rank")]
    pub(crate) highest: Option<String>,
    /// Rank by the last value of the metric, instead of its best one.
    #[arg(long, requires = "rank")]
    pub(crate) last: bool,
}
