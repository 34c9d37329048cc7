//! Finds the record of the last release, and compares it with the present.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use meson_tests::root;

/// Returns the version and the revision of the last release.
pub(super) fn release() -> (&'static str, &'static str) {
    let line = include_str!("../../../chaos/previous-release");
    line.trim().split_once(' ').unwrap()
}

/// Returns the path of a file or folder in its record.
pub(super) fn recorded(name: &str) -> PathBuf {
    root().join("tests/released").join(release().0).join(name)
}

/// Returns the files and folders in a folder, sorted.
pub(super) fn entries(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// Returns the files in a folder that have this ending. There must be at least one.
pub(super) fn with_ending(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let mut files = entries(folder);
    files.retain(|file| file.extension().is_some_and(|it| it == ending));
    assert!(!files.is_empty(), "{} has no .{ending}", folder.display());
    files
}

/// Returns the text of a record, which must not be empty.
pub(super) fn read(file: &Path) -> String {
    let name = file.display();
    let text = std::fs::read_to_string(file);
    let text = text.unwrap_or_else(|error| panic!("cannot read {name}: {error}"));
    assert!(!text.is_empty(), "{name} is empty");
    text
}

pub(super) fn lines(text: &str) -> BTreeSet<String> {
    text.lines().map(str::to_owned).collect()
}

/// Fails if the present lacks a line that was recorded in `file`. Further lines are allowed.
pub(super) fn assert_kept(file: &Path, recorded: &BTreeSet<String>, present: &BTreeSet<String>) {
    let missing: Vec<&String> = recorded.difference(present).collect();
    assert!(
        missing.is_empty(),
        "the present code breaks {}; it lacks {missing:#?}; restore these, or record an intended break as in tests/released/README.md",
        file.display()
    );
}
