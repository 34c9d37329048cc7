//! Lists the files of a step, so that two listings show what it has written. All functions block the thread.

use std::cmp::Reverse;
use std::collections::BTreeMap;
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
/// Files and links, by their names in the working directory.
pub(super) type Files = BTreeMap<PathBuf, Entry>;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) path: PathBuf,
    bytes: u64,
    inode: u64,
    pub(super) modified: SystemTime,
    is_link: bool,
}

/// Fails for more than `limit` entries. Follows no link.
pub(super) fn list(roots: &Roots, mut limit: usize) -> io::Result<Files> {
    let (mut files, mut left) = (Files::new(), roots.to_vec());
    while let Some((name, path)) = left.pop() {
        let meta = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            meta => meta?,
        };
        let is_link = meta.is_symlink();
        if meta.is_dir() && !name.ends_with("__pycache__") {
            for entry in fs::read_dir(&path)? {
                limit = limit.checked_sub(1).ok_or(io::ErrorKind::QuotaExceeded)?;
                let entry = entry?;
                left.push((name.join(entry.file_name()), entry.path()));
            }
        } else if meta.is_file() || (is_link && roots.iter().all(|it| it.0 != name)) {
            let entry = Entry {
                path,
                bytes: meta.len(),
                inode: meta.ino(),
                modified: meta.modified()?,
                is_link,
            };
            files.insert(name, entry);
        }
    }
    Ok(files)
}

/// Makes the files below `folder` older. The clock of files is coarse, and an immediate change must lead to another time.
pub(super) fn backdate(mut files: Files, folder: &Path) -> Files {
    for file in files.values_mut().filter(|it| it.path.starts_with(folder)) {
        let earlier = file.modified - Duration::from_secs(2);
        if !file.is_link && File::open(&file.path).is_ok_and(|it| it.set_modified(earlier).is_ok())
        {
            file.modified = earlier;
        }
    }
    files
}

/// Fills the new folder `target` with the files. Returns the links that are left out, because they lead to none of them.
pub(super) fn gather(files: &Files, target: &Path) -> io::Result<Vec<PathBuf>> {
    fs::create_dir(target)?;
    let (links, plain): (Vec<_>, Vec<_>) = files.iter().partition(|(_, file)| file.is_link);
    let place = |name: &Path| {
        let path = target.join(name);
        fs::create_dir_all(path.parent().unwrap_or(target)).map(|()| path)
    };
    // The names of files and folders, by their real paths.
    let mut names = BTreeMap::new();
    for (name, file) in plain {
        let copy = place(name)?;
        fs::hard_link(&file.path, &copy).or_else(|_| fs::copy(&file.path, &copy).map(drop))?;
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
                let up: PathBuf = name.iter().skip(1).map(|_| "..").collect();
                symlink(up.join(linked), place(name)?)?;
            }
            _ => left_out.push(name.clone()),
        }
    }
    Ok(left_out)
}

/// Names the largest entries of the top level, like `out/ (2 files, 5.0 MiB)`. `None`: all have less than `least` bytes.
pub(super) fn summary(files: &Files, least: u64) -> Option<String> {
    let files: Vec<_> = files.iter().collect();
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
