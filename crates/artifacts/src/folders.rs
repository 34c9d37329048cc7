//! Unpacked directories on the disk of an agent, which several tasks read at the same time.
//!
//! ```text
//!  folders/cdef…/         the content of a blob, read-only
//!  folders/cdef….lock     locked while a task uses the content. Contains its size; its time is that of the last use
//!  folders/.cdef….part    an incomplete directory
//! ```
//!
//! A [`Cache`](crate::Cache) unpacks a directory for each task, and verifies it each time. This takes seconds for the
//! thousands of files of a Python environment. Here, the content is verified only when it is unpacked. So the folder
//! belongs to one user, and tasks of other users cannot change it.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::archive::walk;
use crate::blob::BlobRef;
use crate::download::{BlobSource, cached_name, fetch};
use crate::error::{Error, blocking};
use crate::locks::DigestLocks;

const LOCK: &str = "lock";
/// Incomplete directories are deleted after this time. Their process has died.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 3600);

/// Directories up to a total size. If it is exceeded, those that were not used for the longest time are deleted.
#[derive(Debug)]
pub struct SharedFolders {
    folder: PathBuf,
    limit_bytes: u64,
    /// Held during downloads.
    locks: DigestLocks,
}

/// A directory that is not deleted before this value is dropped.
#[derive(Debug)]
pub struct SharedFolder {
    path: PathBuf,
    /// Closing the file releases the lock.
    _lock: File,
}

impl SharedFolder {
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl SharedFolders {
    /// Opens `folder`, which must belong to `user`, the user id of this process. It is created if it is missing.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn open(folder: &Path, user: u32, limit_bytes: u64) -> Result<Self, Error> {
        let mut private = DirBuilder::new();
        private.recursive(true).mode(0o700);
        private
            .create(folder)
            .map_err(Error::io("create the folder", folder))?;
        let owner = fs::symlink_metadata(folder).map_err(Error::io("read", folder))?;
        if !owner.is_dir() || owner.uid() != user {
            let problem = format!("it must be a folder of user {user}; delete it");
            let problem = io::Error::new(io::ErrorKind::PermissionDenied, problem);
            return Err(Error::io("use", folder)(problem));
        }
        Ok(Self {
            folder: folder.to_owned(),
            limit_bytes,
            locks: DigestLocks::default(),
        })
    }

    /// Returns the content of a directory blob. Downloads and unpacks it if no earlier task has done so. `now` is stored
    /// as the time of its last use.
    ///
    /// # Errors
    /// See [`fetch`].
    pub async fn get(
        &self,
        source: &impl BlobSource,
        blob: &BlobRef,
        now: SystemTime,
    ) -> Result<SharedFolder, Error> {
        let path = self.folder.join(cached_name(source, blob));
        let _alone = self.locks.lock(blob.digest).await;
        let (target, bytes) = (path.clone(), blob.bytes);
        let lock = blocking("lock a shared folder", move || lock(&target, bytes, now)).await?;
        if !path.is_dir() {
            match fetch(source, blob, &path).await {
                // Another process was faster.
                Err(Error::Io { .. }) if path.is_dir() => {}
                fetched => fetched?,
            }
            let (new, all, limit) = (path.clone(), self.folder.clone(), self.limit_bytes);
            blocking("add a shared folder", move || {
                set_modes(&new, 0o555)?;
                make_room(&all, limit, now)
            })
            .await?;
        }
        Ok(SharedFolder { path, _lock: lock })
    }
}

/// Locks a directory against its deletion. It may not exist yet.
fn lock(folder: &Path, bytes: u64, now: SystemTime) -> Result<File, Error> {
    let path = folder.with_extension(LOCK);
    let failed = || Error::io("lock", &path);
    // Lock files are never deleted. Otherwise, two processes could lock two files with this name.
    let mut file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(failed())?;
    file.lock_shared().map_err(failed())?;
    file.write_all(bytes.to_string().as_bytes())
        .map_err(failed())?;
    file.set_modified(now).map_err(failed())?;
    Ok(file)
}

/// Removes write permissions, so that a task does not change the content by accident. With `0o755`, allows to delete it.
fn set_modes(root: &Path, folders: u32) -> Result<(), Error> {
    let set = |path: &Path, mode: u32| {
        fs::set_permissions(path, fs::Permissions::from_mode(mode))
            .map_err(Error::io("set the permissions of", path))
    };
    set(root, 0o755)?;
    for relative in walk(root, crate::Links::Keep)? {
        let path = root.join(relative);
        let meta = fs::symlink_metadata(&path).map_err(Error::io("read", &path))?;
        if meta.is_dir() {
            set(&path, folders)?;
        } else if meta.is_file() && folders == 0o555 {
            set(&path, meta.permissions().mode() & 0o555)?;
        }
    }
    set(root, folders)
}

/// Deletes directories that no task uses until the rest fits, and abandoned ones.
fn make_room(folder: &Path, limit: u64, now: SystemTime) -> Result<(), Error> {
    let mut found = Vec::new();
    let entries = fs::read_dir(folder).map_err(Error::io("list", folder))?;
    for entry in entries.flatten() {
        let path = entry.path();
        let Ok(used) = entry.metadata().and_then(|meta| meta.modified()) else {
            continue;
        };
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            if now
                .duration_since(used)
                .is_ok_and(|age| age > ABANDONED_AFTER)
            {
                remove(&path)?;
            }
        } else if path.extension().is_some_and(|it| it == LOCK) {
            let content = path.with_extension("");
            let bytes: Option<u64> = fs::read_to_string(&path)
                .ok()
                .and_then(|it| it.parse().ok());
            if let Some(bytes) = bytes.filter(|_| content.is_dir()) {
                found.push((used, content, bytes));
            }
        }
    }
    let mut total: u64 = found.iter().map(|(_, _, bytes)| bytes).sum();
    found.sort();
    for (_, content, bytes) in found {
        if total <= limit {
            break;
        }
        let path = content.with_extension(LOCK);
        let file = File::open(&path).map_err(Error::io("lock", &path))?;
        if file.try_lock().is_ok() {
            // After this, no task finds a half-deleted directory.
            let hidden = content.with_file_name(format!(".{}.part", uuid::Uuid::new_v4().simple()));
            fs::rename(&content, &hidden).map_err(Error::io("rename", &content))?;
            remove(&hidden)?;
            total -= bytes;
        }
    }
    Ok(())
}

fn remove(path: &Path) -> Result<(), Error> {
    if !path.is_dir() {
        return fs::remove_file(path).map_err(Error::io("delete", path));
    }
    set_modes(path, 0o755)?;
    fs::remove_dir_all(path).map_err(Error::io("delete", path))
}
