//! What an attempt has read besides its inputs. The executor reports it, and the [judge](mod@super::judge) compares it with the present.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::name_key::{NameKey, Search};
use crate::definition::FORMAT_1;

/// The limit for each list of a record.
pub const MAX_ENTRIES: usize = 200;
/// The limit for [`Reads::outside`].
pub const MAX_OUTSIDE: usize = 1_000;
/// The limit for a record as JSON, in bytes. It must fit into the result of an attempt, together with the outputs.
pub const MAX_BYTES: usize = 256 << 10;

/// Paths, each of which stands for itself and for all below it. The empty path stands for everything.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Paths(BTreeSet<String>);

impl Paths {
    #[must_use]
    pub fn all() -> Self {
        Self([String::new()].into())
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether this very path is an entry.
    #[must_use]
    pub fn names(&self, path: &str) -> bool {
        self.0.contains(path)
    }

    #[must_use]
    pub fn covers(&self, path: &str) -> bool {
        let mut folders = path.match_indices('/').map(|(end, _)| &path[..end]);
        self.names("") || self.names(path) || folders.any(|it| self.names(it))
    }

    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Adds a path. Above [`MAX_ENTRIES`], the folder with the most entries replaces them.
    pub fn add(&mut self, path: &str) {
        if self.covers(path) {
            return;
        }
        self.0.insert(path.to_owned());
        if self.0.len() <= MAX_ENTRIES {
            return;
        }
        let mut counts = BTreeMap::<&str, usize>::new();
        for entry in &self.0 {
            for (end, _) in entry.match_indices('/') {
                *counts.entry(&entry[..end]).or_default() += 1;
            }
        }
        let fullest = counts.into_iter().filter(|(_, count)| *count > 1);
        let fullest = fullest.max_by_key(|(folder, count)| (*count, folder.len()));
        let folder = Self([fullest.map_or("", |it| it.0).to_owned()].into());
        self.0.retain(|it| !folder.covers(it));
        self.0.extend(folder.0);
    }
}

/// How much a record knows about the files outside of the project.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Extent {
    /// The step ran in a container, with an executor of release 0.5, or below cluster version 6.
    #[default]
    Unknown,
    /// A process that was not observed may have read and written others.
    Partial,
    Whole,
}

impl Extent {
    fn is_unknown(&self) -> bool {
        *self == Self::Unknown
    }
}

/// The record of an attempt. It has names and stamps, and no value of a variable.
/// Any name can be [hidden](super::name_key).
///
/// Only `mesond dev` gives steps a `shell` with `variables`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reads {
    /// The files of the project that it has opened.
    #[serde(skip_serializing_if = "Paths::is_empty")]
    pub files: Paths,
    /// The paths of the project that it has looked for or listed, with or without success.
    #[serde(skip_serializing_if = "Paths::is_empty")]
    pub probed: Paths,
    /// The parameters that it has read by their [variables](Self::variable_of), or [`Self::ALL`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub parameters: BTreeSet<String>,
    /// Identifies the variables of the user's shell at that time. Empty: unknown.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub shell: String,
    /// The variables of that shell which it has read, [`Self::ALL`], [`Self::LISTED`] or [`Self::IMPLICIT`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub variables: BTreeSet<String>,
    /// The first imported file of each installed package, with its stamp.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub packages: BTreeMap<String, String>,
    /// Absolute paths with their stamps. An empty stamp equals no other one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub outside: BTreeMap<String, String>,
    /// The same for the paths in the real folder that it has missed or listed in its copy. A retry gets that copy again.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub originals: BTreeMap<String, String>,
    /// Some of the files that it has left outside of its folder.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub written: BTreeSet<String>,
    /// Other files that it has changed, as by appending. After their loss, the user decides.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub touched: BTreeSet<String>,
    /// The absolute paths that it may have deleted or moved away.
    #[serde(skip_serializing_if = "Paths::is_empty")]
    pub removed: Paths,
    /// The hidden paths that it has changed, each with a keyed digest of the stamp that it has left. [`Self::ALL`]: also others.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub changed: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Extent::is_unknown")]
    pub extent: Extent,
    /// The name of a program that was not observed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub unseen: String,
    /// The keyed digests of the values of its secrets.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub secrets: BTreeSet<String>,
}

impl Reads {
    /// Stands for all variables, or all parameters.
    pub const ALL: &'static str = "*";
    /// Stands for the variables that were set at that time. A library has listed them during its import.
    pub const LISTED: &'static str = "**";
    /// Stands for the variables that shells and the C library read by themselves.
    pub const IMPLICIT: &'static str = "***";
    /// Among the variables, the path of the program with this name.
    pub const INTERPRETER: &'static str = "python3";

    /// Returns the record of an attempt that was not observed.
    #[must_use]
    pub fn unknown() -> Self {
        let mut reads = Self {
            files: Paths::all(),
            ..Self::default()
        };
        reads.add_unseen_program();
        reads
    }

    /// Returns what a run stores if its definition has this format. A replica of release 0.6 can hold format 1.
    pub(super) fn in_format(&self, format: u16) -> Cow<'_, Self> {
        let mut reads = Cow::Borrowed(self);
        if format == FORMAT_1 {
            let reads = reads.to_mut();
            (reads.unseen, reads.secrets) = Default::default();
            reads.outside.append(&mut reads.originals);
        }
        reads
    }

    /// Adds what a program may do without a trace: all but opening files of the project.
    pub fn add_unseen_program(&mut self) {
        (self.probed, self.removed) = (Paths::all(), Paths::all());
        self.variables.insert(Self::ALL.to_owned());
    }

    /// Notes a path that the attempt has changed, and the stamp that it has left.
    pub fn add_change(&mut self, path: &str, stamp: &str, key: &NameKey) {
        match self.changed.len() < MAX_ENTRIES {
            true => self.changed.insert(key.hide(path), key.digest(stamp)),
            false => self.changed.insert(Self::ALL.to_owned(), String::new()),
        };
    }

    /// Notes a file that exists, and that the attempt has changed.
    pub fn add_touched(&mut self, path: &str) {
        if self.touched.len() < MAX_ENTRIES && !self.written.contains(path) {
            self.touched.insert(path.to_owned());
        }
    }

    /// Returns the record for a cached step. It has no effects, so the files that it has written do not matter.
    #[must_use]
    pub fn without_effects(mut self) -> Self {
        (self.written, self.touched) = Default::default();
        self
    }

    /// Returns the paths whose present state the judge needs.
    pub fn stamped(&self) -> impl Iterator<Item = &String> {
        let all = self.outside.keys().chain(self.packages.keys());
        all.chain(self.originals.keys())
            .chain(&self.written)
            .chain(&self.touched)
            .filter(|it| it.starts_with('/'))
    }

    /// Adds the outside data and the variables of the checkpoint that this attempt has continued. Its own stamps come first.
    #[must_use]
    pub fn after(mut self, checkpoint: Option<Self>) -> Self {
        let saved = checkpoint.unwrap_or_default();
        if saved.extent == Extent::Partial {
            (self.extent, self.unseen) = (saved.extent, saved.unseen);
        }
        self.variables.extend(saved.variables);
        self.parameters.extend(saved.parameters);
        self.outside = saved.outside.into_iter().chain(self.outside).collect();
        self.originals = saved.originals.into_iter().chain(self.originals).collect();
        self.packages = saved.packages.into_iter().chain(self.packages).collect();
        if self.outside.len() + self.originals.len() > MAX_OUTSIDE {
            (self.outside, self.originals) = Default::default();
            self.add_unlisted_data();
        }
        self.within_limit()
    }

    /// Returns a wider record if this one exceeds [`MAX_BYTES`].
    #[must_use]
    pub fn within_limit(self) -> Self {
        match serde_json::to_vec(&self).is_ok_and(|it| it.len() <= MAX_BYTES) {
            true => self,
            false => self.without_names(),
        }
    }

    /// Adds outside data that no comparison finds unchanged.
    pub fn add_unlisted_data(&mut self) {
        self.add_unseen_program();
        let name = "(one that Meson could not list)".to_owned();
        self.outside.insert(name, String::new());
    }

    /// Returns all paths and names that the step has chosen.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let paths = [&self.files, &self.probed, &self.removed]
            .into_iter()
            .flat_map(Paths::iter);
        let sets = [
            &self.parameters,
            &self.variables,
            &self.written,
            &self.touched,
        ]
        .into_iter()
        .flatten();
        let stamped = [&self.outside, &self.originals, &self.packages];
        let stamped = stamped.into_iter().flat_map(BTreeMap::keys);
        paths.chain(sets.chain(stamped).map(String::as_str))
    }

    /// Returns a wider record that has no path or name of this one.
    #[must_use]
    pub fn without_names(self) -> Self {
        let mut reads = Self::unknown();
        reads.parameters.insert(Self::ALL.to_owned());
        reads.secrets = self.secrets;
        if !self.shell.is_empty() || !self.outside.is_empty() || !self.originals.is_empty() {
            reads.add_unlisted_data();
        }
        reads
    }

    /// Returns whether the attempt may have read a parameter. Without a key, only those count that its run had.
    pub(super) fn has_parameter(&self, name: &str, key: Option<&NameKey>) -> bool {
        let list = self.parameters.iter().map(String::as_str);
        let search = key.map_or(Search::Plain, |key| Search::new(Some(key), list));
        self.parameters.contains(Self::ALL)
            || search.finds(&Self::variable_of(name), |it| self.parameters.contains(it))
    }

    /// Returns the name by which [`Self::parameters`] knows a parameter.
    #[must_use]
    pub fn variable_of(parameter: &str) -> String {
        parameter.to_ascii_uppercase().replace('-', "_")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_above_the_limit_of_bytes_is_unknown() {
        let mut reads = Reads::default();
        reads.probed.add(&"a".repeat(MAX_BYTES / 2));
        assert_eq!(reads.clone().within_limit(), reads);
        reads.probed.add(&"b".repeat(MAX_BYTES / 2));
        let wider = reads.within_limit();
        assert_eq!(
            (&wider.files, &wider.probed),
            (&Paths::all(), &Paths::all())
        );
        assert!(wider.has_parameter("rate", None));
    }

    #[test]
    fn many_paths_stay_covered_within_the_limit() {
        let mut paths = Paths::default();
        let images = (0..100_000).map(|it| format!("data/images/{}/{it}.png", it % 1_000));
        let all = Vec::from_iter(["train.py".to_owned()].into_iter().chain(images));
        all.iter().for_each(|it| paths.add(it));
        assert!(paths.iter().count() <= MAX_ENTRIES);
        assert!(all.iter().all(|it| paths.covers(it)));
        assert!(!paths.covers("report.py") && !paths.covers("data/images2"));
        (0..MAX_ENTRIES).for_each(|it| paths.add(&format!("{it}.txt")));
        assert_eq!(paths, Paths::all());
    }
}
