//! For tests of power loss: writes into a file how much of the journal is on disk. The file
//! survives a kill of this process. See [`crate::Options::track_synced`].

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use super::journal;

/// The number of the newest journal file, and its length in bytes.
pub(super) type Position = (u64, u64);

pub(super) struct SyncTracker {
    database: PathBuf,
    file: File,
}

impl SyncTracker {
    /// Must be called after the database was opened, because that syncs the journal.
    pub(super) fn open(database: &Path, file: &Path) -> io::Result<Self> {
        let tracker = Self {
            database: database.to_owned(),
            file: File::create(file)?,
        };
        // With its reserve, the length of a new journal would not show how much was written.
        if let Some((newest, _)) = tracker.position() {
            journal::remove_reserve(&database.join(format!("{newest}.jnl")))?;
        }
        if let Some(position) = tracker.position() {
            tracker.record(position);
        }
        Ok(tracker)
    }

    /// Returns the current end of the journal.
    pub(super) fn position(&self) -> Option<Position> {
        let (newest, path) = journal::files(&self.database).ok()?.pop()?;
        Some((newest, fs::metadata(path).ok()?.len()))
    }

    /// Records that the journal is on disk up to a position.
    pub(super) fn record(&self, (number, bytes): Position) {
        let note = [number.to_be_bytes(), bytes.to_be_bytes()].concat();
        if let Err(error) = self.file.write_all_at(&note, 0) {
            tracing::warn!(%error, "cannot record the synced position");
        }
    }
}
