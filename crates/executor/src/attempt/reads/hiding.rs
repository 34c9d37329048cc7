//! Removes the text from a record that may be a secret.
//!
//! A mask cannot find a value that a program has cut or encoded. So a name stays only if it has another source than the program:
//!
//! | name | stays if |
//! |---|---|
//! | path of the project | the project had it before the step started |
//! | parameter | the run has it |
//! | installed package | it exists |
//! | other outside path | it exists, and the step has no secrets. With them, the step may have created it |
//! | variable, deleted or changed path | never |
//!
//! A [`NameKey`] hides all other names. If the coordinator has sent none, the record becomes wider instead.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::path::Path;

use meson_core::run::name_key::{NameKey, is_hidden};
use meson_core::run::reads::{Paths, Reads};
use meson_protocol::stamps;

use super::Setting;

/// Hides the paths. `is_of_project` says whether the project had a path.
pub(super) fn paths(reads: &mut Reads, setting: &Setting, is_of_project: impl Fn(&str) -> bool) {
    let (key, probed) = (setting.key.as_ref(), take(&mut reads.probed));
    let (known, tried): (Vec<_>, Vec<_>) = probed
        .iter()
        .partition(|it| it.is_empty() || is_of_project(it));
    // The empty path is first, and would keep the others out.
    known.into_iter().rev().for_each(|it| reads.probed.add(it));
    for path in tried {
        let hidden = key.map(|key| key.hide(path));
        reads.probed.add(&hidden.unwrap_or_default());
    }
    match key {
        Some(key) => hide_outside(reads, key, setting.has_secrets),
        None => widen_outside(reads, setting.has_secrets),
    }
}

fn hide_outside(reads: &mut Reads, key: &NameKey, has_secrets: bool) {
    let hide = |stamped: BTreeMap<String, String>, hides_all: bool| {
        let entries = stamped.into_iter().map(|(path, stamp)| {
            let kept = match hides_all && path.starts_with('/') {
                true => 0,
                false => existing(&path, &stamp).len(),
            };
            let path = format!("{}{}", &path[..kept], key.hide(&path[kept..]));
            // The stamp of a folder is a plain digest of its names.
            match is_hidden(&path) && !stamp.is_empty() {
                true => (path, key.digest(&stamp)),
                false => (path, stamp),
            }
        });
        BTreeMap::from_iter(entries)
    };
    reads.outside = hide(take(&mut reads.outside), has_secrets);
    reads.originals = hide(take(&mut reads.originals), has_secrets);
    reads.packages = hide(take(&mut reads.packages), false);
    for path in take(&mut reads.removed).iter() {
        reads.removed.add(&key.hide(path));
    }
    if has_secrets {
        for files in [&mut reads.written, &mut reads.touched] {
            *files = files.iter().map(|it| key.hide(it)).collect();
        }
    }
}

fn widen_outside(reads: &mut Reads, has_secrets: bool) {
    if !reads.removed.is_empty() {
        reads.removed = Paths::all();
    }
    reads
        .packages
        .retain(|path, stamp| existing(path, stamp) == path);
    if has_secrets && !(reads.outside.is_empty() && reads.written.is_empty()) {
        (reads.outside, reads.written) = Default::default();
        return reads.add_unlisted_data();
    }
    for (path, stamp) in take(&mut reads.outside) {
        let start = existing(&path, &stamp);
        if start == path {
            reads.outside.insert(path, stamp);
            continue;
        }
        // The names in this folder change when the path appears.
        let end = if Path::new(start).is_file() { "" } else { "/" };
        let listing = format!("{start}{end}");
        let stamp = stamps::of(&listing).map(|it| it.text).unwrap_or_default();
        reads.outside.entry(listing).or_insert(stamp);
    }
}

/// Returns the longest start of an absolute path that exists, or all of it if its stamp is that of a file or folder.
fn existing<'p>(path: &'p str, stamp: &str) -> &'p str {
    let exists = |path: &str| Path::new(path).symlink_metadata().is_ok();
    // Only the entry of `Reads::add_unlisted_data` is not absolute.
    let is_found = !path.starts_with('/') || !["", stamps::MISSING].contains(&stamp);
    if is_found || exists(path.trim_end_matches("**")) {
        return path;
    }
    let starts = path.match_indices('/').skip(1).map(|(end, _)| &path[..end]);
    starts.take_while(|it| exists(it)).last().unwrap_or("")
}

/// Returns the names of variables or parameters for a record. Those that are not `is_known` are hidden.
pub fn names(
    read: BTreeSet<String>,
    key: Option<&NameKey>,
    is_known: impl Fn(&str) -> bool,
) -> BTreeSet<String> {
    let hide = |name: String| match key {
        _ if [Reads::ALL, Reads::IMPLICIT].contains(&&*name) || is_known(&name) => name,
        Some(key) => key.hide(&name),
        None => Reads::ALL.to_owned(),
    };
    read.into_iter().map(hide).collect()
}

#[cfg(test)]
mod tests {
    use meson_core::units::Timestamp;

    use super::*;

    #[test]
    fn without_a_key_folders_stand_for_missing_paths() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().display().to_string();
        let mut tried = Reads::default();
        tried.probed.add("conf.ini");
        tried.probed.add("hunter");
        tried.removed.add("/hunter");
        let missing = (format!("{root}/hunter/a"), stamps::MISSING.to_owned());
        (tried.outside, tried.packages) = ([missing.clone()].into(), [missing].into());
        let hidden = |has_secrets| {
            let setting = Setting {
                is_python: true,
                is_gang: false,
                is_resumed: false,
                has_old_files: false,
                is_real_folder: false,
                work: Vec::new(),
                original: None,
                is_in_place: false,
                started_at: Timestamp(0),
                shell: None,
                has_outside: true,
                named: Default::default(),
                own: Vec::new(),
                key: None,
                has_secrets,
            };
            let mut reads = tried.clone();
            paths(&mut reads, &setting, |it| it == "conf.ini");
            assert!(reads.names().all(|it| !it.contains("hunter")));
            assert!(reads.probed.covers("hunter"));
            reads
        };
        assert_eq!(Vec::from_iter(hidden(true).outside.values()), [""]);
        let (reads, listing) = (hidden(false), format!("{root}/"));
        assert!(reads.probed.names("conf.ini"));
        assert_eq!(reads.outside[&listing], stamps::of(&listing).unwrap().text);
        let read = ["hunter", "RATE"].map(str::to_owned).into();
        let kept = names(read, None, |it| it == "RATE");
        assert_eq!(Vec::from_iter(kept), [Reads::ALL, "RATE"]);
    }
}
