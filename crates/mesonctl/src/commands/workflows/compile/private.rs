//! Finds what a folder is sent without: `.git`, and untracked files with passwords or private keys.
//!
//! sdk/python/src/meson/_shipping/private.py has the same rules.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, symlink};
use std::path::{Component, Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use meson_dsl::{Compiled, Diagnostics, Files, Folder, Options};
use serde_json::json;
use tempfile::TempDir;

use super::python;
use crate::failure::Failure;

const SSH_KEYS: [&str; 4] = ["id_rsa", "id_dsa", "id_ecdsa", "id_ed25519"];
/// Only the small files among these are read, and those that other users cannot read.
const KEY_ENDINGS: [&str; 10] = [
    "", "asc", "bak", "json", "key", "old", "p8", "pem", "ppk", "txt",
];
const KEY_BYTES: u64 = 16 << 10;
/// A warning names this many paths after the first one.
const NAMED: usize = 20;

#[derive(Default)]
struct Private {
    /// The tracked paths, by folder.
    tracked: BTreeMap<PathBuf, BTreeSet<OsString>>,
    /// The paths that were left out.
    found: BTreeSet<PathBuf>,
}

impl Private {
    /// Returns whether a file, a folder or the target of a link is private.
    fn has(&mut self, path: &Path) -> bool {
        let (Some(name), Ok(meta)) = (path.file_name(), path.symlink_metadata()) else {
            return false;
        };
        if name == ".git" {
            return true;
        }
        if meta.is_symlink() {
            let real = path.canonicalize().unwrap_or_default();
            if real.iter().any(|it| it == ".git") {
                return !is_annexed(&real);
            }
            return real.is_file()
                && (self.has(&real) || (has_private_name(name) && !self.is_tracked(path)));
        }
        meta.is_file() && (has_private_name(name) || is_key(path, &meta)) && !self.is_tracked(path)
    }

    /// If git fails, no file counts as tracked.
    fn is_tracked(&mut self, file: &Path) -> bool {
        let folder = file.parent().unwrap_or(file);
        let tracked = self.tracked.entry(folder.to_owned()).or_insert_with(|| {
            let mut git = Command::new("git");
            let listed = git.args(["ls-files", "-z"]).current_dir(folder).output();
            let listed = listed.map(|it| it.stdout).unwrap_or_default();
            let paths = listed.split(|it| *it == 0);
            paths.map(|it| OsStr::from_bytes(it).to_owned()).collect()
        });
        file.file_name().is_some_and(|it| tracked.contains(it))
    }
}

/// Returns whether git-annex keeps the content of a tracked file at this path.
fn is_annexed(real: &Path) -> bool {
    real.to_string_lossy().contains("/.git/annex/objects/")
}

fn has_private_name(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    let after_env = name.strip_prefix(".env");
    after_env.is_some_and(|it| it == "rc" || it.starts_with(['.', '_', '-']))
        || [".env", ".p12", ".pfx"].iter().any(|it| name.ends_with(it))
        || SSH_KEYS.contains(&name.strip_suffix("_sk").unwrap_or(&name))
}

fn is_key(file: &Path, meta: &fs::Metadata) -> bool {
    let ending = file.extension().unwrap_or_default();
    let may_be_key = KEY_ENDINGS.iter().any(|it| ending == *it) || meta.mode() & 0o077 == 0;
    if meta.len() > KEY_BYTES || !may_be_key || ending == "py" {
        return false;
    }
    let is_in_label = |it: char| it.is_ascii_uppercase() || it.is_ascii_digit() || it == ' ';
    let begins_key = |text: &str| {
        let rest = text.strip_prefix("-----BEGIN ").unwrap_or_default();
        let label = rest.split(|it| !is_in_label(it)).next().unwrap_or_default();
        label.contains("PRIVATE KEY") || text.starts_with("PuTTY-User-Key-File-")
    };
    // The upload reports an unreadable file.
    let content = fs::read(file).unwrap_or_default();
    let content = String::from_utf8_lossy(&content);
    content.split(['\n', '"']).any(begins_key)
}

/// Lists the paths that are left out.
pub(super) fn warn(paths: &[PathBuf]) {
    let Some((first, others)) = paths.split_first() else {
        return;
    };
    let mut names = Vec::from_iter(others.iter().take(NAMED).map(|it| it.display().to_string()));
    if others.len() > NAMED {
        names.push(format!("and {} more", others.len() - NAMED));
    }
    let also = match others {
        [] => String::new(),
        _ => format!(" (also {})", names.join(", ")),
    };
    eprintln!(
        "warning: {} is not sent{also}, because it may have passwords or keys; use a secret for a password, or name the file itself in `files` or a parameter",
        first.display()
    );
}

/// The folder of a workflow file. Its listings lack the private files, but the workflow can name them.
struct Listings {
    folder: Folder,
    root: PathBuf,
    private: Mutex<Private>,
}

impl Listings {
    fn private(&self) -> MutexGuard<'_, Private> {
        self.private.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Files for Listings {
    fn size(&self, path: &Path) -> io::Result<u64> {
        self.folder.size(path)
    }

    fn bytes(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        self.folder.bytes(path, limit)
    }

    fn exists(&self, path: &Path) -> bool {
        self.folder.exists(path)
    }

    fn list(&self, path: &Path) -> Option<Vec<OsString>> {
        let (mut names, mut private) = (self.folder.list(path)?, self.private());
        let left_out = names.extract_if(.., |it| private.has(&self.root.join(path).join(it)));
        let left_out = Vec::from_iter(left_out.map(|it| path.join(it)));
        private.found.extend(left_out);
        Some(names)
    }
}

/// Compiles a workflow file. Also returns the paths that its folders are sent without.
pub(super) fn compile(
    file: &Path,
    options: &Options,
) -> Result<(Compiled, Vec<PathBuf>), Diagnostics> {
    let Ok((folder, name)) = Folder::of(file) else {
        // The compiler has the message for this error.
        return meson_dsl::compile_path(file, options).map(|it| (it, Vec::new()));
    };
    let listings = Listings {
        folder,
        root: Path::new(".").join(file.with_file_name("")),
        private: Mutex::default(),
    };
    let compiled = meson_dsl::compile(&name, &listings, options)?;
    let mut left_out = std::mem::take(&mut listings.private().found);
    left_out.retain(|it| !compiled.files.contains(it));
    Ok((compiled, Vec::from_iter(left_out)))
}

/// Returns a tree of links to those files of a folder that are sent. `None`: the path is sent as it is.
///
/// The rules of git apply if the folder has the `project`.
pub(super) fn mirror(path: &Path, project: Option<&Path>) -> Result<Option<TempDir>, Failure> {
    let failed = |error| Failure::input(format!("cannot read {}: {error}", path.display()));
    if !path.is_dir() {
        return Ok(None);
    }
    let root = path.canonicalize().map_err(failed)?;
    let project = project.and_then(|it| Path::new(".").join(it).canonicalize().ok());
    let allowed = project.filter(|it| it.starts_with(&root));
    let allowed = allowed.map(|_| paths_in(&root)).transpose()?;
    let mut private = Private::default();
    let entries = walk(&root, |entry| match &allowed {
        Some(allowed) => allowed.contains(entry),
        None => !(private.has(&root.join(entry)) && private.found.insert(path.join(entry))),
    });
    let entries = entries.map_err(failed)?;
    if allowed.is_none() && private.found.is_empty() {
        return Ok(None);
    }
    warn(&Vec::from_iter(private.found));
    link_all(&root, &entries).map(Some).map_err(failed)
}

/// Returns the files of a project, and the folders around them. Python applies the rules of git.
fn paths_in(root: &Path) -> Result<BTreeSet<PathBuf>, Failure> {
    let request = json!({ "paths_in": root.to_string_lossy() });
    let action = format!("apply .gitignore in {}", root.display());
    let remedy = "install it, or pass a folder within the project";
    python::ask(&request, &action, remedy).map(|it| it.0)
}

enum Entry {
    Folder,
    /// A link with this text stands for the entry.
    Link(PathBuf),
}

/// Returns the entries that are sent, each folder before its content. Follows the links that the upload follows.
fn walk(root: &Path, mut is_sent: impl FnMut(&Path) -> bool) -> io::Result<Vec<(PathBuf, Entry)>> {
    let (mut found, mut left) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(folder) = left.pop() {
        let real_folder = root.join(&folder).canonicalize()?;
        for child in fs::read_dir(&real_folder)? {
            let child = child?;
            let (name, path) = (folder.join(child.file_name()), child.path());
            if !is_sent(&name) {
                continue;
            }
            let stays = |text: &PathBuf| {
                let ups = text.components().filter(|it| *it == Component::ParentDir);
                let Ok(real) = path.canonicalize() else {
                    return true;
                };
                let is_inside = text.is_relative()
                    && ups.count() <= folder.components().count()
                    && real_folder == root.join(&folder);
                let mut around = folder
                    .ancestors()
                    .flat_map(|it| root.join(it).canonicalize());
                (is_inside && !is_annexed(&real)) || around.any(|it| it.starts_with(&real))
            };
            let entry = match fs::read_link(&path).ok().filter(stays) {
                Some(text) => Entry::Link(text),
                None if path.is_dir() => {
                    left.push(name.clone());
                    Entry::Folder
                }
                None => Entry::Link(path),
            };
            found.push((name, entry));
        }
    }
    Ok(found)
}

fn link_all(root: &Path, entries: &[(PathBuf, Entry)]) -> io::Result<TempDir> {
    let mirror = tempfile::tempdir()?;
    for (name, entry) in entries {
        let path = mirror.path().join(name);
        match entry {
            Entry::Link(text) => symlink(text, path)?,
            Entry::Folder => {
                let mode = root.join(name).metadata()?.mode();
                fs::DirBuilder::new().mode(mode | 0o700).create(path)?;
            }
        }
    }
    Ok(mirror)
}
