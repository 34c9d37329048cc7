//! Folders that a running step can change.
//!
//! A container can replace a folder by a link to another one of the agent. So a folder is opened once without following
//! links, and its entries through this descriptor.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use meson_protocol::files::open_file;
use nix::fcntl::OFlag;

use super::layout::Layout;

/// The deepest folder that is copied.
const MAX_DEPTH: usize = 64;

#[derive(Debug)]
pub(crate) struct Folder(File);

impl AsFd for Folder {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl Folder {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let flags = (OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW).bits();
        File::options()
            .read(true)
            .custom_flags(flags)
            .open(path)
            .map(Self)
    }

    /// Returns the path of an entry. It is valid while the folder is open.
    pub(crate) fn entry(&self, name: impl AsRef<OsStr>) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.0.as_raw_fd())).join(name.as_ref())
    }

    pub(crate) fn entries(&self) -> io::Result<fs::ReadDir> {
        fs::read_dir(self.entry(""))
    }

    /// Copies files, folders and links to the new folder `target`, with their times. Blocks the thread.
    /// Absolute links below `seen_as`, the step's paths of this folder, become relative.
    pub(crate) fn copy_to(&self, target: &Path, seen_as: &[PathBuf]) -> io::Result<()> {
        self.copy_within(target, seen_as, MAX_DEPTH)
    }

    fn copy_within(&self, target: &Path, seen_as: &[PathBuf], depth: usize) -> io::Result<()> {
        let root = PathBuf::from(format!("./{}", "../".repeat(MAX_DEPTH - depth)));
        let depth = depth
            .checked_sub(1)
            .ok_or_else(|| io::Error::other(format!("it has more than {MAX_DEPTH} levels")))?;
        fs::create_dir(target)?;
        for entry in self.entries()? {
            let entry = entry?;
            let (from, to, kind) = (
                entry.path(),
                target.join(entry.file_name()),
                entry.file_type()?,
            );
            if kind.is_dir() {
                Self::open(&from)?.copy_within(&to, seen_as, depth)?;
            } else if kind.is_symlink() {
                let link = fs::read_link(&from)?;
                let relative = seen_as
                    .iter()
                    .find_map(|it| Some(root.join(link.strip_prefix(it).ok()?)));
                symlink(relative.unwrap_or(link), &to)?;
            } else if kind.is_file() {
                copy_file(&from, &to)?;
            }
        }
        File::open(target)?.set_modified(self.0.metadata()?.modified()?)
    }
}

/// Copies a regular file with its time. Does not follow a link.
pub(crate) fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    let (mut from, mut to) = (open_file(from)?, File::create_new(to)?);
    io::copy(&mut from, &mut to)?;
    let metadata = from.metadata()?;
    to.set_modified(metadata.modified()?)?;
    let mode = metadata.permissions().mode();
    to.set_permissions(PermissionsExt::from_mode(mode & 0o777 | 0o400))
}

/// Reads the start of a small file in [`Layout::root`]. Removes the file, because the next attempt can get the same folder.
pub(crate) fn take_text(layout: &Layout, name: &str, bytes: usize) -> Option<String> {
    let path = layout.root().join(name);
    let text = io::read_to_string(open_file(&path).ok()?.take(bytes as u64));
    let _ = std::fs::remove_file(path);
    text.ok().filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_does_not_follow_links() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        fs::create_dir_all(at("own/sub")).unwrap();
        fs::write(at("own/sub/weights"), "1").unwrap();
        symlink("/etc", at("own/link")).unwrap();
        symlink("/seen/sub/weights", at("own/sub/latest")).unwrap();
        assert!(Folder::open(&at("own/link")).is_err());
        Folder::open(&at("own"))
            .unwrap()
            .copy_to(&at("copy"), &["/seen".into()])
            .unwrap();
        assert_eq!(fs::read(at("copy/sub/latest")).unwrap(), b"1");
        assert!(at("copy/link").is_symlink());
    }
}
