//! Folders for data, and the use of disk and memory.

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

/// Returns the resident memory of a process in bytes.
pub(crate) fn resident_memory(pid: i32) -> Option<u64> {
    meson_procfs::memory(pid).map(|it| it.own + it.files)
}

pub(crate) fn memory_mb(pid: i32, read: fn(i32) -> Option<u64>) -> Option<f64> {
    Some(read(pid)? as f64 / 1e6)
}
