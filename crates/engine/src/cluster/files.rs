//! Small JSON files in the data folder, with what a node must know before it opens its shards.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

const READ: &str = "read";

#[derive(Debug, thiserror::Error)]
#[error("cannot {action} {}: {source}", .path.display())]
pub struct FileError {
    action: &'static str,
    path: PathBuf,
    source: io::Error,
}

impl FileError {
    /// Returns the problem if the file has invalid content, or the disk has lost it.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        if self.action == READ && meson_consensus::is_lost_data(&self.source) {
            return Some(self.to_string());
        }
        let cause = self.source.get_ref()?.downcast_ref::<serde_json::Error>()?;
        Some(format!("{} is damaged: {cause}", self.path.display()))
    }
}

/// Reads a file. `None`: it does not exist.
///
/// # Errors
/// It cannot be read, or is damaged.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, FileError> {
    let read = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read.and_then(|text| Ok(serde_json::from_slice(&text)?)),
    };
    read.map(Some).map_err(|source| FileError {
        action: READ,
        path: path.to_owned(),
        source,
    })
}

/// Replaces a file. After a crash, it has the old or the new content.
///
/// # Errors
/// It cannot be written.
pub fn write(path: &Path, value: &impl Serialize) -> Result<(), FileError> {
    let write = || {
        let new = path.with_extension("new");
        let mut file = File::create(&new)?;
        file.write_all(&serde_json::to_vec_pretty(value)?)?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        File::open(path.parent().unwrap_or(path))?.sync_all()
    };
    write().map_err(|source| FileError {
        action: "write",
        path: path.to_owned(),
        source,
    })
}
