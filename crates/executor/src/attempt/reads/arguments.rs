//! Counts a file that an argument of a step names as read, unless the step writes it. That covers most programs that are not observed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use meson_core::expression::{Piece, ResolvedText};
use meson_core::run::judge::Sight;
use meson_core::run::name_key::NameKey;
use meson_core::run::reads::{Extent, MAX_ENTRIES, MAX_OUTSIDE, Reads};
use meson_core::run::{LaunchKind, LaunchSpec};
use meson_protocol::stamps;
use serde_json::Value;

/// `PATH_MAX` of Linux.
const MAX_PATH: usize = 4_096;

/// The absolute paths in the arguments of a step, with their state before its start.
#[derive(Debug, Clone, Default)]
pub struct Named {
    paths: Vec<String>,
    before: Vec<Sight>,
    is_cut: bool,
}

fn add_texts<'v>(value: &'v Value, found: &mut BTreeSet<&'v str>) {
    match value {
        Value::String(text) => drop(found.insert(text)),
        Value::Array(all) => all.iter().for_each(|it| add_texts(it, found)),
        Value::Object(all) => all.values().for_each(|it| add_texts(it, found)),
        _ => {}
    }
}

fn texts_of(spec: &LaunchSpec) -> BTreeSet<&str> {
    let mut found = BTreeSet::new();
    let values = spec.inputs.values().chain(spec.items.values());
    values.for_each(|it| add_texts(it, &mut found));
    let command: Vec<&ResolvedText> = match &spec.kind {
        LaunchKind::Shell(text) => vec![text],
        LaunchKind::Argv(words) | LaunchKind::Spark { args: words, .. } => words.iter().collect(),
        _ => Vec::new(),
    };
    let folder = spec.workdir.iter().flat_map(|it| &it.in_place);
    found.extend(folder.map(|it| it.path.as_str()));
    let pieces = command.into_iter().chain(spec.env.values());
    for piece in pieces.flat_map(|it| &it.0) {
        if let Piece::Text(text) = piece {
            found.insert(text);
            found.extend(text.split_once('=').map(|it| it.1));
            found.extend(text.split(['"', '\'']));
            found.extend(text.split(|it: char| it.is_whitespace() || "=\"'<>|;&(),".contains(it)));
        }
    }
    found
}

impl Named {
    /// `own` are the folders of Meson.
    pub fn of(spec: &LaunchSpec, own: &[PathBuf]) -> Self {
        let is_outside = |path: &&str| {
            let is_path = path.starts_with('/') && path.len() < MAX_PATH;
            is_path
                && !path.ends_with(['/', '*'])
                && !path.contains(['\0', '\n'])
                && !meson_observer::entry::is_of_system(path.as_bytes())
                && !own.iter().any(|it| Path::new(path).starts_with(it))
        };
        let texts = texts_of(spec).into_iter();
        let texts = texts.map(|it| it.strip_prefix("file://").unwrap_or(it));
        let mut paths = texts.filter(is_outside).map(str::to_owned);
        Self {
            paths: paths.by_ref().take(MAX_ENTRIES).collect(),
            before: Vec::new(),
            is_cut: paths.next().is_some(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Must be called before the step starts. Blocks the thread.
    #[must_use]
    pub fn with_stamps(mut self, key: &NameKey) -> Self {
        self.before = stamps::all(self.paths.clone(), key);
        self
    }

    /// Adds the files to the record of the step. Blocks the thread.
    pub(super) fn add_to(&self, reads: &mut Reads, key: &NameKey) {
        let mut is_whole = !self.is_cut;
        for (path, before) in self.paths.iter().zip(&self.before) {
            let before = match before {
                Sight::Found(stamp) => stamp,
                Sight::Unreadable => continue,
                // The file system hangs.
                Sight::Unchecked(_) => {
                    is_whole = false;
                    continue;
                }
            };
            match stamps::of(path).filter(|_| Path::new(path).is_file()) {
                Some(now) if now != *before => {
                    reads.add_change(path, &now.text, key);
                    reads.add_touched(path);
                }
                Some(_) if reads.outside.len() >= MAX_OUTSIDE => is_whole = false,
                Some(now) => drop(reads.outside.entry(path.clone()).or_insert(now.text)),
                None if before.changed_at.is_some() && !Path::new(path).exists() => {
                    reads.add_change(path, stamps::MISSING, key);
                }
                None => {}
            }
        }
        if !is_whole {
            reads.extent = Extent::Partial;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::spec;

    #[test]
    fn named_file_is_read_unless_it_changes() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| format!("{}/{name}", folder.path().display());
        let [input, quoted, log, new] = ["in.csv", "a b", "log", "new"].map(path);
        for file in [&input, &quoted, &log] {
            std::fs::write(file, "1").unwrap();
        }
        let command = format!("/bin/sh --in={input} '{quoted}' {} >>{log} {new}", path(""));
        let key = NameKey::new([1; 32]);
        let named = Named::of(&spec("a-1.fit.1", &command), &[]).with_stamps(&key);
        for file in [&log, &new] {
            std::fs::write(file, "22").unwrap();
        }
        let mut reads = Reads::default();
        named.add_to(&mut reads, &key);
        assert_eq!(Vec::from_iter(reads.outside.into_keys()), [quoted, input]);
        let changed = BTreeSet::from_iter(reads.changed.into_keys());
        assert_eq!(changed, [log, new].map(|it| key.hide(&it)).into());
    }
}
