//! A cache of blobs on the disk of an agent.
//!
//! ```text
//!  cache/sha256/ab/cdef…          a verified, read-only blob (for a directory: its tar file)
//!  cache/sha256/ab/.cdef….part    an incomplete download
//! ```
//!
//! Several processes may share a cache. An entry appears by a rename, so it is always complete. Another
//! process may delete an entry to make room; it is then downloaded again.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use crate::archive;
use crate::blob::{BlobKind, BlobRef};
use crate::download::{BlobSource, cached_name, copy_hashed, download, fetch, verify};
use crate::error::{Error, blocking};
use crate::hashing::Hasher;
use crate::locks::DigestLocks;
use crate::temporary::TemporaryPath;

/// Incomplete downloads that have not grown for this time are deleted. Their process has died.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 3600);

/// A cache of limited size. If it is full, the least recently used blobs are deleted.
#[derive(Debug)]
pub struct Cache {
    folder: PathBuf,
    limit_bytes: u64,
    /// Held during downloads.
    locks: DigestLocks,
}

impl Cache {
    /// Opens the cache in `folder`, which is created if it is missing.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn open(folder: &Path, limit_bytes: u64) -> Result<Self, Error> {
        fs::create_dir_all(folder).map_err(Error::io("create the folder", folder))?;
        Ok(Self {
            folder: folder.to_owned(),
            limit_bytes,
            locks: DigestLocks::default(),
        })
    }

    fn entry(&self, source: &impl BlobSource, blob: &BlobRef) -> PathBuf {
        let name = cached_name(source, blob);
        self.folder.join("sha256").join(&name[..2]).join(&name[2..])
    }

    /// Copies a blob to `path`, as [`fetch`] does. Downloads the blob if the cache does not contain it. `now`
    /// is stored as the time of its last use.
    ///
    /// # Errors
    /// See [`fetch`].
    pub async fn copy_to(
        &self,
        source: &impl BlobSource,
        blob: &BlobRef,
        path: &Path,
        now: SystemTime,
    ) -> Result<(), Error> {
        let entry = self.entry(source, blob);
        // The entry can be damaged, or another process can delete it before it is copied. After the second
        // failure, the blob is downloaded without the cache.
        for _ in 0..2 {
            self.ensure(source, blob, &entry, now).await?;
            let (from, to) = (entry.clone(), path.to_owned());
            let blob = *blob;
            let copied = blocking("copy a cached artifact", move || copy(&blob, &from, &to)).await;
            match copied {
                Err(Error::Io { path, source, .. })
                    if path == entry && source.kind() == io::ErrorKind::NotFound => {}
                Err(error @ Error::Mismatch { .. }) => {
                    tracing::warn!(%error, "deleting a damaged cache entry");
                    let entry = entry.clone();
                    blocking("delete a cache entry", move || remove(&entry)).await?;
                }
                other => return other,
            }
        }
        fetch(source, blob, path).await
    }

    /// Downloads the blob unless the entry exists.
    async fn ensure(
        &self,
        source: &impl BlobSource,
        blob: &BlobRef,
        entry: &Path,
        now: SystemTime,
    ) -> Result<(), Error> {
        let _lock = self.locks.lock(blob.digest).await;
        let (path, bytes) = (entry.to_owned(), blob.bytes);
        let exists = blocking("read the cache", move || Ok(touch(&path, bytes, now)));
        if exists.await? {
            return Ok(());
        }
        let part = download(source, blob, entry).await?;
        let (path, folder, limit) = (entry.to_owned(), self.folder.clone(), self.limit_bytes);
        blocking("add a cache entry", move || {
            let read_only = fs::Permissions::from_mode(0o444);
            fs::set_permissions(part.path(), read_only)
                .map_err(Error::io("set the permissions of", part.path()))?;
            part.rename_to(&path)?;
            touch(&path, bytes, now);
            make_room(&folder, limit, &path, now)
        })
        .await
    }
}

/// Sets the time of last use. Returns false if the entry does not exist or has another size.
fn touch(entry: &Path, bytes: u64, now: SystemTime) -> bool {
    let Ok(file) = File::open(entry) else {
        return false;
    };
    if !file.metadata().is_ok_and(|meta| meta.len() == bytes) {
        return false;
    }
    // The entry can be used all the same. It is only deleted earlier.
    if let Err(error) = file.set_modified(now) {
        tracing::debug!(entry = %entry.display(), %error, "cannot set the time of last use");
    }
    true
}

/// Copies or unpacks an entry to `to`. A hard link would be faster, but a step that runs as root could then
/// change the entry for all other steps.
fn copy(blob: &BlobRef, entry: &Path, to: &Path) -> Result<(), Error> {
    let part = TemporaryPath::beside(to)?;
    let file = File::open(entry).map_err(Error::io("open", entry))?;
    let location = || entry.display().to_string();
    match blob.kind {
        BlobKind::File => verify(blob, copy_hashed(file, part.path())?, location)?,
        BlobKind::Directory => {
            fs::create_dir(part.path()).map_err(Error::io("create the folder", part.path()))?;
            let mut reader = Hasher::new(file);
            // An error of a damaged archive does not matter: the digest is reported instead. Unpacking cannot
            // write outside of the temporary folder.
            let unpacked = archive::unpack(&mut reader, part.path(), None);
            io::copy(&mut reader, &mut io::sink()).map_err(Error::io("read", entry))?;
            verify(blob, reader.finish().0, location)?;
            unpacked?;
        }
    }
    part.rename_to(to)
}

fn remove(entry: &Path) -> Result<(), Error> {
    match fs::remove_file(entry) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(Error::io("delete", entry)(error))
        }
        _ => Ok(()),
    }
}

struct Entry {
    path: PathBuf,
    bytes: u64,
    used: SystemTime,
    /// A download that has not ended, or was interrupted.
    incomplete: bool,
}

fn entries(folder: &Path) -> Result<Vec<Entry>, Error> {
    let mut found = Vec::new();
    let root = folder.join("sha256");
    if !root.exists() {
        return Ok(found);
    }
    for relative in archive::walk(&root, archive::Links::Keep)? {
        let path = root.join(relative);
        // Another process may have deleted it.
        let Ok(meta) = fs::symlink_metadata(&path) else {
            continue;
        };
        if let (true, Ok(used)) = (meta.is_file(), meta.modified()) {
            let name = path.file_name().unwrap_or_default();
            found.push(Entry {
                incomplete: name.as_encoded_bytes().starts_with(b"."),
                bytes: meta.len(),
                used,
                path,
            });
        }
    }
    Ok(found)
}

/// Deletes the least recently used entries until the rest fits, but never `keep`. Deletes abandoned
/// downloads.
fn make_room(folder: &Path, limit: u64, keep: &Path, now: SystemTime) -> Result<(), Error> {
    let mut all = entries(folder)?;
    let mut total: u64 = all.iter().map(|entry| entry.bytes).sum();
    all.sort_by(|a, b| (a.used, &a.path).cmp(&(b.used, &b.path)));
    for entry in all {
        let surplus = if entry.incomplete {
            now.duration_since(entry.used)
                .is_ok_and(|age| age > ABANDONED_AFTER)
        } else {
            total > limit && entry.path != keep
        };
        if surplus {
            remove(&entry.path)?;
            total -= entry.bytes;
        }
    }
    Ok(())
}
