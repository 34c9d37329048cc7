//! Stamps of paths outside of a project. An executor records them. A [check](crate::check) or `mesond dev` reads them again.
//!
//! | path | its stamp changes with |
//! |---|---|
//! | `/data/a` | the size and the time of a file; for a folder, only its existence |
//! | `/data/` | the names in the folder |
//! | `/data/**` | the name, size and time of any file below |
//! | `/env/site-packages/a.py//` | the content of the package with this file, or else like `/data/a` |

use std::collections::HashMap;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use meson_core::run::judge::{Sight, Stamp};
use meson_core::run::name_key::{NameKey, is_hidden};
use meson_core::units::Timestamp;
use sha2::{Digest, Sha256};

use crate::packages;

/// A larger tree gets no stamp. The limit also ends a circle of links.
const MAX_ENTRIES: usize = 2_000_000;
/// The stamp of a path that does not exist.
pub const MISSING: &str = "none";
/// The stamp of a folder that exists.
pub const FOLDER: &str = "folder";
/// The end of an entry that stands for a package.
pub const PACKAGE: &str = "//";
/// The time in which a file system must answer for all paths.
const LIMIT: Duration = Duration::from_secs(15);
/// After this time without an answer, another thread continues with the next path.
const STALL: Duration = Duration::from_secs(1);
const MAX_THREADS: usize = 8;

/// Looks at paths in other threads, because a mount can hang. Returns within [`LIMIT`], with the order of the entries.
#[must_use]
pub fn all(entries: Vec<String>, key: &NameKey) -> Vec<Sight> {
    let key = key.clone();
    within(LIMIT, entries, move || {
        let mut finder = Finder::new(key.clone());
        move |entry: &str| finder.stamp(entry)
    })
}

#[expect(
    clippy::disallowed_methods,
    reason = "simulations have no outside files"
)]
fn within<F>(limit: Duration, entries: Vec<String>, reader: impl Fn() -> F) -> Vec<Sight>
where
    F: FnMut(&str) -> Option<Stamp> + Send + 'static,
{
    let why = format!("the file system has not answered within {limit:?}");
    let mut sights = vec![Sight::Unchecked(why); entries.len()];
    let (work, end) = (
        Arc::new((entries, AtomicUsize::new(0))),
        Instant::now() + limit,
    );
    let (sender, answers) = mpsc::channel();
    let (mut left, mut threads, mut is_stalled) = (sights.len(), 0, true);
    while let Some(time) = end
        .checked_duration_since(Instant::now())
        .filter(|_| left > 0)
    {
        if is_stalled && threads < MAX_THREADS {
            let (work, sender, mut read) = (Arc::clone(&work), sender.clone(), reader());
            let next = move || {
                let at = work.1.fetch_add(1, Ordering::Relaxed);
                sender.send((at, read(work.0.get(at)?))).ok()
            };
            let thread = std::thread::Builder::new().spawn(|| std::iter::from_fn(next).count());
            threads += usize::from(thread.is_ok());
        }
        let answer = answers.recv_timeout(time.min(STALL));
        is_stalled = answer.is_err();
        if let Ok((at, stamp)) = answer {
            sights[at] = stamp.map_or(Sight::Unreadable, Sight::Found);
            left -= 1;
        }
    }
    sights
}

/// Returns `None` if the state is unknown. Blocks the thread.
#[must_use]
pub fn of(entry: &str) -> Option<Stamp> {
    if let Some(file) = entry.strip_suffix(PACKAGE) {
        let mut stamp = of(file)?;
        stamp.text = packages::digest(file, &stamp.text).unwrap_or(stamp.text);
        return Some(stamp);
    }
    let folder = entry.strip_suffix("**").unwrap_or(entry);
    let meta = match fs::metadata(folder) {
        Ok(meta) => meta,
        Err(error) if is_missing(&error) => {
            return Some(Stamp {
                text: MISSING.to_owned(),
                changed_at: None,
            });
        }
        Err(_) => return None,
    };
    let (text, newest) = match meta.is_dir() {
        true if folder.ends_with('/') => of_folder(Path::new(folder), folder != entry).ok()?,
        true => (FOLDER.to_owned(), Timestamp(0)),
        false => (version(&meta), Timestamp(0)),
    };
    Some(Stamp {
        text,
        changed_at: Some(newest.max(changed_at(&meta))),
    })
}

/// Returns the stamps of paths that can have hidden parts. It lists each folder only once to find these.
#[derive(Debug)]
struct Finder {
    key: NameKey,
    /// The names in each folder, by their hidden forms. `None`: the folder cannot be listed.
    folders: HashMap<String, Option<HashMap<String, String>>>,
}

impl Finder {
    fn new(key: NameKey) -> Self {
        let folders = HashMap::new();
        Self { key, folders }
    }

    /// Like [`of`]. The stamp of a hidden path is a keyed digest.
    fn stamp(&mut self, entry: &str) -> Option<Stamp> {
        if !is_hidden(entry) {
            return of(entry);
        }
        self.key.fits(entry).then_some(())?;
        let (key, mut path) = (&self.key, String::new());
        for part in entry.split('/').skip(1) {
            path.push('/');
            if !is_hidden(part) {
                path.push_str(part);
                continue;
            }
            let names = self.folders.entry(path.clone());
            let names = names.or_insert_with(|| hidden_names(&path, key));
            let Some(name) = names.as_ref()?.get(part) else {
                return Some(Stamp {
                    text: key.digest(MISSING),
                    changed_at: None,
                });
            };
            path.push_str(name);
        }
        let mut stamp = of(&path)?;
        stamp.text = key.digest(&stamp.text);
        Some(stamp)
    }
}

fn hidden_names(folder: &str, key: &NameKey) -> Option<HashMap<String, String>> {
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) => return is_missing(&error).then(HashMap::new),
    };
    let names = entries.map(|it| {
        let name = it.ok()?.file_name().to_string_lossy().into_owned();
        Some((key.hide(&name), name))
    });
    names.collect()
}

fn is_missing(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

fn version(file: &Metadata) -> String {
    format!("{} {}.{}", file.len(), file.mtime(), file.mtime_nsec())
}

/// A program can set the time of a modification, but not this one.
fn changed_at(meta: &Metadata) -> Timestamp {
    Timestamp((meta.ctime() * 1_000 + meta.ctime_nsec() / 1_000_000).unsigned_abs())
}

fn of_folder(root: &Path, is_tree: bool) -> io::Result<(String, Timestamp)> {
    let (mut hash, mut newest, mut count) = (Sha256::new(), Timestamp(0), 0);
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        let paths = fs::read_dir(folder)?.map(|it| Ok(it?.path()));
        let mut paths = paths.collect::<io::Result<Vec<PathBuf>>>()?;
        paths.sort();
        count += paths.len();
        if count > MAX_ENTRIES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        for path in paths {
            hash.update([path.as_os_str().as_bytes(), &[0]].concat());
            match is_tree.then(|| fs::metadata(&path)) {
                Some(Ok(meta)) => {
                    newest = newest.max(changed_at(&meta));
                    match meta.is_dir() {
                        true => folders.push(path),
                        false => hash.update(version(&meta)),
                    }
                }
                Some(Err(error)) if !is_missing(&error) => return Err(error),
                _ => {}
            }
        }
    }
    Ok((hex::encode(&hash.finalize()[..12]), newest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_that_hangs_leaves_only_itself_unchecked() {
        let entries = ["/", "/hangs", "/"].map(str::to_owned).to_vec();
        let read = |entry: &str| {
            if entry == "/hangs" {
                std::sync::Barrier::new(2).wait();
            }
            of(entry)
        };
        let sights = within(3 * STALL, entries, || read);
        assert!(matches!(
            sights[..],
            [Sight::Found(_), Sight::Unchecked(_), Sight::Found(_)]
        ));
    }

    #[test]
    fn each_form_notices_its_changes() {
        let root = tempfile::tempdir().unwrap();
        let entries = ["", "/", "/**", "/a/b"].map(|it| format!("{}{it}", root.path().display()));
        let stamps = || entries.each_ref().map(|it| of(it).unwrap().text);
        fs::create_dir(root.path().join("a")).unwrap();
        for (file, text, expected) in [
            ("a/b", "1", [false, false, true, true]),
            ("a/b", "22", [false, false, true, true]),
            ("c", "1", [false, true, true, false]),
        ] {
            let before = stamps();
            fs::write(root.path().join(file), text).unwrap();
            let after = stamps();
            assert_eq!([0, 1, 2, 3].map(|it| before[it] != after[it]), expected);
        }
    }
}
