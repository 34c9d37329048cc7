//! `[snapshots]`: when the logs of shards are shortened.

use meson_consensus::SnapshotPolicy;
use serde::Deserialize;

use super::problem::{Problem, check_range};

/// When the Raft log of a shard is shortened. A coordinator that was down for longer than the log reaches back
/// receives a snapshot of the shard's state.
#[derive(Debug, Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Snapshots {
    /// Shorten the log after this number of log entries.
    every_entries: u64,
    /// Shorten the log after this amount of log, in MiB, if that comes first.
    every_mb: u64,
    /// Number of log entries to keep, for coordinators that are a little behind.
    keep_entries: u64,
}

impl Default for Snapshots {
    fn default() -> Self {
        let policy = SnapshotPolicy::default();
        Self {
            every_entries: policy.every_entries,
            every_mb: policy.every_log_bytes >> 20,
            keep_entries: policy.keep_entries,
        }
    }
}

impl Snapshots {
    /// Returns the key and the problem of an invalid value.
    pub(super) fn check(self) -> Result<(), Problem> {
        check_range("snapshots.every_entries", self.every_entries, 1..=1 << 32)?;
        check_range("snapshots.every_mb", self.every_mb, 1..=1 << 32)
    }

    pub(crate) fn policy(self) -> SnapshotPolicy {
        SnapshotPolicy {
            every_entries: self.every_entries,
            every_log_bytes: self.every_mb << 20,
            keep_entries: self.keep_entries,
        }
    }
}
