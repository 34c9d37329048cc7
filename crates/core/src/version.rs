//! The cluster version. It limits the data that coordinators may write.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Decides which commands, events and fields the leaders of a cluster may write.
///
/// Each release knows all versions up to [`ClusterVersion::NEWEST`]. The version of a cluster is
/// replicated and never decreases. It can be raised once every coordinator knows the next one. A
/// leader refuses to write anything that needs a later version, so a coordinator of an earlier
/// release never receives a command that it cannot read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterVersion(pub u32);

impl ClusterVersion {
    pub const V1: Self = Self(1);
    pub const V2: Self = Self(2);
    pub const V3: Self = Self(3);
    pub const V4: Self = Self(4);
    pub const V5: Self = Self(5);
    pub const V6: Self = Self(6);

    /// The newest version that this release knows. New clusters start with it.
    pub const NEWEST: Self = Self::V6;

    /// Returns the first release that knows this version. `None`: it is newer than this release.
    #[must_use]
    pub fn release(self) -> Option<&'static str> {
        match self.0 {
            1 => Some("0.1.0"),
            2 => Some("0.2.0"),
            3 => Some("0.3.0"),
            4 => Some("0.4.0"),
            5 => Some("0.5.0"),
            6 => Some("0.6.0"),
            _ => None,
        }
    }
}

/// The first version of each feature. Only tests and migrations of the state use numbers.
impl ClusterVersion {
    /// What every release knows.
    pub const BASE: Self = Self::V1;

    /// Deployments, schedules, triggers, signals, approvals, limits and notifications.
    pub const AUTOMATION: Self = Self::V2;
    pub const ENTRIES: Self = Self::V2;
    pub const LATE_PAYLOADS: Self = Self::V2;
    /// Loops zip their lists, and need no copy of them.
    pub const LOOP_LISTS: Self = Self::V2;
    pub const REPORTS: Self = Self::V2;
    pub const RETENTION: Self = Self::V2;
    /// Pausing, skipping, retrying single iterations, and marking a run as stuck.
    pub const RUN_CONTROL: Self = Self::V2;
    pub const RUN_METADATA: Self = Self::V2;
    pub const STORED_RESULTS: Self = Self::V2;
    pub const TOKENS: Self = Self::V2;

    pub const ALIASES: Self = Self::V3;
    pub const CRON_STEPS: Self = Self::V3;
    /// Cleanup, batches, priorities, carried values, built-in steps and outputs of child runs.
    pub const FLOW_OPTIONS: Self = Self::V3;
    pub const GPU_USAGE: Self = Self::V3;
    pub const GRAPHS: Self = Self::V3;
    pub const INTERNAL_LOGS: Self = Self::V3;
    /// Signals, news, scheduled times and child runs from before a run or trigger are told from later ones.
    pub const ORDERED_AUTOMATION: Self = Self::V3;
    pub const OWNERS: Self = Self::V3;
    pub const RESULT_EXPIRY: Self = Self::V3;
    pub const SIGN_ON: Self = Self::V3;
    pub const TRAINING: Self = Self::V3;
    pub const UPLOADS: Self = Self::V3;
    pub const WORKERS: Self = Self::V3;

    pub const CHECKPOINT_RETENTION: Self = Self::V4;
    /// Each store that the cluster uses has the file `cluster.json`.
    pub const STORE_MARKERS: Self = Self::V4;
    /// Searches without checkpoints, or over names with dots or dashes.
    pub const CURVE_SEARCH: Self = Self::V4;
    pub const DATED_ATTEMPTS: Self = Self::V4;
    pub const DYNAMIC_WORKFLOWS: Self = Self::V4;
    pub const FORCED_CANCEL: Self = Self::V4;
    pub const FROM_RUN: Self = Self::V4;
    pub const HEARTBEATS: Self = Self::V4;
    pub const IMAGES: Self = Self::V4;
    pub const LACK_OF_AGENTS: Self = Self::V4;
    pub const LINEAGE: Self = Self::V4;
    pub const OPTIONAL_PARAMS: Self = Self::V4;
    pub const RESHAPING: Self = Self::V4;
    pub const RESIDENCY: Self = Self::V4;
    pub const WORKER_WINDOWS: Self = Self::V4;
    pub const WORKFLOW_BACKUPS: Self = Self::V4;

    /// A dynamic function has timers, cancels calls, and sends requests in groups. Attempts can add warnings to their run.
    pub const AWAITING: Self = Self::V5;
    pub const DECLARED_TYPES: Self = Self::V5;
    /// A bundle can be an index of chunks in the store.
    pub const CHUNKED_CODE: Self = Self::V5;
    pub const FAILURE_CAUSES: Self = Self::V5;
    /// A change of a secret or a deployment waits for the connected replicas, so a run can read the local one.
    pub const LOCAL_READS: Self = Self::V5;
    /// Attempts record what they read, and a user can overrule the judge of earlier work.
    pub const OBSERVED_READS: Self = Self::V5;
    /// A script keeps its files also without a success.
    pub const LEFT_FILES: Self = Self::V5;
    /// Bundles and cached results are in the group of their run.
    pub const REGIONAL_DATA: Self = Self::V5;
    /// The topology names the pools and the stores.
    pub const SHAPED_POOLS: Self = Self::V5;
    /// Attempts measure the start of their process.
    pub const START_TIMES: Self = Self::V5;
    /// A member of a shard names its data folder.
    pub const REPAIR: Self = Self::V5;
    /// Requests to a broker that only update the size of a backlog.
    pub const RECOUNTS: Self = Self::V5;
    /// A coordinator that knows this version answers requests to verify its data.
    pub const VERIFICATION: Self = Self::V5;

    /// A record of reads has keyed digests of the names that may be secrets.
    pub const HIDDEN_NAMES: Self = Self::V6;
    /// Agents record outside files and packages, and compare them in a task. A retry can be told to keep results.
    pub const OUTSIDE_READS: Self = Self::V6;
    /// A dynamic function can read the journals of the runs that its run continues.
    pub const EARLIER_JOURNALS: Self = Self::V6;
    /// A refused start of a schedule, a trigger or a backfill is a failed run.
    pub const REFUSED_RUNS: Self = Self::V6;
    /// An attempt can start with the files of an earlier one.
    pub const GIVEN_FILES: Self = Self::V6;
    /// A command places its values, a run knows the flags of its command, and can get the variables of another one.
    pub const COMMANDS: Self = Self::V6;
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_known_version_has_a_release() {
        for version in 1..=ClusterVersion::NEWEST.0 {
            assert!(ClusterVersion(version).release().is_some(), "{version}");
        }
    }
}
