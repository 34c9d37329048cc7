//! Reads source files from a folder or from memory, and checks the paths in workflow files.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

/// A tree of files. All paths are relative to its root and do not contain `..`.
pub trait Files: Sync {
    /// Returns the size in bytes without reading the file.
    fn size(&self, path: &Path) -> io::Result<u64>;
    /// Fails if the file is larger than `limit` bytes.
    fn bytes(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>>;
    /// Fails if the file is larger than `limit` bytes, or neither UTF-8 nor UTF-16 with a byte order mark.
    fn read(&self, path: &Path, limit: u64) -> io::Result<String> {
        match encoding_rs::UTF_8.decode(&self.bytes(path, limit)?) {
            (text, _, false) => Ok(text.into_owned()),
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "it is not UTF-8 text",
            )),
        }
    }
    fn exists(&self, path: &Path) -> bool;
    /// Returns the names in a folder. `None`: the path is not a folder.
    fn list(&self, path: &Path) -> Option<Vec<OsString>>;
}

/// A folder on disk. Symbolic links that point outside of it are refused.
#[derive(Debug, Clone)]
pub struct Folder {
    root: PathBuf,
}

impl Folder {
    pub fn new(root: impl Into<PathBuf>) -> io::Result<Self> {
        let root: PathBuf = root.into();
        Ok(Self {
            root: root.canonicalize()?,
        })
    }

    /// Returns the folder that contains `file`, and the name of the file.
    pub fn of(file: &Path) -> io::Result<(Self, PathBuf)> {
        let name = file.file_name().ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidInput, "the path does not name a file")
        })?;
        let parent = file
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        Ok((Self::new(parent)?, PathBuf::from(name)))
    }

    fn locate(&self, path: &Path) -> io::Result<PathBuf> {
        let full = self.root.join(path).canonicalize()?;
        if full.starts_with(&self.root) {
            Ok(full)
        } else {
            Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "it is a link to a place outside of the workflow's folder",
            ))
        }
    }
}

impl Files for Folder {
    fn size(&self, path: &Path) -> io::Result<u64> {
        let meta = self.locate(path)?.metadata()?;
        if meta.is_file() {
            Ok(meta.len())
        } else {
            Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "it is not a file",
            ))
        }
    }

    fn bytes(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        // The file may have grown since `size` was called.
        std::fs::File::open(self.locate(path)?)?
            .take(limit + 1)
            .read_to_end(&mut bytes)?;
        if bytes.len() as u64 > limit {
            return Err(io::Error::new(
                io::ErrorKind::FileTooLarge,
                "it is too large",
            ));
        }
        Ok(bytes)
    }

    fn exists(&self, path: &Path) -> bool {
        self.locate(path).is_ok_and(|full| full.is_file())
    }

    fn list(&self, path: &Path) -> Option<Vec<OsString>> {
        let entries = self.locate(path).ok()?.read_dir().ok()?;
        Some(entries.flatten().map(|entry| entry.file_name()).collect())
    }
}

/// Files in memory, for tests and generated workflows.
#[derive(Debug, Clone, Default)]
pub struct Memory {
    files: BTreeMap<PathBuf, String>,
}

impl Memory {
    pub fn new() -> Self {
        Self::default()
    }

    #[must_use]
    pub fn with(mut self, path: impl Into<PathBuf>, text: impl Into<String>) -> Self {
        self.files.insert(path.into(), text.into());
        self
    }

    fn get(&self, path: &Path) -> io::Result<&String> {
        self.files
            .get(path)
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the file does not exist"))
    }
}

impl Files for Memory {
    fn size(&self, path: &Path) -> io::Result<u64> {
        Ok(self.get(path)?.len() as u64)
    }

    fn bytes(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let text = self.get(path)?;
        if text.len() as u64 > limit {
            return Err(io::Error::new(
                io::ErrorKind::FileTooLarge,
                "it is too large",
            ));
        }
        Ok(text.clone().into_bytes())
    }

    fn exists(&self, path: &Path) -> bool {
        self.files.contains_key(path)
    }

    fn list(&self, path: &Path) -> Option<Vec<OsString>> {
        let name = |file: &PathBuf| Some(file.strip_prefix(path).ok()?.iter().next()?.to_owned());
        let names: BTreeSet<OsString> = self.files.keys().filter_map(name).collect();
        (!names.is_empty()).then(|| names.into_iter().collect())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PathProblem {
    Empty,
    Absolute,
    Escapes,
}

impl PathProblem {
    /// Returns the message and the remedy.
    pub(crate) fn explain(self) -> (&'static str, &'static str) {
        match self {
            Self::Empty => ("the path is empty", "write a path relative to this file"),
            Self::Absolute => (
                "the path is absolute, but only files in the workflow's folder are copied to the agents",
                "copy the file into the workflow's folder, and write a path relative to this file",
            ),
            Self::Escapes => (
                "the path is outside of the workflow's folder",
                "move the file into the folder of the workflow file; only files there are copied to the agents",
            ),
        }
    }
}

/// Joins `folder` and `path`, and removes `.` and `..`.
pub(crate) fn resolve(folder: &Path, path: &str) -> Result<PathBuf, PathProblem> {
    if path.trim().is_empty() {
        return Err(PathProblem::Empty);
    }
    let mut parts: Vec<&std::ffi::OsStr> = folder.iter().collect();
    for component in Path::new(path).components() {
        match component {
            Component::CurDir => {}
            Component::Normal(part) => parts.push(part),
            Component::ParentDir => {
                parts.pop().ok_or(PathProblem::Escapes)?;
            }
            Component::RootDir | Component::Prefix(_) => return Err(PathProblem::Absolute),
        }
    }
    if parts.is_empty() {
        Err(PathProblem::Empty)
    } else {
        Ok(parts.iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolve_refuses_paths_outside_the_root() {
        let at = |folder: &str, path: &str| resolve(Path::new(folder), path);
        assert_eq!(at("", "a/./b.py"), Ok(PathBuf::from("a/b.py")));
        assert_eq!(at("lib", "../b.py"), Ok(PathBuf::from("b.py")));
        assert_eq!(at("lib", "../../b.py"), Err(PathProblem::Escapes));
        assert_eq!(at("", "/etc/passwd"), Err(PathProblem::Absolute));
        assert_eq!(at("", " "), Err(PathProblem::Empty));
    }

    #[test]
    fn links_out_of_the_folder_are_refused() {
        let outside = tempfile::tempdir().unwrap();
        std::fs::write(outside.path().join("secret"), "x").unwrap();
        let inside = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(outside.path().join("secret"), inside.path().join("link"))
            .unwrap();
        let folder = Folder::new(inside.path()).unwrap();
        assert!(!folder.exists(Path::new("link")));
        assert!(folder.read(Path::new("link"), 10).is_err());
    }
}
