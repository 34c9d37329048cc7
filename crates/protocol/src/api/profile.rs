//! The measured usage of steps.

use meson_core::owner::Owner;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// `GET /v1/workflows/{name}/profile`: the requests and the usage of recent attempts of each step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct WorkflowProfile {
    pub workflow: String,
    /// The owner of the runs.
    #[serde(default)]
    pub owner: Owner,
    /// Steps with at least one measured attempt, by name.
    pub steps: Vec<StepProfile>,
    /// Shards that did not answer, so their attempts are not counted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<super::MissingShard>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StepProfile {
    pub step: String,
    /// Number of recent successful attempts. The distributions below describe these.
    pub attempts: u64,
    /// Number of recent attempts that ran out of memory.
    pub out_of_memory: u64,
    /// RFC 3339. When the newest attempt ended.
    pub last_at: String,
    /// The request of the newest attempt.
    pub requested: Amounts,
    /// Peak memory.
    pub memory_bytes: Quantiles,
    /// Average number of busy cores, in thousandths.
    pub cpu_millis: Quantiles,
    pub duration_ms: Quantiles,
    /// The share of the time in which the GPUs worked, in percent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpu_busy_percent: Option<Quantiles>,
    /// Peak memory of the fullest GPU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpu_memory_bytes: Option<Quantiles>,
    /// The resources that the step should state. `None`: there are too few attempts.
    pub suggested: Option<Amounts>,
    /// The reason for the suggestion, or for its absence.
    pub why: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Amounts {
    /// Number of cores.
    pub cpus: f64,
    pub mem_bytes: u64,
}

/// A distribution. Percentiles are accurate to three percent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Quantiles {
    pub p50: u64,
    pub p95: u64,
    pub max: u64,
}
