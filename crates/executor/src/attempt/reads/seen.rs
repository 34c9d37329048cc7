//! Sorts the entries of a log. It uses no file, and its memory has a limit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use meson_core::run::reads::{MAX_ENTRIES, MAX_OUTSIDE, Paths, Reads};
use meson_observer::entry::{self as kind, PER_FOLDER};
use meson_protocol::shell;

use super::Setting;
use super::log::Entry;

const MAX_PATHS: usize = 20_000;
/// The limit for each kind of change. They are only samples.
const MAX_CHANGES: usize = 1_000;
/// Python starts these during imports. They only describe the machine. The loader is what `ldd` starts.
const ASK_THE_SYSTEM: [&str; 3] = ["uname", "ldconfig", "ld-linux"];

#[derive(Debug, Default)]
pub(super) struct Seen {
    /// Grows with each entry that matters.
    pub(super) version: u64,
    /// Whether the library has entered any process.
    pub(super) is_entered: bool,
    /// The interpreters of Python that have started, and those that report their variables.
    pythons: u32,
    pub(super) reporters: u32,
    has_other_program: bool,
    /// The name of a program that it has not entered.
    pub(super) unseen: Option<String>,
    /// Whether outside paths are missing.
    pub(super) is_cut: bool,
    pub(super) variables: BTreeSet<String>,
    pub(super) parameters: BTreeSet<String>,
    /// The paths of the project, without the folders that were only found.
    pub(super) probed: Paths,
    pub(super) found: BTreeSet<String>,
    /// Those below which it may have read the size of each file.
    pub(super) trees: Paths,
    pub(super) packages: BTreeSet<String>,
    /// In the forms of [`meson_protocol::stamps`]. True: its content was read.
    pub(super) outside: BTreeMap<String, bool>,
    /// The entries of `outside` that only stand for a look in the copy.
    pub(super) originals: BTreeSet<String>,
    pub(super) created: BTreeSet<String>,
    /// With their stamps before the first write.
    pub(super) updated: BTreeMap<String, String>,
    /// The paths that were created, moved or deleted.
    pub(super) changed: BTreeSet<String>,
    pub(super) removed: Paths,
    /// The unsent paths that a function names. True: it has looked for one.
    pub(super) unsent: BTreeMap<String, bool>,
}

/// Returns the part of a path that follows a folder and its slash.
pub fn below<'p>(path: &'p str, folder: &str) -> Option<&'p str> {
    match path.strip_prefix(folder)? {
        "" => Some(""),
        rest => rest.strip_prefix('/'),
    }
}

/// Returns each start of a path that ends with a slash, the shortest first.
pub fn folders_of(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').map(|(end, _)| &path[..=end])
}

/// Leaves out the root, and the folder or tree itself.
fn folders_around(path: &str) -> impl Iterator<Item = &str> {
    folders_of(path.trim_end_matches("**").trim_end_matches('/')).skip(1)
}

impl Seen {
    /// Returns whether the variables that were reported are all that the step has read.
    pub(super) fn has_all_variables(&self, setting: &Setting) -> bool {
        // The variables of Python's native code are unseen, which only a step in Python accepts.
        let has_reports = match setting.is_python {
            true => self.reporters >= self.pythons.max(1),
            false => self.pythons == 0,
        };
        has_reports && !self.has_other_program && self.unseen.is_none()
    }

    pub(super) fn add(&mut self, entry: Entry<'_>, setting: &Setting) {
        let text = String::from_utf8_lossy(entry.text);
        let name = text.rsplit('/').next().unwrap_or_default();
        match entry.kind {
            kind::STARTED | kind::UNSEEN
                if ASK_THE_SYSTEM.iter().any(|it| name.starts_with(it)) => {}
            kind::STARTED => {
                self.is_entered = true;
                self.pythons += u32::from(name.starts_with("python"));
                self.has_other_program |= !name.starts_with("python");
            }
            kind::REPORTING => {
                self.is_entered = true;
                self.variables.insert(Reads::IMPLICIT.to_owned());
            }
            kind::UNSEEN => drop(self.unseen.get_or_insert_with(|| name.to_owned())),
            kind::PYTHON => {
                // Until now, a shim of pyenv or the interpreter has searched for its own files.
                if self.reporters == 0 && setting.is_python {
                    (self.pythons, self.has_other_program) = (1, false);
                    self.outside.clear();
                    self.variables.clear();
                }
                self.reporters += 1;
            }
            kind::VARIABLE => self.add_variable(&text),
            kind::UNSENT => drop(self.unsent.insert(text.into_owned(), false)),
            kind::CLIMBED | kind::SEARCHED => return,
            _ if let Some(inside) = setting.in_project(&text) => {
                self.add_of_project(entry.kind, inside);
                let is_look =
                    matches!(entry.kind, kind::MISSED | kind::LISTED) && setting.has_outside;
                if let Some(original) = setting.original.as_ref().filter(|_| is_look) {
                    let path = format!("{original}/{inside}");
                    self.add_outside(entry, path.trim_end_matches('/').to_owned(), true, setting);
                }
            }
            _ if !setting.has_outside || setting.is_own(&text) => return,
            kind::PACKAGE => drop(self.packages.insert(text.into_owned())),
            // SQLite and Java share memory through these.
            _ if text.ends_with("-shm") || text.contains("/hsperfdata_") => return,
            _ => self.add_outside(entry, text.into_owned(), false, setting),
        }
        self.version += 1;
    }

    fn add_variable(&mut self, name: &str) {
        if let Some(parameter) = name.strip_prefix("MESON_PARAM_") {
            let names = [parameter, parameter.trim_end_matches("_FILE")];
            self.parameters.extend(names.map(str::to_owned));
        } else if shell::is_passed(name) {
            let is_full = self.variables.len() >= MAX_ENTRIES;
            self.variables
                .insert(if is_full { Reads::ALL } else { name }.to_owned());
        }
    }

    pub(super) fn add_of_project(&mut self, kind: u8, path: &str) {
        match kind {
            // inotify has the opened files.
            kind::FOUND if !path.is_empty() && self.found.len() < MAX_ENTRIES => {
                self.found.insert(path.to_owned());
            }
            kind::FOUND if path.is_empty() => {}
            kind::FOUND | kind::TREE => {
                self.probed.add(path);
                self.trees.add(path);
            }
            kind::MISSED | kind::LISTED | kind::MADE | kind::REMOVED => self.probed.add(path),
            _ => {}
        }
        for (unsent, is_missed) in &mut self.unsent {
            *is_missed |= kind == kind::MISSED && below(path, unsent).is_some();
        }
    }

    fn add_outside(
        &mut self,
        entry: Entry<'_>,
        path: String,
        is_original: bool,
        setting: &Setting,
    ) {
        let has_room = self.changed.len() < MAX_CHANGES && self.updated.len() < MAX_CHANGES;
        let (path, is_read) = match entry.kind {
            kind::UPDATED if has_room => {
                let before = || String::from_utf8_lossy(entry.before).into_owned();
                self.updated.entry(path).or_insert_with(before);
                return;
            }
            kind::CREATED | kind::MADE | kind::REMOVED if has_room => {
                match entry.kind {
                    kind::CREATED => drop(self.created.insert(path.clone())),
                    // The end of a temporary file matters to no other step.
                    kind::REMOVED if self.created.remove(&path) => {}
                    kind::REMOVED => self.removed.add(&path),
                    _ => {}
                }
                self.changed.insert(path);
                return;
            }
            kind::REMOVED => return self.removed.add(&path),
            kind::UPDATED | kind::CREATED | kind::MADE => return,
            // What the step has created is not its input. `realpath` probes the folders around those of Meson.
            _ if self.created.contains(&path) => return,
            kind::FOUND if setting.own.iter().any(|it| it.starts_with(&path)) => return,
            kind::LISTED => (path + "/", true),
            kind::TREE if Path::new(&path).parent().is_some() => (path + "/**", true),
            other => (path, other == kind::READ),
        };
        // No stamp finds a path that is not UTF-8.
        self.is_cut |= is_read && str::from_utf8(entry.text).is_err();
        if !self.is_cut {
            if !is_original {
                self.originals.remove(&path);
            } else if !self.outside.contains_key(&path) && self.originals.len() < MAX_OUTSIDE {
                self.originals.insert(path.clone());
            }
            *self.outside.entry(path).or_default() |= is_read;
        }
        if self.outside.len() > MAX_PATHS {
            self.condense();
            self.is_cut |= self.outside.len() > MAX_PATHS / 2;
        }
    }

    /// Removes the outside paths that a tree covers. If many remain, it replaces the full folders by trees.
    pub(super) fn condense(&mut self) {
        self.remove_covered();
        if self.outside.len() <= MAX_OUTSIDE / 2 {
            return;
        }
        let mut names = BTreeMap::<&str, BTreeSet<&str>>::new();
        for path in self.outside.keys() {
            for folder in folders_around(path) {
                let name = path[folder.len()..].split('/').next();
                names.entry(folder).or_default().extend(name);
            }
        }
        let full = names.iter().filter(|it| it.1.len() > PER_FOLDER);
        let trees = Vec::from_iter(full.map(|it| (format!("{}**", it.0), true)));
        self.outside.extend(trees);
        self.remove_covered();
    }

    fn remove_covered(&mut self) {
        let trees = self.outside.keys().filter_map(|it| it.strip_suffix("**"));
        let trees = BTreeSet::from_iter(trees.map(str::to_owned));
        self.outside
            .retain(|path, _| !folders_around(path).any(|it| trees.contains(it)));
    }
}
