//! A cache of files and unpacked directories on the disk of an agent. It belongs to one user.
//!
//! ```text
//!  cache/KEY.BYTES/             an entry. It is locked while it is used, and its time is that of its last use
//!  cache/KEY.BYTES/data/NAME    the read-only content
//!  cache/KEY.BYTES/seal         see `seal.rs`
//!  cache/.KEY.BYTES.….part      an incomplete entry
//! ```
//!
//! Several processes may share a cache. An entry appears and disappears by a rename, so it is always complete.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::blob::BlobRef;
use crate::digest::Digest;
use crate::download::{BlobSource, fetch, verify_download};
use crate::error::{Error, blocking};
use crate::locks::DigestLocks;
use crate::seal::{Seal, protect_file};
use crate::temporary::TemporaryPath;

/// An incomplete entry without a lock is deleted after this time. Its process has died.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// Each new entry lists all others.
const MAX_ENTRIES: usize = 4_000;
const DATA: &str = "data";
const SEAL: &str = "seal";

/// A cache of limited size. If it is full, the least recently used entries are deleted.
#[derive(Debug)]
pub struct Cache {
    folder: PathBuf,
    limit_bytes: u64,
    /// Held during downloads.
    locks: DigestLocks,
}

/// What a cache is asked for.
#[derive(Debug, Clone)]
pub struct Wanted {
    key: Digest,
    name: String,
    bytes: u64,
    /// Whether a changed file makes the entry invalid. Python writes compiled modules into its environment.
    pub must_be_unchanged: bool,
}

impl Wanted {
    /// `name` must be a file name. `scope` is that of [`BlobSource::scope`].
    #[must_use]
    pub fn new(blob: &BlobRef, name: &str, scope: &str) -> Self {
        let key = format!("{} {} {scope} {name}", blob.digest, blob.is_directory());
        Self {
            key: Digest::of(key.as_bytes()),
            name: name.to_owned(),
            bytes: blob.bytes,
            must_be_unchanged: true,
        }
    }
}

/// An entry that is not deleted before this value is dropped.
#[derive(Debug)]
pub struct Cached {
    path: PathBuf,
    seal: Seal,
    /// Closing the folder releases the lock.
    _lock: File,
}

impl Cached {
    /// Returns the read-only file or folder. It is the only one in its parent.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Creates a copy that a step may change.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub async fn copy_to(self, target: &Path) -> Result<(), Error> {
        self.copy_some(target, None).await
    }

    /// Creates a copy of a folder with `only` these entries at its top. `None`: with all of them.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub async fn copy_some(self, target: &Path, only: Option<Vec<PathBuf>>) -> Result<(), Error> {
        let target = target.to_owned();
        let copy = move || self.seal.copy(&self.path, &target, only.as_deref());
        blocking("copy an input", copy).await
    }
}

/// Creates a folder that only `user`, the user id of this process, can read.
///
/// # Errors
/// [`Error::Io`], also if the folder exists and others can use it.
pub fn create_private(folder: &Path, user: u32) -> Result<(), Error> {
    let above = fs::create_dir_all(folder.parent().unwrap_or(folder));
    let created = above.and_then(|()| DirBuilder::new().recursive(true).mode(0o700).create(folder));
    created.map_err(Error::io("create the folder", folder))?;
    let found = fs::symlink_metadata(folder).map_err(Error::io("read", folder))?;
    if found.is_dir() && found.uid() == user && found.mode() & 0o077 == 0 {
        return Ok(());
    }
    let problem = format!("it must be a private folder of user {user}; delete it");
    Err(Error::io("use", folder)(io::Error::new(
        io::ErrorKind::PermissionDenied,
        problem,
    )))
}

/// Downloads a blob past the cache. A file is read-only, like one from the cache.
///
/// # Errors
/// See [`fetch`].
pub async fn fetch_input(
    source: &impl BlobSource,
    blob: &BlobRef,
    path: &Path,
) -> Result<(), Error> {
    fetch(source, blob, path).await?;
    if blob.is_directory() {
        Ok(())
    } else {
        protect_file(path)
    }
}

impl Cache {
    /// # Errors
    /// See [`create_private`].
    pub fn open(folder: &Path, user: u32, limit_bytes: u64) -> Result<Arc<Self>, Error> {
        create_private(folder, user)?;
        Ok(Arc::new(Self {
            folder: folder.to_owned(),
            limit_bytes,
            locks: DigestLocks::default(),
        }))
    }

    /// Returns whether an entry of this size stays within the limit. Larger ones are accepted too.
    #[must_use]
    pub fn fits(&self, bytes: u64) -> bool {
        bytes <= self.limit_bytes
    }

    /// Returns a blob, and downloads it if it is missing. `now` is stored as the time of its last use.
    ///
    /// # Errors
    /// See [`fetch`].
    pub async fn get(
        self: &Arc<Self>,
        source: &impl BlobSource,
        blob: &BlobRef,
        wanted: &Wanted,
        now: SystemTime,
    ) -> Result<Cached, Error> {
        let fill = |path: PathBuf| async move {
            let Some(file) = source
                .local_file(blob)
                .await
                .filter(|it| fs::hard_link(it, &path).is_ok())
            else {
                return fetch(source, blob, &path).await;
            };
            let blob = *blob;
            blocking("hash a file", move || verify_download(&blob, &file)).await
        };
        self.get_with(wanted, now, fill).await
    }

    /// Returns an entry. If it is missing, `fill` must create its content at the given path.
    ///
    /// # Errors
    /// The error of `fill`, or [`Error::Io`].
    pub async fn get_with<F: Future<Output = Result<(), Error>>>(
        self: &Arc<Self>,
        wanted: &Wanted,
        now: SystemTime,
        fill: impl Fn(PathBuf) -> F,
    ) -> Result<Cached, Error> {
        let _alone = self.locks.lock(wanted.key).await;
        let mut limit = self.limit_bytes;
        loop {
            let (cache, new) = (Arc::clone(self), wanted.clone());
            let found = blocking("read the cache", move || match cache.find(&new, now) {
                Some(found) => Ok(Ok(found)),
                None => cache.prepare(&new, limit, now).map(Err),
            });
            let added = async {
                let part = match found.await? {
                    Ok(found) => return Ok(found),
                    Err(part) => part,
                };
                fill(part.0.path().join(DATA).join(&wanted.name)).await?;
                let (cache, new) = (Arc::clone(self), wanted.clone());
                blocking("add a cache entry", move || cache.publish(&new, part, now)).await
            };
            match added.await {
                Err(error) if error.is_disk_full() && limit > 0 => limit = 0,
                added => return added,
            }
        }
    }

    /// Moves a file into the cache, which must be on the same file system. No other program may write to it.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub async fn adopt(
        self: &Arc<Self>,
        wanted: Wanted,
        file: PathBuf,
        now: SystemTime,
    ) -> Result<(), Error> {
        let cache = Arc::clone(self);
        blocking("add a cache entry", move || {
            // The store of this machine may share the new file, so the old one would be a second copy.
            remove_unused(&cache.entry(&wanted));
            let part = cache.prepare(&wanted, cache.limit_bytes, now)?;
            let to = part.0.path().join(DATA).join(&wanted.name);
            fs::rename(&file, to).map_err(Error::io("move", &file))?;
            cache.publish(&wanted, part, now).map(drop)
        })
        .await
    }

    /// Deletes the entries in the cache at `folder` that no task has used since this time. Blocks the thread.
    pub fn remove_unused_since(folder: &Path, time: SystemTime) {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            let is_complete = !entry.file_name().as_encoded_bytes().starts_with(b".");
            let used = entry.metadata().and_then(|it| it.modified());
            if is_complete && used.is_ok_and(|it| it <= time) {
                remove_unused(&entry.path());
            }
        }
    }

    fn entry(&self, wanted: &Wanted) -> PathBuf {
        self.folder
            .join(format!("{}.{}", &wanted.key.to_hex()[..32], wanted.bytes))
    }

    /// Returns a valid entry, and removes an invalid one.
    fn find(&self, wanted: &Wanted, now: SystemTime) -> Option<Cached> {
        let entry = self.entry(wanted);
        let lock = File::open(&entry).ok()?;
        lock.lock_shared().ok()?;
        if lock.metadata().ok()?.ino() != fs::metadata(&entry).ok()?.ino() {
            return None;
        }
        let path = entry.join(DATA).join(&wanted.name);
        let seal = fs::read(entry.join(SEAL)).ok();
        let seal = seal.and_then(|it| serde_json::from_slice::<Seal>(&it).ok());
        let is_valid = |seal: &Seal| {
            seal.is_of_this_boot() && (!wanted.must_be_unchanged || seal.is_intact(&path))
        };
        let Some(seal) = seal.filter(is_valid) else {
            tracing::info!(entry = %entry.display(), "deleting an invalid cache entry");
            remove(&entry);
            return None;
        };
        // After an error, the entry is only deleted earlier.
        let _ = lock.set_modified(now);
        Some(Cached {
            path,
            seal,
            _lock: lock,
        })
    }

    /// Returns the locked folder of a new entry.
    fn prepare(
        &self,
        wanted: &Wanted,
        limit: u64,
        now: SystemTime,
    ) -> Result<(TemporaryPath, File), Error> {
        self.make_room(limit.saturating_sub(wanted.bytes), now)?;
        let part = TemporaryPath::beside(&self.entry(wanted))?;
        let created =
            fs::create_dir_all(part.path().join(DATA)).and_then(|()| File::open(part.path()));
        let locked = created.and_then(|lock| lock.lock_shared().map(|()| lock));
        Ok((
            part,
            locked.map_err(Error::io("write to the cache", &self.folder))?,
        ))
    }

    fn publish(
        &self,
        wanted: &Wanted,
        (part, lock): (TemporaryPath, File),
        now: SystemTime,
    ) -> Result<Cached, Error> {
        let entry = self.entry(wanted);
        let seal = Seal::apply(&part.path().join(DATA).join(&wanted.name))?;
        let written = fs::write(
            part.path().join(SEAL),
            serde_json::to_vec(&seal).unwrap_or_default(),
        );
        written.map_err(Error::io("write to the cache", &self.folder))?;
        let _ = lock.set_modified(now);
        // The rename fails if another process was faster. Its entry may then be deleted before it is found.
        for tries_left in (0..10).rev() {
            match (fs::rename(part.path(), &entry), tries_left) {
                (Ok(()), _) => break,
                (Err(error), 0) => return Err(Error::io("replace", &entry)(error)),
                (Err(_), _) => {}
            }
            if let Some(found) = self.find(wanted, now) {
                return Ok(found);
            }
        }
        let path = entry.join(DATA).join(&wanted.name);
        Ok(Cached {
            path,
            seal,
            _lock: lock,
        })
    }

    /// Deletes unused entries until the rest fits, and abandoned ones.
    fn make_room(&self, limit: u64, now: SystemTime) -> Result<(), Error> {
        let used = |path: &PathBuf| fs::metadata(path).and_then(|it| it.modified()).ok();
        let mut entries = Vec::new();
        let listed = fs::read_dir(&self.folder).map_err(Error::io("list", &self.folder))?;
        for path in listed.flatten().map(|entry| entry.path()) {
            let is_old = |at| {
                now.duration_since(at)
                    .is_ok_and(|age| age > ABANDONED_AFTER)
            };
            match path
                .extension()
                .and_then(|it| it.to_str()?.parse::<u64>().ok())
            {
                Some(bytes) => entries.push((path, bytes)),
                None if used(&path).is_some_and(is_old) => drop(remove_unused(&path)),
                None => {}
            }
        }
        let mut total = entries
            .iter()
            .fold(0, |sum, (_, bytes)| bytes.saturating_add(sum));
        let mut count = entries.len();
        if total <= limit && count < MAX_ENTRIES {
            return Ok(());
        }
        entries.sort_by_cached_key(|(path, _)| used(path));
        for (path, bytes) in entries {
            if (total > limit || count > MAX_ENTRIES * 9 / 10) && remove_unused(&path) {
                (total, count) = (total.saturating_sub(bytes), count - 1);
            }
        }
        Ok(())
    }
}

/// Returns false if a task uses the entry.
fn remove_unused(entry: &Path) -> bool {
    let lock = File::open(entry)
        .ok()
        .filter(|lock| lock.try_lock().is_ok());
    lock.inspect(|_| remove(entry)).is_some()
}

fn remove(entry: &Path) {
    // After the rename, no task finds a half-deleted entry.
    if let Ok(hidden) = TemporaryPath::beside(&entry.with_file_name("deleted")) {
        let _ = fs::rename(entry, hidden.path());
    }
}
