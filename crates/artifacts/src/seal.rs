//! Makes an entry of the cache read-only, and notices later changes without reading its content.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::archive::{self, Links, set_mode};
use crate::digest::Digest;
use crate::error::Error;
use crate::hashing::Hasher;
use crate::temporary::TemporaryPath;

/// Changes with each start of the machine: <https://man7.org/linux/man-pages/man4/random.4.html>.
static BOOT: LazyLock<String> =
    LazyLock::new(|| fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default());

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Seal {
    /// Entries are not flushed to disk, so a power failure can damage them without a trace.
    boot: String,
    /// The digest of names, sizes and times.
    stamp: Digest,
    /// The permissions for a copy, in the order of [`entries`].
    modes: Vec<u32>,
}

/// Returns a file, or a folder and everything in it.
fn entries(root: &Path) -> Result<Vec<(PathBuf, fs::Metadata)>, Error> {
    let read = |path: PathBuf| {
        let meta = fs::symlink_metadata(&path).map_err(Error::io("read", &path))?;
        Ok((path, meta))
    };
    let first = read(root.to_owned())?;
    let below = if first.1.is_dir() {
        archive::walk(root, Links::Keep)?
    } else {
        Vec::new()
    };
    let below = below.into_iter().map(|path| read(root.join(path)));
    std::iter::once(Ok(first)).chain(below).collect()
}

fn stamp(root: &Path, entries: &[(PathBuf, fs::Metadata)]) -> Digest {
    let mut hasher = Hasher::default();
    for (path, meta) in entries {
        hasher.update(
            path.strip_prefix(root)
                .unwrap_or(path)
                .as_os_str()
                .as_bytes(),
        );
        let _ = writeln!(
            hasher,
            "\0{} {} {} {}",
            meta.ino(),
            meta.len(),
            meta.mtime(),
            meta.mtime_nsec()
        );
    }
    hasher.finish().0
}

/// Returns whether a downloaded file can be run. The store keeps no permissions for single files, so the content decides.
#[must_use]
pub fn is_program(path: &Path) -> bool {
    let mut start = [0; 4];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && (start.starts_with(b"#!") || start == *b"\x7fELF")
}

/// Makes a downloaded file read-only.
pub(crate) fn protect_file(path: &Path) -> Result<(), Error> {
    set_mode(path, if is_program(path) { 0o555 } else { 0o444 })
}

impl Seal {
    /// Makes the content read-only.
    pub(crate) fn apply(content: &Path) -> Result<Self, Error> {
        if !content.is_dir() {
            protect_file(content)?;
        }
        let entries = entries(content)?;
        for (path, meta) in entries.iter().filter(|(_, meta)| !meta.is_symlink()) {
            set_mode(path, meta.mode() & 0o555 | 0o400)?;
        }
        Ok(Self {
            boot: BOOT.clone(),
            stamp: stamp(content, &entries),
            modes: entries
                .iter()
                .map(|(_, meta)| meta.mode() & 0o777)
                .collect(),
        })
    }

    pub(crate) fn is_of_this_boot(&self) -> bool {
        self.boot == *BOOT
    }

    /// Returns whether no file was written, added or removed.
    pub(crate) fn is_intact(&self, content: &Path) -> bool {
        entries(content).is_ok_and(|entries| stamp(content, &entries) == self.stamp)
    }

    /// Copies the content with its original permissions. File systems like XFS and Btrfs share the blocks.
    /// With `only`, leaves out the other entries at the top of a folder.
    pub(crate) fn copy(
        &self,
        content: &Path,
        target: &Path,
        only: Option<&[PathBuf]>,
    ) -> Result<(), Error> {
        let copy = TemporaryPath::beside(target)?;
        let is_wanted = |path: &Path| {
            let below = path.strip_prefix(content).unwrap_or(path);
            let top = below.iter().next();
            only.zip(top)
                .is_none_or(|(only, top)| only.iter().any(|it| it == top))
        };
        let entries = entries(content)?.into_iter().zip(&self.modes);
        let entries: Vec<_> = entries.filter(|((path, _), _)| is_wanted(path)).collect();
        let place = |path: &Path| match path.strip_prefix(content) {
            Ok(below) if path != content => copy.path().join(below),
            _ => copy.path().to_owned(),
        };
        for ((path, meta), _) in &entries {
            let copied = match (meta.is_dir(), meta.is_symlink()) {
                (true, _) => fs::create_dir(place(path)),
                (_, true) => fs::read_link(path).and_then(|link| symlink(link, place(path))),
                _ => fs::copy(path, place(path)).map(drop),
            };
            copied.map_err(Error::io("write", target))?;
        }
        for ((path, meta), mode) in entries.iter().rev() {
            if !meta.is_symlink() {
                set_mode(&place(path), **mode)?;
            }
        }
        copy.rename_to(target)
    }
}
