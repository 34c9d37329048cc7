//! The folder that `mesonctl backup` writes and `mesond restore` reads.
//!
//! ```text
//! backup.json           describes the backup; written last
//! shard-0.runs …        the runs of each shard, and all other state that is not in the next file
//! shard-0.shared …      the bundles and artifact entries of each shard
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The parts of a shard's state, in the order of reading. Runs come first, because they refer to
/// the other part.
pub const PARTS: [&str; 2] = ["runs", "shared"];

/// The name of the file with the [`Manifest`].
pub const MANIFEST: &str = "backup.json";

/// The format that this release writes, and the newest one that it reads.
pub const FORMAT: u32 = 1;

/// The cause in the error for a shard that a partial backup leaves out.
pub const NO_REPLICA: &str = "no reachable node has a replica";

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
    /// Shards of a partial backup that had no leader. They were copied from a replica, which may lack the last commits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unconfirmed: Vec<u16>,
    /// Shards of a partial backup that had no reachable replica. They have no files, and are restored empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<u16>,
    /// The [`digests`] of the files. Empty: the backup is from release 0.3 or earlier.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub digests: BTreeMap<String, String>,
}

impl Manifest {
    /// Returns warnings about what a partial backup lacks.
    #[must_use]
    pub fn gaps(&self) -> Vec<String> {
        let gaps = [
            (
                &self.unconfirmed,
                "had no leader, so the backup may lack their last commits",
            ),
            (
                &self.missing,
                "had no reachable replica, so the backup lacks all their runs",
            ),
        ];
        let gaps = gaps.iter().filter(|(shards, _)| !shards.is_empty());
        gaps.map(|(shards, gap)| format!("shards {shards:?} {gap}"))
            .collect()
    }
}

/// Returns the path of a part of a shard.
#[must_use]
pub fn file(folder: &Path, shard: u16, part: &str) -> PathBuf {
    folder.join(format!("shard-{shard}.{part}"))
}

/// Returns the SHA-256 of each file of these shards, by the name of the file. They show that the files belong together.
///
/// # Errors
/// A file cannot be read.
pub fn digests(
    folder: &Path,
    shards: impl Iterator<Item = u16>,
) -> io::Result<BTreeMap<String, String>> {
    let names = shards.flat_map(|shard| PARTS.map(|part| file(Path::new(""), shard, part)));
    let digest = |name: PathBuf| {
        let mut reader = BufReader::with_capacity(1 << 20, File::open(folder.join(&name))?);
        let mut hasher = Sha256::new();
        while let chunk @ [_, ..] = reader.fill_buf()? {
            hasher.update(chunk);
            let read = chunk.len();
            reader.consume(read);
        }
        Ok((name.display().to_string(), hex::encode(hasher.finalize())))
    };
    names.map(digest).collect()
}
