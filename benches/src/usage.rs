//! Folders for data, and the use of disk and memory.

use std::fmt::Display;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::Context;

/// Creates a temporary folder in `data`. `None`: in the system's folder for temporary files.
pub(crate) fn temporary(data: Option<&Path>) -> std::io::Result<tempfile::TempDir> {
    data.map_or_else(tempfile::tempdir, tempfile::tempdir_in)
}

/// Returns the disk space that a folder uses.
pub(crate) fn bytes_below(folder: &Path) -> anyhow::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(folder).context("the data folder exists")? {
        // The database deletes files in the meantime.
        let Ok(entry) = entry else { continue };
        let Ok(meta) = entry.metadata() else { continue };
        bytes += if meta.is_dir() {
            bytes_below(&entry.path()).unwrap_or_default()
        } else {
            meta.blocks() * 512
        };
    }
    Ok(bytes)
}

/// Returns the memory of a process. `field` is a name from proc_pid_status(5).
pub(crate) fn memory_mb(pid: impl Display, field: &str) -> Option<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find(|line| line.starts_with(field))?;
    let kib: f64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kib * 1_024.0 / 1e6)
}
