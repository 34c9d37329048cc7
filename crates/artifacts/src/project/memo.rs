//! Keeps the digests of a project between two commands, so that a client reads only the changed files.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::cache::create_private;
use crate::digest::Digest;
use crate::error::Error;
use crate::pieces::Piece;
use crate::temporary::TemporaryPath;

/// A younger file can change again and keep its times: <https://git-scm.com/docs/racy-git>.
const SETTLED_SECONDS: i64 = 2;

/// Digests of files and parts, by a digest of all that decides them. The default keeps nothing. The methods block.
#[derive(Debug, Default)]
pub struct Memo {
    file: Option<PathBuf>,
    /// When it was opened, in seconds by the clock of files.
    now: i64,
    known: BTreeMap<Digest, Vec<Piece>>,
    used: BTreeMap<Digest, Vec<Piece>>,
}

impl Memo {
    /// Opens the memo with this name in a private folder below `temporary`. `None`: there can be no such folder.
    #[must_use]
    pub fn open(temporary: &Path, name: &str) -> Option<Self> {
        let probe = TemporaryPath::beside(&temporary.join("meson")).ok()?;
        let new = fs::File::create_new(probe.path()).ok()?.metadata().ok()?;
        let folder = temporary.join(format!("meson-digests-{}", new.uid()));
        create_private(&folder, new.uid()).ok()?;
        let file = folder.join(Digest::of(name.as_bytes()).to_hex());
        Some(Self {
            known: serde_json::from_slice(&fs::read(&file).unwrap_or_default()).unwrap_or_default(),
            file: Some(file),
            now: new.mtime(),
            used: BTreeMap::new(),
        })
    }

    /// Returns a key that differs after each change of a file. `None`: the file is too young for that.
    pub(super) fn key_of(&self, path: &str, meta: &fs::Metadata) -> Option<Digest> {
        let times = [
            meta.mtime(),
            meta.mtime_nsec(),
            meta.ctime(),
            meta.ctime_nsec(),
        ];
        let stamp = format!(
            "{} {} {} {times:?} {path}",
            meta.dev(),
            meta.ino(),
            meta.len()
        );
        (meta.mtime().max(meta.ctime()) < self.now - SETTLED_SECONDS)
            .then(|| Digest::of(stamp.as_bytes()))
    }

    pub(super) fn get(
        &mut self,
        key: Option<Digest>,
        compute: impl FnOnce() -> Result<Vec<Piece>, Error>,
    ) -> Result<Vec<Piece>, Error> {
        let value = match key.and_then(|it| self.known.remove(&it)) {
            Some(known) => known,
            None => compute()?,
        };
        self.used.extend(key.map(|it| (it, value.clone())));
        Ok(value)
    }

    /// Writes the entries that were used. After an error, the next command only reads more files.
    pub fn save(self) {
        if let Some(file) = &self.file
            && let Ok(part) = TemporaryPath::beside(file)
            && let Ok(json) = serde_json::to_vec(&self.used)
            && fs::write(part.path(), json).is_ok()
        {
            let _ = part.rename_to(file);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_settled_file_has_a_key() {
        let folder = tempfile::tempdir().unwrap();
        let mut memo = Memo::open(folder.path(), "a").unwrap();
        let file = fs::File::create(folder.path().join("a")).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        let meta = file.metadata().unwrap();
        assert_eq!(memo.key_of("a", &meta), None);
        memo.now = meta.ctime() + SETTLED_SECONDS + 1;
        let key = memo.key_of("a", &meta);
        memo.get(key, || Ok(Vec::new())).unwrap();
        memo.save();
        let mut memo = Memo::open(folder.path(), "a").unwrap();
        assert!(memo.get(key, || unreachable!("the memo has it")).is_ok());
    }
}
