//! The folder that `mesonctl backup` and the cluster write, and `mesond restore` reads.
//!
//! ```text
//! backup.json           describes the backup; written last
//! shard-0.workflows …   the registered workflows of each shard, with their schedules and triggers; from format 2 on
//! shard-0.runs …        the runs of each shard, and all state that is not in another file
//! shard-0.shared …      the bundles and artifact entries of each shard
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use meson_core::version::ClusterVersion;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// A part of a shard's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// Registered workflows, and how far their schedules and triggers have come.
    Workflows,
    /// Everything that is neither in [`Workflows`](Self::Workflows) nor in [`Shared`](Self::Shared).
    Runs,
    /// Both of these parts in one, for format 1.
    RunsAndWorkflows,
    /// Bundles and artifacts.
    Shared,
}

impl Part {
    pub const ALL: [Self; 4] = [
        Self::Workflows,
        Self::Runs,
        Self::RunsAndWorkflows,
        Self::Shared,
    ];

    /// Returns the parts of a backup, in the order of copying.
    ///
    /// Shards change while they are copied, so each part is copied from all shards before the next one. A schedule refers to
    /// the runs that it has started, and a run to its bundle and artifacts. In this order, the backup has all of those.
    #[must_use]
    pub fn of_format(format: u32) -> &'static [Self] {
        match format {
            ..=1 => &[Self::RunsAndWorkflows, Self::Shared],
            _ => &[Self::Workflows, Self::Runs, Self::Shared],
        }
    }

    /// Returns its name in the HTTP API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Workflows => "workflows",
            Self::Runs => "runs-only",
            Self::RunsAndWorkflows => "runs",
            Self::Shared => "shared",
        }
    }
}

/// The name of the file with the [`Manifest`].
pub const MANIFEST: &str = "backup.json";

/// The newest format that this release reads.
pub const FORMAT: u32 = 2;

/// Returns the format for a cluster version. Each release that can run this version can write and restore it.
#[must_use]
pub fn format_of(version: Option<u32>) -> u32 {
    if version >= Some(ClusterVersion::V4.0) {
        FORMAT
    } else {
        1
    }
}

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
    /// Shards whose data must stay in some regions. Only a backup in the stores names them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub confined: Vec<u16>,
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
                "had no reachable replica or no store, so the backup lacks all their runs",
            ),
        ];
        let gaps = gaps.iter().filter(|(shards, _)| !shards.is_empty());
        gaps.map(|(shards, gap)| format!("shards {shards:?} {gap}"))
            .collect()
    }
}

/// Stands for the newest backup in the stores.
pub const NEWEST: &str = "newest";

/// Returns the name of a backup in the stores. Later backups have greater names.
#[must_use]
pub fn stored_name(taken_at: &str) -> String {
    taken_at.replace(':', "")
}

/// Returns the path of a part of a shard.
#[must_use]
pub fn file(folder: &Path, shard: u16, part: Part) -> PathBuf {
    folder.join(file_name(shard, part))
}

#[must_use]
pub fn file_name(shard: u16, part: Part) -> String {
    let ending = if part == Part::Runs {
        "runs"
    } else {
        part.name()
    };
    format!("shard-{shard}.{ending}")
}

/// Returns the SHA-256 of each file of these shards, by the name of the file. They show that the files belong together.
///
/// # Errors
/// A file cannot be read.
pub fn digests(
    folder: &Path,
    format: u32,
    shards: impl Iterator<Item = u16>,
) -> io::Result<BTreeMap<String, String>> {
    let parts = Part::of_format(format);
    let names =
        shards.flat_map(|shard| parts.iter().map(move |it| file(Path::new(""), shard, *it)));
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
