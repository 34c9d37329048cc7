//! Finds the files that a command has written in the real folder, where the user and other programs write too.
//!
//! A file counts if a process of the command has opened it for writing, and if it has not changed since that process closed it.
//! All functions block the thread.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use meson_observer::entry as kind;
use meson_protocol::stamps;

use super::differences::{kept_name, some_of};
use super::written::{self, Files};
use crate::attempt::reads::Entry;

/// Without `keep`, Meson stores at most this much. The files stay in the folder anyway.
const USUAL_FILES: usize = 20_000;
const USUAL_BYTES: u64 = 5 << 30;
/// A stored folder can have this many entries.
const MAX_FILES: usize = 100_000;

#[derive(Debug)]
pub(super) struct Authorship {
    folder: PathBuf,
    /// The levels up to the top of its repository. Names begin with `..` for the files there.
    depth: usize,
    keep: Vec<PathBuf>,
    /// The paths whose last write may not have ended. `Some`: the stamp before the first write.
    open: BTreeMap<PathBuf, Option<String>>,
    /// As the command has left them.
    closed: Files,
    /// The entries of the folder with too many written files.
    crowded: BTreeSet<PathBuf>,
}

/// The files of a command that has ended.
#[derive(Debug)]
pub(super) struct Authored {
    pub(super) files: Files,
    /// The warnings about those that are missing.
    pub(super) gaps: Vec<String>,
}

fn top_of(name: &Path) -> &Path {
    Path::new(name.iter().next().unwrap_or_default())
}

/// Removes a path and all below it.
fn remove_below<T>(files: &mut BTreeMap<PathBuf, T>, name: &Path) {
    let below = files.range(name.to_owned()..).map(|it| it.0);
    for name in Vec::from_iter(below.take_while(|it| it.starts_with(name)).cloned()) {
        files.remove(&name);
    }
}

/// Returns the inodes that the steps of this executor have open, or have mapped for writing.
fn inodes_in_use() -> HashSet<u64> {
    let mut inodes = HashSet::new();
    for process in meson_procfs::family(std::process::id().cast_signed())
        .iter()
        .skip(1)
    {
        let open = fs::read_dir(format!("/proc/{}/fd", process.pid));
        let open = open.into_iter().flatten().flatten();
        inodes.extend(open.filter_map(|it| Some(fs::metadata(it.path()).ok()?.ino())));
        let maps = meson_procfs::read(format!("/proc/{}/maps", process.pid)).unwrap_or_default();
        let shared = maps.lines().filter(|it| it.contains(" rw-s "));
        inodes.extend(shared.filter_map(|it| it.split(' ').nth(4)?.parse::<u64>().ok()));
    }
    inodes
}

impl Authorship {
    pub(super) fn new(folder: &Path, keep: Vec<PathBuf>) -> Self {
        Self {
            folder: folder.to_owned(),
            depth: folder
                .ancestors()
                .position(|it| it.join(".git").exists())
                .unwrap_or(0),
            keep,
            open: BTreeMap::new(),
            closed: Files::new(),
            crowded: BTreeSet::new(),
        }
    }

    fn keeps_all(&self) -> bool {
        self.keep.iter().any(|it| it.as_os_str().is_empty())
    }

    /// The shell of the user may have reached the folder through a link.
    fn name_of(&self, path: &[u8]) -> Option<PathBuf> {
        let path = Path::new(OsStr::from_bytes(path));
        let real = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
        let name = |path: &Path| {
            let mut around = self.folder.ancestors().take(self.depth + 1).enumerate();
            let (up, inside) =
                around.find_map(|(up, it)| Some((up, path.strip_prefix(it).ok()?)))?;
            // The repository may be the home folder, in which programs hide their own files.
            let is_hidden = inside.iter().any(|it| it.as_bytes().starts_with(b"."));
            (up == 0 || !is_hidden).then(|| Path::new(&"../".repeat(up)).join(inside))
        };
        let name = name(path).or_else(|| name(&real()?))?;
        let is_wanted = !name.iter().any(|it| it == ".git")
            && ![top_of(&name), Path::new("")]
                .iter()
                .any(|it| self.crowded.contains(*it));
        (is_wanted && name.file_name().is_some()).then_some(name)
    }

    /// Takes the entries since the last call. With `is_last`, all processes have ended.
    pub(super) fn add<'e>(&mut self, entries: impl Iterator<Item = Entry<'e>>, is_last: bool) {
        let entries =
            entries.filter(|it| matches!(it.kind, kind::CREATED | kind::UPDATED | kind::REMOVED));
        for entry in entries {
            let Some(name) = self.name_of(entry.text) else {
                continue;
            };
            let was_written = self.closed.contains_key(&name);
            remove_below(&mut self.closed, &name);
            if entry.kind == kind::REMOVED {
                remove_below(&mut self.open, &name);
            } else if entry.kind == kind::CREATED || was_written {
                self.open.insert(name, None);
            } else {
                let before = String::from_utf8_lossy(entry.before).into_owned();
                self.open.entry(name).or_insert(Some(before));
            }
            self.limit();
        }
        if !self.open.is_empty() {
            self.close(&if is_last {
                HashSet::new()
            } else {
                inodes_in_use()
            });
        }
    }

    /// Returns whether it must be called again, even without new entries.
    pub(super) fn has_open_files(&self) -> bool {
        !self.open.is_empty()
    }

    fn close(&mut self, in_use: &HashSet<u64>) {
        for (name, before) in std::mem::take(&mut self.open) {
            let path = self.folder.join(&name);
            // A folder has been moved here with its files.
            let found = match fs::symlink_metadata(&path) {
                Ok(meta) if meta.is_dir() => {
                    written::list(&[(name.clone(), path.clone())].into(), MAX_FILES)
                }
                meta => meta
                    .and_then(|it| written::Entry::of(path.clone(), &it))
                    .map(|it| [(name.clone(), it)].into()),
            };
            match found {
                Ok(found) if found.values().any(|it| in_use.contains(&it.inode)) => {
                    drop(self.open.insert(name, before))
                }
                // A program can open a database for writing, and only read it. An empty file is probably new.
                Ok(_)
                    if before.is_some_and(|it| {
                        !it.starts_with("0 ")
                            && stamps::of(&path.to_string_lossy()).is_some_and(|now| now.text == it)
                    }) => {}
                Ok(found) => self.closed.extend(found),
                Err(error) if error.kind() == io::ErrorKind::QuotaExceeded => {
                    self.crowded.insert(top_of(&name).to_owned());
                }
                Err(_) => {}
            }
        }
        self.limit();
    }

    /// Forgets the entry of the folder with the most files, if there are too many.
    fn limit(&mut self) {
        let limit = if self.keeps_all() {
            USUAL_FILES
        } else {
            MAX_FILES
        };
        while self.open.len() + self.closed.len() > limit {
            let mut counts = BTreeMap::<&Path, usize>::new();
            for name in self.open.keys().chain(self.closed.keys()) {
                *counts.entry(top_of(name)).or_default() += 1;
            }
            let (fullest, count) = counts
                .into_iter()
                .max_by_key(|it| it.1)
                .unwrap_or((Path::new(""), 0));
            // The empty path stands for the folder itself.
            let fullest = if count > limit / 100 {
                fullest.to_owned()
            } else {
                PathBuf::new()
            };
            remove_below(&mut self.open, &fullest);
            remove_below(&mut self.closed, &fullest);
            self.crowded.insert(fullest);
        }
    }

    /// Adds what has changed below the paths in `keep` since this time. The user has said that it is the command's.
    pub(super) fn add_unseen(&mut self, seconds: i64) {
        for name in self.keep.iter().filter(|it| it.file_name().is_some()) {
            let path = self.folder.join(name);
            let roots = [(name.clone(), path.canonicalize().unwrap_or(path))];
            let found = written::list(&roots.into(), MAX_FILES).unwrap_or_default();
            self.closed.extend(
                found
                    .into_iter()
                    .filter(|it| it.1.status_changed.0 >= seconds),
            );
        }
    }

    /// Returns the files to store. `room` is the free space for them, and `unseen` a program without the observer.
    pub(super) fn finish(&self, room: u64, unseen: Option<&str>) -> Authored {
        let is_wanted = |name: &Path| {
            self.keep
                .iter()
                .any(|it| name.starts_with(it) || it.starts_with(name))
        };
        let crowded = self.crowded.iter().filter(|it| is_wanted(it));
        let crowded = crowded.map(|it| it.file_name().map_or(Path::new("."), |_| it));
        let mut too_large = BTreeSet::from_iter(crowded.map(|it| format!("{}/", it.display())));
        let (mut files, mut replaced) = (Files::new(), BTreeSet::new());
        let mut environments = BTreeMap::<&Path, bool>::new();
        for (name, left) in self.closed.iter().filter(|it| is_wanted(it.0)) {
            let mut around = name
                .ancestors()
                .skip(1)
                .filter(|it| it.file_name().is_some());
            let has_environment = |it: &Path| self.folder.join(it).join("pyvenv.cfg").exists();
            if around.any(|it| {
                *environments
                    .entry(it)
                    .or_insert_with(|| has_environment(it))
            }) {
                continue;
            }
            match fs::symlink_metadata(&left.path)
                .and_then(|it| written::Entry::of(left.path.clone(), &it))
            {
                Ok(now) if now.has_other_content(left) => {
                    replaced.insert(name.display().to_string());
                }
                Ok(now) => drop(files.insert(kept_name(name), now)),
                Err(_) => {}
            }
        }
        let room = room.min(if self.keeps_all() {
            USUAL_BYTES
        } else {
            u64::MAX
        });
        let mut sizes = Vec::from_iter(files.iter().map(|it| (it.1.bytes, it.0.clone())));
        sizes.sort();
        let mut total = 0_u64;
        for (bytes, name) in sizes {
            total = total.saturating_add(bytes);
            if total > room {
                files.remove(&name);
                too_large.insert(name.display().to_string());
            }
        }
        let mut gaps = Vec::from_iter(unseen.filter(|_| self.keeps_all()).map(|program| {
            format!("has started {program}, so Meson cannot see which files it has written; to store them, name them with --keep")
        }));
        for (names, cause) in [
            (replaced, "another program has changed since"),
            (
                too_large,
                "are too many or too large; to store a part, name it with --keep",
            ),
        ] {
            let names = some_of(&names);
            gaps.extend((!names.is_empty()).then(|| {
                format!("has written files that are not stored ({names}), which {cause}")
            }));
        }
        Authored { files, gaps }
    }

    /// Adds its files to the list of the user, so that a later copy need not have them.
    pub(super) fn remember(&self, list: &Path, step: &str) -> io::Result<()> {
        type Outputs = BTreeMap<String, (String, u64, u128)>;
        let known = fs::read(list)
            .ok()
            .and_then(|it| serde_json::from_slice(&it).ok());
        let mut all: Outputs = known.unwrap_or_default();
        for (name, file) in &self.closed {
            let time = file.modified.duration_since(UNIX_EPOCH).unwrap_or_default();
            all.insert(
                name.display().to_string(),
                (step.to_owned(), file.bytes, time.as_nanos()),
            );
        }
        let mut newest = Vec::from_iter(all);
        newest.sort_by_key(|it| std::cmp::Reverse(it.1.2));
        let all = Outputs::from_iter(newest.into_iter().take(USUAL_FILES));
        let part = list.with_extension(std::process::id().to_string());
        fs::create_dir_all(list.parent().unwrap_or(list))?;
        fs::write(&part, serde_json::to_vec(&all)?)?;
        fs::rename(part, list)
    }
}
