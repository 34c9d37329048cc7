//! Says how the copy of the project has differed from the real folder for a script.
//!
//! A program may try a password as a path. So a warning names only paths that exist, or that the client has listed as unsent.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};

use meson_protocol::files::open_file;

use super::written::{Files, Kind};
use crate::attempt::layout::{EXCEPTION, FUNCTION_TIME, Layout, SOCKET, WARNING};
use crate::attempt::reads::Misses;

/// The file in a bundle with the paths that it lacks, each with a zero byte. One that ends with `/` stands for all below it.
/// The absolute one is the real folder.
const UNSENT: &str = ".meson-unsent";
const MAX_LIST_BYTES: u64 = 4 << 20;
const NAMED: usize = 5;
const IN_PLACE: &str = "add --in-place to a command, or in_place=True to a Script";

/// The surroundings of the copy before the script starts.
#[derive(Debug, Default)]
pub(super) struct Surroundings {
    unsent: BTreeSet<String>,
    real_folder: Option<PathBuf>,
    /// The names in the folder above the copy.
    above: BTreeSet<OsString>,
}

fn names_in(folder: &Path) -> BTreeSet<OsString> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|it| it.file_name()).collect()
}

fn has(files: &Files, name: &str) -> bool {
    let next = files.range(PathBuf::from(name)..).next();
    next.is_some_and(|it| it.0.starts_with(name))
}

/// Returns the outermost folder around a path that the copy has lacked, because the script will need its other files too.
fn outermost(path: String, had: &Files) -> String {
    let mut around = path.match_indices('/').map(|(at, _)| &path[..=at]);
    let lacked = around.find(|it| !it.starts_with("../") && !has(had, it));
    lacked.map(str::to_owned).unwrap_or(path)
}

impl Surroundings {
    /// Takes the list out of the copy. The user has chosen the content of the `filled` paths.
    pub(super) fn take(layout: &Layout, filled: &[&PathBuf]) -> Self {
        let (file, mut list) = (layout.work().join(UNSENT), String::new());
        if open_file(&file)
            .is_ok_and(|it| it.take(MAX_LIST_BYTES).read_to_string(&mut list).is_ok())
        {
            let _ = fs::remove_file(file);
        }
        let is_unsent = |it: &&str| !filled.iter().any(|path| Path::new(it).starts_with(path));
        let (real, unsent): (Vec<_>, Vec<_>) = list
            .split_terminator('\0')
            .filter(is_unsent)
            .partition(|it| it.starts_with('/'));
        let mut above = names_in(layout.root());
        above.extend([EXCEPTION, FUNCTION_TIME, SOCKET, WARNING, "kept"].map(OsString::from));
        Self {
            unsent: unsent.into_iter().map(str::to_owned).collect(),
            real_folder: real.first().map(PathBuf::from),
            above,
        }
    }

    fn below<'s>(&'s self, folder: &'s str) -> impl Iterator<Item = &'s str> {
        let later = self.unsent.range(folder.to_owned()..);
        later.map_while(move |it| it.strip_prefix(folder))
    }

    /// Returns the name of the unsent file or folder that a missed path means.
    fn missed(&self, path: &str) -> Option<String> {
        let folder = format!("{path}/");
        if self.below(&folder).next().is_some() {
            return Some(folder);
        }
        let around = path.match_indices('/').map(|(at, _)| &path[..=at]);
        around
            .chain([path])
            .find_map(|it| self.unsent.get(it))
            .cloned()
    }

    /// Returns the names that a listing has lacked. Programs usually skip hidden ones.
    fn unlisted(&self, folder: &str, had: &Files) -> BTreeSet<String> {
        let start = if folder.is_empty() {
            String::new()
        } else {
            format!("{folder}/")
        };
        if self.unsent.contains(&start) {
            return [start].into();
        }
        let names = self.below(&start).filter(|it| !it.starts_with('.'));
        let names =
            names.filter_map(|it| Some(format!("{start}{}", it.split_inclusive('/').next()?)));
        names.filter(|it| !has(had, it)).collect()
    }

    /// Returns what the script has done. `had` are its files at the start.
    pub(super) fn warnings(
        &self,
        layout: &Layout,
        had: &Files,
        misses: &Misses,
        is_python: bool,
    ) -> Vec<String> {
        let mut lacked = BTreeSet::from_iter(
            misses
                .missed
                .iter()
                .filter_map(|it| self.missed(it))
                .map(|it| outermost(it, had)),
        );
        lacked.extend(misses.listed.iter().flat_map(|it| self.unlisted(it, had)));
        let created = names_in(layout.root()).into_iter();
        let created = created.filter(|it| !self.above.contains(it));
        let mut lost = BTreeSet::from_iter(created.map(|it| format!("../{}", it.display())));
        let exists = |it: &&String| layout.work().join(it).exists();
        lost.extend(misses.written_above.iter().filter(exists).cloned());
        // It has probed the places of its outputs.
        lacked.retain(|it| !lost.contains(it.trim_end_matches('/')));
        let is_above = lacked.iter().any(|it| it.starts_with("../"));

        let mut warnings = Vec::new();
        if !lacked.is_empty() {
            let remedy = if is_above {
                ""
            } else {
                "send them with --data, or "
            };
            let names = some_of(&lacked);
            warnings.push(format!(
                "looked for files that were not sent: {names}; {remedy}{IN_PLACE}"
            ));
        }
        if misses.has_looked_above && !is_above && lost.is_empty() {
            warnings.push(format!(
                "missed a file above its folder, where the copy has none; {IN_PLACE}"
            ));
        }
        if !lost.is_empty() {
            let names = some_of(&lost);
            warnings.push(format!(
                "wrote outside of its copy, so these files are lost: {names}; {IN_PLACE}"
            ));
        }
        let real = self.real_folder.iter();
        let in_real = real.flat_map(|real| {
            misses
                .written
                .iter()
                .filter(|it| it.exists())
                .filter_map(move |it| it.strip_prefix(real).ok())
        });
        let in_real = in_real.filter_map(|it| Some(it.iter().next()?.display().to_string()));
        let in_real = BTreeSet::from_iter(in_real);
        if !in_real.is_empty() {
            let names = some_of(&in_real);
            warnings.push(format!("wrote to your real folder by an absolute path, so the run does not keep this: {names}; {IN_PLACE}"));
        }
        // Meson has not seen whether it has looked for them first, as before a download.
        let is_made_again = |it: &&String| {
            !is_python
                && !it.starts_with("../")
                && !has(had, it)
                && layout.work().join(it).is_file()
        };
        let made_again = BTreeSet::from_iter(self.unsent.iter().filter(is_made_again).cloned());
        if !made_again.is_empty() {
            let names = some_of(&made_again);
            warnings.push(format!("created files that your folder has already, and that were not sent: {names}; if it would use yours, {IN_PLACE}"));
        }
        if misses.has_used_other_copy {
            warnings.push(format!(
                "used an absolute path into the copy of another attempt, which is deleted; {IN_PLACE}"
            ));
        }
        warnings
    }
}

/// Returns a warning if the kept files of an earlier run have replaced or deleted files of the project.
pub(super) fn replaced(before: &Files, after: &Files) -> Option<String> {
    let files = before.iter().filter(|it| it.1.kind != Kind::Folder);
    let replaced =
        files.filter(|(name, file)| after.get(*name).is_none_or(|it| it.differs(file, true)));
    let names = some_of(&replaced.map(|it| it.0.display().to_string()).collect());
    (!names.is_empty()).then(|| {
        format!(
            "gets these files as the earlier run has left them, without your later edits: {names}"
        )
    })
}

/// Leaves out the paths in a named folder.
fn some_of(paths: &BTreeSet<String>) -> String {
    let is_in_other = |path: &&String| {
        let mut around = path.trim_end_matches('/').match_indices('/');
        around.any(|(at, _)| paths.contains(&path[..at]) || paths.contains(&path[..=at]))
    };
    let mut names = Vec::from_iter(paths.iter().filter(|it| !is_in_other(it)).cloned());
    if names.len() > NAMED {
        let more = names.split_off(NAMED).len();
        names.push(format!("and {more} more"));
    }
    names.join(", ")
}
