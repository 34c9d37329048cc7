//! Lists the files of a step, so that two listings show what it has written. All functions block the thread.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// The log names a deleted file or folder from this size on.
pub(super) const LARGE_BYTES: u64 = 1 << 20;
const MAX_NAMES: usize = 8;

/// Folders and files: each with its name in the working directory, and its path on the agent.
pub(super) type Roots = Arc<[(PathBuf, PathBuf)]>;
/// Files, links and empty folders, by their names in the working directory.
pub(super) type Files = BTreeMap<PathBuf, Entry>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    File,
    Link,
    Folder,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
    pub(super) mode: u32,
    pub(super) inode: u64,
    pub(super) modified: SystemTime,
    /// A program can restore the time of a modification, but not this one.
    pub(super) status_changed: (i64, i64),
    pub(super) kind: Kind,
}

impl Entry {
    /// Fails for anything but a file or a link.
    pub(super) fn of(path: PathBuf, meta: &fs::Metadata) -> io::Result<Self> {
        let kind = match meta.file_type() {
            it if it.is_file() => Kind::File,
            it if it.is_symlink() => Kind::Link,
            _ => return Err(io::ErrorKind::Unsupported.into()),
        };
        Ok(Self {
            path,
            bytes: meta.len(),
            inode: meta.ino(),
            modified: meta.modified()?,
            mode: meta.mode(),
            status_changed: (meta.ctime(), meta.ctime_nsec()),
            kind,
        })
    }

    pub(super) fn has_other_content(&self, before: &Self) -> bool {
        (self.bytes, self.inode, self.modified) != (before.bytes, before.inode, before.modified)
    }

    /// Without `by_status`, a new owner does not count as a change.
    pub(super) fn differs(&self, before: &Self, by_status: bool) -> bool {
        let version = |it: &Self| (it.kind, it.bytes, it.mode, it.inode, it.modified);
        version(self) != version(before)
            || (by_status && self.status_changed != before.status_changed)
    }
}

/// Fails for more than `limit` entries. Follows no link.
pub(super) fn list(roots: &Roots, mut limit: usize) -> io::Result<Files> {
    let (mut files, mut left) = (Files::new(), roots.to_vec());
    while let Some((name, path)) = left.pop() {
        let meta = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            meta => meta?,
        };
        let is_root = || roots.iter().any(|it| it.0 == name);
        if meta.is_dir() {
            let before = left.len();
            for entry in fs::read_dir(&path)? {
                limit = limit.checked_sub(1).ok_or(io::ErrorKind::QuotaExceeded)?;
                let entry = entry?;
                if entry.file_name() != "__pycache__" {
                    left.push((name.join(entry.file_name()), entry.path()));
                }
            }
            if left.len() == before && !is_root() {
                let entry = Entry {
                    path,
                    bytes: 0,
                    mode: 0,
                    inode: 0,
                    modified: SystemTime::UNIX_EPOCH,
                    status_changed: (0, 0),
                    kind: Kind::Folder,
                };
                files.insert(name, entry);
            }
        } else if meta.is_file() || (meta.is_symlink() && !is_root()) {
            let entry = Entry::of(path, &meta)?;
            files.insert(name, entry);
        }
    }
    Ok(files)
}

/// Makes the files below `folder` older. The clock of files is coarse, and an immediate change must lead to another time.
pub(super) fn backdate(folder: &Path) -> io::Result<()> {
    let files = list(&[(PathBuf::new(), folder.to_owned())].into(), usize::MAX)?;
    for (number, file) in (0..).zip(files.values().filter(|it| it.kind == Kind::File)) {
        // With equal times, `cp -p` could replace a file without a trace.
        let earlier = file.modified - Duration::from_secs(2) - Duration::from_nanos(number);
        let _ = File::open(&file.path).and_then(|it| it.set_modified(earlier));
    }
    Ok(())
}

/// Returns the repositories, virtual environments and files of passwords. Clients do not send these either.
pub(super) fn private(files: &Files) -> BTreeSet<PathBuf> {
    let found = files
        .keys()
        .filter_map(|name| match name.ends_with("pyvenv.cfg") {
            true => name.parent().filter(|it| it.file_name().is_some()),
            false if name.ends_with(".env") => Some(name.as_path()),
            false => name.ancestors().find(|it| it.ends_with(".git")),
        });
    found.map(Path::to_owned).collect()
}

/// Fills the new folder `target` with the files. Returns the links that are left out, because they lead to none of them.
///
/// Only files that Meson owns get a hard link, because the store and the cache may take them.
pub(super) fn gather(files: &Files, target: &Path, is_own: bool) -> io::Result<Vec<PathBuf>> {
    fs::create_dir(target)?;
    let (links, plain): (Vec<_>, Vec<_>) =
        files.iter().partition(|(_, file)| file.kind == Kind::Link);
    let place = |name: &Path| {
        let path = target.join(name);
        fs::create_dir_all(path.parent().unwrap_or(target)).map(|()| path)
    };
    // The names of files and folders, by their real paths.
    let mut names = BTreeMap::new();
    for (name, file) in plain {
        let copy = place(name)?;
        match file.kind {
            Kind::Folder => fs::create_dir_all(&copy)?,
            _ if is_own && fs::hard_link(&file.path, &copy).is_ok() => {}
            _ => {
                fs::copy(&file.path, &copy)?;
                if Entry::of(PathBuf::new(), &fs::metadata(&file.path)?)?.has_other_content(file) {
                    return Err(io::Error::other(format!(
                        "another program has changed {} during its copy",
                        name.display()
                    )));
                }
                File::open(&copy)?.set_modified(file.modified)?;
            }
        }
        if !links.is_empty() {
            let real = file.path.canonicalize()?;
            let around = name.ancestors().filter(|it| it.file_name().is_some());
            names.extend(real.ancestors().map(Path::to_owned).zip(around));
        }
    }
    let mut left_out = Vec::new();
    for (name, link) in links {
        match link.path.canonicalize().ok().and_then(|it| names.get(&it)) {
            Some(linked) if !name.ancestors().skip(1).any(|it| files.contains_key(it)) => {
                symlink(super::placing::link_text(name, linked), place(name)?)?;
            }
            _ => left_out.push(name.clone()),
        }
    }
    Ok(left_out)
}

/// Names the largest entries of the top level, like `out/ (2 files, 5.0 MiB)`. `None`: all have less than `least` bytes.
pub(super) fn summary(files: &Files, least: u64) -> Option<String> {
    let files: Vec<_> = files
        .iter()
        .filter(|it| it.1.kind != Kind::Folder)
        .collect();
    let mut groups: Vec<(u64, _)> = files
        .chunk_by(|a, b| a.0.iter().next() == b.0.iter().next())
        .map(|group| {
            (
                group
                    .iter()
                    .map(|it| it.1.bytes)
                    .fold(0, u64::saturating_add),
                group,
            )
        })
        .filter(|(bytes, _)| *bytes >= least)
        .collect();
    groups.sort_by_key(|(bytes, _)| Reverse(*bytes));
    let mut names = Vec::new();
    for (bytes, group) in groups.iter().take(MAX_NAMES) {
        let size = match *bytes < LARGE_BYTES {
            true => format!("{bytes} B"),
            false => format!("{:.1} MiB", *bytes as f64 / f64::from(1 << 20)),
        };
        let first = group[0].0;
        names.push(match group.len() {
            1 => format!("{} ({size})", first.display()),
            count => format!(
                "{}/ ({count} files, {size})",
                first.iter().next()?.display()
            ),
        });
    }
    if groups.len() > MAX_NAMES {
        names.push(format!("and {} more", groups.len() - MAX_NAMES));
    }
    (!names.is_empty()).then(|| names.join(", "))
}
