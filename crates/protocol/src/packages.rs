//! Identifies an installed Python package by its content, because each agent has installed it at another time.
//!
//! An installer lists the files with their digests: <https://packaging.python.org/specifications/recording-installed-packages/>.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Mutex, PoisonError};

use sha2::{Digest, Sha256};

/// The digests by the first file and its version. An installer writes that file again.
static KNOWN: Mutex<BTreeMap<(String, String), Option<String>>> = Mutex::new(BTreeMap::new());
const MAX_KNOWN: usize = 10_000;

/// Returns a digest of the package with this file. `None`: no installer has listed it. Blocks the thread.
pub(crate) fn digest(file: &str, version: &str) -> Option<String> {
    let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let key = (file.to_owned(), version.to_owned());
    if let Some(digest) = known().get(&key) {
        return digest.clone();
    }
    let digest = read(file);
    let mut known = known();
    if known.len() >= MAX_KNOWN {
        known.clear();
    }
    known.insert(key, digest.clone());
    digest
}

fn read(file: &str) -> Option<String> {
    let (folder, inside) = file.split_at(file.rfind("-packages/")? + "-packages/".len());
    let name = inside.split(['/', '.']).next()?;
    let entries = fs::read_dir(folder).ok()?.flatten();
    let names = entries.filter_map(|it| it.file_name().into_string().ok());
    let mut lists = Vec::from_iter(names.filter(|it| it.ends_with(".dist-info")));
    // Most distributions have the name of their package.
    let likely = name.trim_start_matches('_').to_lowercase();
    lists.sort_by_cached_key(|it| (!it.to_lowercase().contains(&likely), it.clone()));
    let line = format!("{inside},");
    let record = lists.iter().find_map(|it| {
        let record = fs::read_to_string(format!("{folder}{it}/RECORD")).ok()?;
        let has_file = record.lines().any(|it| it.starts_with(&line));
        has_file.then_some(record)
    })?;
    // Bytecode, programs and the notes of the installer differ between two installations.
    let is_content =
        |it: &&str| !it.starts_with("../") && !it.contains(".dist-info/") && !it.contains(".pyc,");
    let mut lines = Vec::from_iter(record.lines().filter(is_content));
    lines.sort_unstable();
    let mut hash = Sha256::new();
    hash.update(lines.concat());
    if file.ends_with(".py") {
        hash.update(fs::read(file).ok()?);
    }
    Some(hex::encode(&hash.finalize()[..12]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_depends_on_the_files_and_not_on_the_installation() {
        let installed = |listed: &str, extra: &str| {
            let root = tempfile::tempdir().unwrap();
            let folder = root.path().join("site-packages");
            let record = format!("yaml/__init__.py,sha256=1,0\r\nyaml/a.py,{listed},1\r\n{extra}");
            for (path, text) in [
                ("yaml/__init__.py", ""),
                ("PyYAML-6.dist-info/RECORD", &record),
            ] {
                fs::create_dir_all(folder.join(path).parent().unwrap()).unwrap();
                fs::write(folder.join(path), text).unwrap();
            }
            digest(folder.join("yaml/__init__.py").to_str().unwrap(), "").unwrap()
        };
        let by_pip =
            "yaml/__pycache__/a.pyc,,\n../../bin/y,sha256=7,1\nPyYAML-6.dist-info/INSTALLER,,";
        assert_eq!(installed("sha256=2", ""), installed("sha256=2", by_pip));
        assert_ne!(installed("sha256=2", ""), installed("sha256=3", ""));
    }
}
