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
    pub const V7: Self = Self(7);

    /// Definitions in [format 2](crate::definition::FORMAT).
    pub const TYPED_STEPS: Self = Self::V7;
    /// The [context](crate::run::Context) of a run, repeats of a day, and the records of versions.
    pub const DAYS: Self = Self::V7;

    /// Objects in the store with the logs of many attempts.
    pub const LOG_PACKS: Self = Self::V7;

    /// The lowest version at which this release works. A leader raises its shard to it before any other change.
    ///
    /// The previous release knows it, so a coordinator can go back. No code asks for a feature up to this version.
    pub const FLOOR: Self = Self::V6;

    /// The newest version that this release knows. New clusters start with it.
    pub const NEWEST: Self = Self::V7;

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
            7 => Some("0.7.0"),
            _ => None,
        }
    }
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
    fn floor_is_the_version_of_the_previous_release() {
        assert_eq!(ClusterVersion::FLOOR.0, ClusterVersion::NEWEST.0 - 1);
    }

    #[test]
    fn every_known_version_has_a_release() {
        for version in 1..=ClusterVersion::NEWEST.0 {
            assert!(ClusterVersion(version).release().is_some(), "{version}");
        }
    }
}
