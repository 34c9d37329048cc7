//! Remembers the content of a folder, to undo what an attempt has done to it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use meson_artifacts::remove_folder;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::sys::stat::{SFlag, fstatat};

/// Differs after each change of a file, or of the names in a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) is_folder: bool,
    pub(super) modified: SystemTime,
    /// The mode, the user and the group.
    access: [u32; 3],
    /// The inode, the size, and the time of the last change, which a step cannot set.
    content: (u64, i64, i64, i64),
}

impl Version {
    pub(super) fn at(path: &Path) -> io::Result<Self> {
        Self::below(AT_FDCWD, path)
    }

    /// The kernel then need not follow the long path of a task folder.
    pub(super) fn below(folder: impl AsFd, path: &Path) -> io::Result<Self> {
        let stat = fstatat(folder, path, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        let seconds = Duration::from_secs(stat.st_mtime.unsigned_abs());
        let second = if stat.st_mtime < 0 {
            UNIX_EPOCH - seconds
        } else {
            UNIX_EPOCH + seconds
        };
        Ok(Self {
            is_folder: stat.st_mode & SFlag::S_IFMT.bits() == SFlag::S_IFDIR.bits(),
            modified: second + Duration::from_nanos(stat.st_mtime_nsec.unsigned_abs()),
            access: [stat.st_mode, stat.st_uid, stat.st_gid],
            content: (stat.st_ino, stat.st_size, stat.st_ctime, stat.st_ctime_nsec),
        })
    }

    /// Returns whether both are folders with the same permissions.
    pub(super) fn is_same_folder(&self, other: &Self) -> bool {
        self.is_folder && self.access == other.access
    }

    /// The clock of files is coarse. A change in the next millisecond must lead to another time.
    pub(super) fn backdated(path: &Path) -> io::Result<Self> {
        let meta = fs::symlink_metadata(path)?;
        // The files of an input keep their order. A folder comes again and again, and must not get ever older.
        if meta.is_file() && meta.mtime() > 1 || meta.is_dir() && meta.mtime() >= meta.ctime() {
            File::open(path)?.set_modified(meta.modified()? - Duration::from_secs(1))?;
        }
        Self::at(path)
    }
}

/// By the path from the listed folder.
#[derive(Debug, Clone, Default)]
pub(super) struct Listing(pub(super) BTreeMap<PathBuf, Version>);

impl Listing {
    /// Lists everything below a folder that the executor has just filled.
    pub(super) fn of(root: &Path) -> io::Result<Self> {
        let (mut listing, mut folders) = (Self::default(), vec![PathBuf::new()]);
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(root.join(&folder))? {
                let entry = entry?;
                let name = folder.join(entry.file_name());
                let version = if entry.file_type()?.is_dir() {
                    folders.push(name.clone());
                    Version::at(&entry.path())
                } else {
                    Version::backdated(&entry.path())
                };
                listing.0.insert(name, version?);
            }
        }
        Ok(listing)
    }

    /// Deletes what is new in the folder. Returns whether the rest is complete and unchanged.
    pub(super) fn restore(&self, folder: &Path) -> bool {
        self.count_unchanged(folder, Path::new(""))
            .is_ok_and(|count| count == self.0.len())
    }

    /// Does the same, deletes empty folders too, and forgets all that is gone.
    pub(super) fn prune(&mut self, folder: &Path) -> io::Result<bool> {
        let is_complete = self.count_unchanged(folder, Path::new(""))? == self.0.len();
        if !is_complete {
            self.0
                .retain(|name, _| Version::at(&folder.join(name)).is_ok());
        }
        // The content of a folder follows it in the listing.
        let (mut empty, mut next) = (Vec::new(), Path::new(""));
        for (name, version) in self.0.iter().rev() {
            match version.is_folder && !next.starts_with(name) {
                true => empty.push(name.clone()),
                false => next = name.as_path(),
            }
        }
        for name in empty {
            fs::remove_dir(folder.join(&name))?;
            self.0.remove(&name);
        }
        Ok(is_complete)
    }

    fn count_unchanged(&self, folder: &Path, at: &Path) -> io::Result<usize> {
        let mut count = 0;
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let (path, name) = (entry.path(), at.join(entry.file_name()));
            match (self.0.get(&name), Version::at(&path)?) {
                (Some(known), found) if found.is_same_folder(known) => {
                    count += 1 + self.count_unchanged(&path, &name)?;
                }
                (Some(known), found) if found == *known => count += 1,
                _ => remove(&path)?,
            }
        }
        Ok(count)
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
