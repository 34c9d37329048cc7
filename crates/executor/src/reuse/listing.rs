//! Remembers the content of a folder, to undo what an attempt has done to it.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_artifacts::remove_folder;

/// The mode, and for files also the inode, the size and the time.
type Version = (u32, u64, u64, i64, i64);

#[derive(Debug, Default)]
pub(super) struct Listing(BTreeMap<PathBuf, Version>);

impl Listing {
    /// Lists everything below a folder that the executor has just filled.
    pub(super) fn of(folder: &Path) -> io::Result<Self> {
        let mut listing = Self::default();
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let mut meta = fs::symlink_metadata(&path)?;
            if meta.is_dir() {
                listing.0.append(&mut Self::of(&path)?.0);
            } else if meta.is_file() && meta.mtime() > 1 {
                // The clock of files is coarse. A change in the next millisecond must lead to another time.
                let file = File::open(&path)?;
                file.set_modified(meta.modified()? - Duration::from_secs(1))?;
                meta = file.metadata()?;
            }
            listing.0.insert(path, version(&meta));
        }
        Ok(listing)
    }

    /// Deletes what is new in the folder. Returns whether the rest is complete and unchanged.
    pub(super) fn restore(&self, folder: &Path) -> bool {
        self.count_unchanged(folder)
            .is_ok_and(|count| count == self.0.len())
    }

    fn count_unchanged(&self, folder: &Path) -> io::Result<usize> {
        let mut count = 0;
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let (path, meta) = (entry.path(), entry.metadata()?);
            if self.0.get(&path) != Some(&version(&meta)) {
                remove(&path)?;
            } else if meta.is_dir() {
                count += 1 + self.count_unchanged(&path)?;
            } else {
                count += 1;
            }
        }
        Ok(count)
    }
}

fn version(meta: &Metadata) -> Version {
    let (time, nanos) = (meta.mtime(), meta.mtime_nsec());
    match meta.is_dir() {
        true => (meta.mode(), 0, 0, 0, 0),
        false => (meta.mode(), meta.ino(), meta.len(), time, nanos),
    }
}

/// Deletes a file, a link or a folder.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|_| remove_folder(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_files_are_deleted_and_changes_are_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        fs::create_dir(path("lib")).unwrap();
        fs::write(path("lib/a"), "a").unwrap();
        let listing = Listing::of(folder.path()).unwrap();
        fs::create_dir_all(path("lib/new/deep")).unwrap();
        assert!(listing.restore(folder.path()));
        assert!(!path("lib/new").exists());
        fs::write(path("lib/a"), "b").unwrap();
        assert!(!listing.restore(folder.path()));
    }
}
