//! Reads the file to which the Python processes of a step report. `sdk/python/src/meson/_runtime/observer.py` has its format.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

use meson_core::run::judge::{Stamp, Work};
use meson_core::run::name_key::NameKey;
use meson_core::run::reads::{MAX_ENTRIES, MAX_OUTSIDE, Reads};
use meson_protocol::files::open_file_to_change;
use meson_protocol::{shell, stamps};

use super::Setting;

/// A longer report counts as incomplete, and so does a missing one.
const MAX_BYTES: u64 = 64 << 20;

/// The content of the file. It has texts that the step has only tried, so it must not stay on the disk.
#[derive(Debug, Default)]
pub(super) struct Entries {
    bytes: Vec<u8>,
    has_gap: bool,
}

/// Where a script has met the limits of its copy. The paths start at the working directory, and may be secrets.
#[derive(Debug, Default)]
pub struct Misses {
    pub missed: Vec<String>,
    pub listed: Vec<String>,
    pub written_above: Vec<String>,
    /// The outside files that it has written, by their absolute paths.
    pub written: Vec<std::path::PathBuf>,
    /// Whether it has missed a path that it has written with `..`.
    pub has_looked_above: bool,
    pub has_used_other_copy: bool,
}

impl Entries {
    pub(super) fn misses(&self) -> Misses {
        let (mut misses, text) = (Misses::default(), String::from_utf8_lossy(&self.bytes));
        for (kind, path) in text.split('\0').filter_map(|it| it.split_at_checked(1)) {
            match kind {
                "m" => misses.missed.push(path.to_owned()),
                "L" => misses.listed.push(path.to_owned()),
                "o" => misses.written_above.push(path.to_owned()),
                "w" => misses.written.push(path.into()),
                "u" => misses.has_looked_above = true,
                "c" => misses.has_used_other_copy = true,
                _ => {}
            }
        }
        misses
    }

    pub(super) fn is_current(&self, file: &Path) -> bool {
        let length = self.bytes.len() as u64;
        file.metadata().is_ok_and(|it| it.len() == length)
    }

    /// Moves the new entries to memory.
    pub(super) fn update(&mut self, file: &Path) {
        self.has_gap |= !self.is_current(file) && self.take_rest(file).is_err();
    }

    /// Overwrites the entries with zeros. The file keeps its length, because a process may append to it at any time.
    fn take_rest(&mut self, file: &Path) -> io::Result<()> {
        let (mut file, start) = (open_file_to_change(file)?, self.bytes.len() as u64);
        let length = file.metadata()?.len();
        if !(start..=MAX_BYTES).contains(&length) {
            file.set_len(0)?;
            file.set_len(length)?;
            return Err(io::ErrorKind::InvalidData.into());
        }
        file.seek(SeekFrom::Start(start))?;
        let count = (&file).take(MAX_BYTES).read_to_end(&mut self.bytes)?;
        file.write_all_at(&vec![0; count], start)
    }
}

#[derive(Debug, Default)]
pub(super) struct Report {
    reads: Reads,
    /// Whether a process has reported at all.
    pub(super) has_begun: bool,
    /// The bytes of the entries that it has.
    offset: usize,
    /// The entries of outside data that the step has changed itself.
    own: BTreeSet<String>,
    /// Its changes up to now.
    changed: BTreeSet<String>,
    /// The files of SQLite, with their stamps before the first connection.
    databases: BTreeMap<String, String>,
    /// Whether another program or a native library may have used files.
    has_unseen: bool,
}

/// Returns whether a file is on a disk of this machine alone. A check on another agent would miss it.
fn is_of_agent(path: &str) -> bool {
    let device = |path: &Path| path.metadata().map(|it| it.dev()).ok();
    let own = [device(Path::new("/")), device(&std::env::temp_dir())];
    own.contains(&device(Path::new(path)))
}

impl Report {
    pub(super) fn is_current(&self, entries: &Entries) -> bool {
        self.offset == entries.bytes.len()
    }

    pub(super) fn is_whole(&self) -> bool {
        self.has_begun && !self.has_unseen
    }

    /// Adds the new entries, and the changes that have none.
    pub(super) fn update(&mut self, entries: &Entries, setting: &Setting, work: Work) {
        if entries.has_gap {
            self.has_unseen = true;
            return self.reads.add_unlisted_data();
        }
        if !self.is_current(entries) {
            self.add_entries(entries, setting, work);
        }
        for (path, before) in &self.databases {
            if stamps::of(path).is_none_or(|it| it.text != *before) {
                self.changed.insert(path.clone());
            }
        }
        // A folder also changes with what the step writes in it.
        let is_own = |path: &&String| {
            let start = path.trim_end_matches("**");
            let next = self.changed.range(start.to_owned()..).next();
            next.is_some_and(|it| it == *path || (start.ends_with('/') && it.starts_with(start)))
        };
        self.own = self.reads.outside.keys().filter(is_own).cloned().collect();
    }

    fn add_entries(&mut self, entries: &Entries, setting: &Setting, work: Work) {
        let text = String::from_utf8_lossy(&entries.bytes[self.offset..]);
        self.offset = entries.bytes.len();
        let entries = text.split('\0').filter_map(|it| it.split_at_checked(1));
        let entries = Vec::from_iter(entries);
        let of_kind = |kinds: &str| {
            let found = entries
                .iter()
                .filter(|it| kinds.contains(it.0))
                .map(|it| it.1);
            let is_own = |path: &&str| setting.own.iter().any(|it| Path::new(path).starts_with(it));
            BTreeSet::from_iter(found.filter(|it| !is_own(it)))
        };
        for &(kind, name) in &entries {
            self.has_unseen |= "sn!".contains(kind);
            match (kind, name.strip_prefix("MESON_PARAM_")) {
                ("b", _) => self.has_begun = true,
                ("s", _) => self.reads.add_unseen_program(),
                ("!", _) => self.reads.add_unlisted_data(),
                ("l", _) => drop(self.reads.variables.insert(Reads::LISTED.to_owned())),
                ("d", _) if setting.has_outside => {
                    if let Some((stamp, path)) = name.split_once(':') {
                        let known = self.databases.entry(path.to_owned());
                        known.or_insert_with(|| stamp.to_owned());
                    }
                }
                ("f", _) => self.reads.probed.add(name),
                ("v", Some(parameter)) => {
                    let names = [parameter, parameter.trim_end_matches("_FILE")];
                    self.reads.parameters.extend(names.map(str::to_owned));
                }
                ("v", None) if shell::is_passed(name) => {
                    let is_full = self.reads.variables.len() >= MAX_ENTRIES;
                    let name = if is_full { Reads::ALL } else { name };
                    self.reads.variables.insert(name.to_owned());
                }
                _ => {}
            }
        }
        if setting.has_outside {
            let is_cluster = setting.shell.is_none();
            let [read, mut probed, packages, created, changed, removed] =
                ["r", "p", "i", "w", "wa", "x"].map(of_kind);
            // `realpath` probes the folders around the sandbox, whose names differ on each agent.
            probed.retain(|path| {
                !setting
                    .own
                    .iter()
                    .any(|it| it.starts_with(path) && !path.ends_with('/'))
            });
            removed.iter().for_each(|it| self.reads.removed.add(it));
            let left = created.into_iter().filter(|it| Path::new(it).is_file());
            let left = left.filter(|it| !(is_cluster && is_of_agent(it)));
            let room = MAX_ENTRIES.saturating_sub(self.reads.written.len());
            self.reads
                .written
                .extend(left.take(room).map(str::to_owned));
            self.changed.extend(changed.into_iter().map(str::to_owned));
            self.add_outside(&read, &probed, setting, work);
            for path in packages {
                let entry = [path, if is_cluster { stamps::PACKAGE } else { "" }].concat();
                let stamp = stamps::of(&entry).map(|it| it.text).unwrap_or_default();
                self.reads.packages.entry(entry).or_insert(stamp);
            }
        }
    }

    fn add_outside(
        &mut self,
        read: &BTreeSet<&str>,
        probed: &BTreeSet<&str>,
        setting: &Setting,
        work: Work,
    ) {
        let trees = Vec::from_iter(read.iter().filter_map(|it| it.strip_suffix("**")));
        let is_in_tree = |path: &str| {
            let mut around = trees
                .iter()
                .filter(|it| path.strip_suffix("**") != Some(it));
            around.any(|it| path.starts_with(it))
        };
        let mut paths = Vec::from_iter(read.union(probed).copied());
        paths.retain(|it| !is_in_tree(it) && !self.reads.outside.contains_key(*it));
        // A training also probes and lists the places of its outputs.
        if work == Work::Checkpoint {
            paths.retain(|it| read.contains(it) && !it.ends_with('/'));
        }
        // The path of an entry that is not UTF-8 is lost.
        let is_lost =
            |path: &&str| read.contains(path) && path.contains(char::REPLACEMENT_CHARACTER);
        if self.reads.outside.len() + paths.len() > MAX_OUTSIDE || paths.iter().any(is_lost) {
            return self.reads.add_unlisted_data();
        }
        for path in paths {
            let stamp = stamps::of(path);
            let is_late = |it: &Stamp| it.changed_at > Some(setting.started_at);
            let (is_late, is_read) = (stamp.as_ref().is_some_and(is_late), read.contains(path));
            // Python passes a path to native code after it has opened or probed it.
            // In place, it is more likely that the user has edited it.
            let is_foreign = is_read && (!self.has_unseen || setting.is_in_place);
            let is_seen = self.databases.contains_key(path) || is_foreign;
            if is_late && !is_seen && Path::new(path).is_file() {
                self.changed.insert(path.to_owned());
            }
            // Otherwise another program has changed it during the attempt, perhaps after the read.
            let stamp = stamp.filter(|_| !(is_late && is_read)).map(|it| it.text);
            self.reads
                .outside
                .insert(path.to_owned(), stamp.unwrap_or_default());
        }
    }

    /// Returns the record, with the present stamps of what the step has changed itself.
    pub(super) fn reads(&self, work: Work, key: Option<&NameKey>) -> Reads {
        let mut reads = self.reads.clone();
        for path in &self.changed {
            let left = stamps::of(path).filter(|it| it.changed_at.is_some());
            if let Some((left, key)) = left.zip(key) {
                reads.add_change(path, &left.text, key);
                if !reads.outside.contains_key(path) && Path::new(path).is_file() {
                    reads.add_touched(path);
                }
            }
        }
        for path in &self.own {
            match stamps::of(path) {
                // A temporary file is no input, and a checkpoint is older than the last write.
                Some(it) if it.changed_at.is_some() && work == Work::Result => {
                    reads.outside.insert(path.clone(), it.text)
                }
                _ => reads.outside.remove(path),
            };
        }
        reads
    }

    /// Returns whether outside data has changed since its read.
    pub(super) fn is_outdated(&self) -> bool {
        let mut foreign = self
            .reads
            .outside
            .iter()
            .filter(|it| !self.own.contains(it.0));
        foreign.any(|(path, then)| stamps::of(path).is_none_or(|it| it.text != *then))
    }

    pub(super) fn has_own_changes(&self) -> bool {
        !(self.changed.is_empty() && self.databases.is_empty())
    }
}
