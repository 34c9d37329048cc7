//! `[runs]`: limits for runs.

use meson_engine::EngineLimits;
use serde::{Deserialize, Serialize};

/// Limits for runs. [Nodes compare it](../operations/nodes.md#change-a-setting).
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Runs {
    /// Maximum number of attempts of one run that are queued or running at the same time. Further iterations
    /// of a loop start when others end, so that one run cannot fill the queue of a pool or the memory of a
    /// coordinator.
    pub(crate) attempts: usize,
    /// Number of active runs and attempts on one coordinator from which it refuses new runs with status 429. An owner
    /// with less than an equal share of this number is not refused.
    pub(crate) max_load: usize,
}

impl Default for Runs {
    fn default() -> Self {
        Self {
            attempts: 10_000,
            max_load: EngineLimits::default().max_load,
        }
    }
}

impl Runs {
    /// Returns the key and the problem of an invalid value.
    pub(super) fn check(self) -> Result<(), (&'static str, String)> {
        if self.max_load == 0 {
            let problem = "0 leaves no room for a run; use at least 1";
            return Err(("runs.max_load", problem.to_owned()));
        }
        if self.attempts > 0 {
            return Ok(());
        }
        Err((
            "runs.attempts",
            "0 would never start a step; use at least 1".to_owned(),
        ))
    }
}
