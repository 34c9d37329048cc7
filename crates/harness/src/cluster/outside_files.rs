//! Finds the files outside of Meson that one run creates, and the next one only reads. No fault can meet their write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Libraries keep their own files in these folders.
const OF_LIBRARIES: [&str; 6] = [
    ".cache",
    ".config",
    ".local",
    "__pycache__",
    "node_modules",
    "site-packages",
];
const MOST_FILES: usize = 100_000;

#[derive(Default)]
pub(super) struct OutsideFiles {
    /// The files that any run has created, each with its step.
    created: BTreeMap<PathBuf, String>,
    /// Those that the newest run has written.
    written: BTreeSet<PathBuf>,
    read: BTreeSet<PathBuf>,
}

impl OutsideFiles {
    pub(super) fn begin_run(&mut self) {
        self.written.clear();
        self.read.clear();
    }

    /// Takes a write that has not begun. `step` returns `None` if no step makes it.
    pub(super) fn write(&mut self, path: &Path, step: impl FnOnce() -> Option<String>) {
        let is_of_library = path
            .iter()
            .any(|part| OF_LIBRARIES.iter().any(|it| part == *it));
        if self.created.len() < MOST_FILES && !is_of_library && !path.exists() {
            self.created.extend(step().map(|it| (path.to_owned(), it)));
        }
        if self.created.contains_key(path) {
            self.written.insert(path.to_owned());
        }
    }

    pub(super) fn read(&mut self, path: &Path) {
        self.read
            .extend(self.created.get_key_value(path).map(|it| it.0.clone()));
    }

    /// Returns the files that the newest run has got from an earlier one, each with the step that has created it.
    pub(super) fn left_over(&self) -> Vec<(String, PathBuf)> {
        let paths = self
            .read
            .difference(&self.written)
            .filter(|it| it.is_file());
        Vec::from_iter(paths.map(|it| (self.created[it].clone(), it.clone())))
    }
}
