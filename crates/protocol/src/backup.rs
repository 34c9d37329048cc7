//! The folder that `mesonctl backup` writes and `mesond restore` reads.
//!
//! ```text
//! backup.json           describes the backup; written last
//! shard-0.runs …        the runs of each shard, and all other state that is not in the next file
//! shard-0.shared …      the bundles and artifact entries of each shard
//! ```

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The parts of a shard's state, in the order of reading. Runs come first, because they refer to
/// the other part.
pub const PARTS: [&str; 2] = ["runs", "shared"];

/// The name of the file with the [`Manifest`].
pub const MANIFEST: &str = "backup.json";

/// The format that this release writes, and the newest one that it reads.
pub const FORMAT: u32 = 1;

/// The description of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The [`FORMAT`] of the backup.
    pub format: u32,
    /// RFC 3339. When the backup started.
    pub taken_at: String,
    /// Number of shards of the cluster.
    pub shards: u16,
    /// The numbers of the coordinators at that time. The restored cluster must not use them again.
    pub nodes: Vec<u64>,
    /// The cluster version of the data. `None`: unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
}

/// Returns the path of a part of a shard.
#[must_use]
pub fn file(folder: &Path, shard: u16, part: &str) -> PathBuf {
    folder.join(format!("shard-{shard}.{part}"))
}
