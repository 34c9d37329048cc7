//! Adds stamps to what was [seen](super::seen), and so builds a record. A path keeps the stamp of the first record with it.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use meson_core::run::judge::{Stamp, Work};
use meson_core::run::name_key::NameKey;
use meson_core::run::reads::{MAX_ENTRIES, MAX_OUTSIDE, Reads};
use meson_protocol::stamps;

use super::Setting;
use super::seen::Seen;

#[derive(Debug, Default)]
pub(super) struct Report {
    reads: Reads,
    /// That of [`Seen`] at the last update.
    version: u64,
    /// The entries of outside data that the step has changed itself.
    own: BTreeSet<String>,
    /// Its changes up to now.
    changed: BTreeSet<String>,
    /// Whether only one agent has the files on its own disk.
    is_cluster: bool,
}

/// Returns whether a file is on a disk of this machine alone. A check on another agent would miss it.
fn is_of_agent(path: &str) -> bool {
    let device = |path: &Path| path.metadata().map(|it| it.dev()).ok();
    let own = [device(Path::new("/")), device(&std::env::temp_dir())];
    own.contains(&device(Path::new(path)))
}

impl Report {
    /// Returns whether an update would find nothing new.
    pub(super) fn is_current(&self, seen: &Seen) -> bool {
        self.version == seen.version && self.changed.is_empty() && seen.updated.is_empty()
    }

    pub(super) fn update(&mut self, seen: &mut Seen, setting: &Setting, work: Work) {
        if self.is_current(seen) {
            return;
        }
        (self.version, self.is_cluster) = (seen.version, setting.shell.is_none());
        self.changed.extend(seen.changed.iter().cloned());
        for (path, before) in &seen.updated {
            if stamps::of(path).is_none_or(|it| it.text != *before) {
                self.changed.insert(path.clone());
            }
        }
        let left = seen.created.iter().filter(|it| self.is_shared_file(it));
        self.reads.written = left.take(MAX_ENTRIES).cloned().collect();
        for path in &seen.packages {
            let entry = [
                path.as_str(),
                if self.is_cluster { stamps::PACKAGE } else { "" },
            ]
            .concat();
            let stamp = |entry: &String| stamps::of(entry).map(|it| it.text).unwrap_or_default();
            self.reads.packages.entry(entry).or_insert_with_key(stamp);
        }
        seen.condense();
        self.add_outside(seen, setting, work);
        // A folder also changes with what the step writes in it.
        let is_own = |path: &&String| {
            let start = path.trim_end_matches("**");
            let next = self.changed.range(start.to_owned()..).next();
            next.is_some_and(|it| it == *path || (start.ends_with('/') && it.starts_with(start)))
        };
        self.own = self.reads.outside.keys().filter(is_own).cloned().collect();
    }

    fn is_shared_file(&self, path: &str) -> bool {
        Path::new(path).is_file() && !(self.is_cluster && is_of_agent(path))
    }

    fn add_outside(&mut self, seen: &Seen, setting: &Setting, work: Work) {
        // The target of a link may be a file.
        let paths = seen
            .outside
            .iter()
            .map(|(path, is_read)| match path.strip_suffix("/**") {
                Some(file) if !Path::new(file).is_dir() => (file, *is_read),
                _ => (path.as_str(), *is_read),
            });
        let mut paths = Vec::from_iter(paths.filter(|it| !self.reads.outside.contains_key(it.0)));
        // R reads the status of each file to which it appends.
        paths.retain(|(path, is_read)| *is_read || !seen.updated.contains_key(*path));
        // A training also probes and lists the places of its outputs.
        if work == Work::Checkpoint {
            paths.retain(|(path, is_read)| *is_read && !path.ends_with('/'));
        }
        if seen.is_cut || self.reads.outside.len() + paths.len() > MAX_OUTSIDE {
            return self.reads.add_unlisted_data();
        }
        for (path, is_read) in paths {
            let stamp = stamps::of(path);
            let is_late =
                |it: &Stamp| it.changed_at > Some(setting.started_at) && it.text != stamps::FOLDER;
            let is_late = stamp.as_ref().is_some_and(is_late);
            // A program that was not observed may have written it. In place, it is more likely that the user has edited it.
            if is_late && seen.unseen.is_some() && !setting.is_in_place && Path::new(path).is_file()
            {
                self.changed.insert(path.to_owned());
            }
            // Otherwise another program has changed it during the attempt, perhaps after the look.
            let is_stale =
                is_late && (is_read || !seen.changed.iter().any(|it| path.starts_with(it)));
            let stamp = stamp.filter(|_| !is_stale).map(|it| it.text);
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
                if !reads.outside.contains_key(path) && self.is_shared_file(path) {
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
}
