//! What the state machine needs only for data from below [`ClusterVersion::FLOOR`]. It reads and migrates.
//!
//! A log keeps the commands of earlier releases, and each must have the effect that it had there.
//!
//! * [`positional`]: translates the data from before release 0.1. [`profiles`]: gives profiles their owners.
//! * `jobs::migration` has the migrations that need a leader, because they take many commands or read other shards.

pub(super) mod positional;
mod profiles;

use meson_consensus::Transaction;
use meson_core::version::ClusterVersion;

use super::{Fault, version};

/// Converts the state while its cluster version rises to `to`.
pub(super) fn convert(tx: &mut Transaction<'_>, to: ClusterVersion) -> Result<(), Fault> {
    if to >= ClusterVersion::V3 {
        profiles::assign_owners(tx)?;
    }
    Ok(())
}

/// Returns whether profiles and news name their owner. False while a replica replays commands from before that.
pub(super) fn has_owners(tx: &Transaction<'_>) -> bool {
    version::has(tx, ClusterVersion::V3)
}
