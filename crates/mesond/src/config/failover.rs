//! `[failover]`: when steps move to another region.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::problem::{Problem, check_range};

/// A pool moves to another coordinator after a leader election, which takes up to a second.
const MIN_MS: u64 = 1_000;
/// A week.
const MAX_MS: u64 = 7 * 24 * 3_600_000;

/// When steps that name several regions move to the next region. [Nodes compare it](../operations/nodes.md#change-a-setting).
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Failover {
    /// Milliseconds for which a pool must be unreachable before steps move to the next of their regions. A
    /// pool is unreachable if no coordinator with a connection to its resource manager can be reached. Choose
    /// a longer time than leader elections and restarts take.
    after_ms: u64,
}

impl Default for Failover {
    fn default() -> Self {
        Self { after_ms: 30_000 }
    }
}

impl Failover {
    /// Returns the key and the problem of an invalid value.
    pub(super) fn check(self) -> Result<(), Problem> {
        check_range("failover.after_ms", self.after_ms, MIN_MS..=MAX_MS)
    }

    pub(crate) fn after(self) -> Duration {
        Duration::from_millis(self.after_ms)
    }
}
