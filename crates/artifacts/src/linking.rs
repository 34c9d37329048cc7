//! Stores a file without a copy, if the store is a folder on the same file system.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::blob::BlobRef;
use crate::download::hash_file;
use crate::error::{Error, blocking};
use crate::temporary::TemporaryPath;

/// A durable file with its digest. No program may write to it any more.
#[derive(Debug)]
pub struct Linkable {
    path: PathBuf,
    pub blob: BlobRef,
}

impl Linkable {
    /// Hashes a file while it is flushed to disk. `now` becomes its time, which the retention reads.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub async fn read(path: &Path, now: SystemTime) -> Result<Self, Error> {
        let (flushed, hashed) = (path.to_owned(), path.to_owned());
        let flush = blocking("flush a file", move || {
            let file = File::open(&flushed);
            let file = file.and_then(|file| file.set_modified(now).and_then(|()| file.sync_all()));
            file.map_err(Error::io("flush", &flushed))
        });
        let hash = blocking("hash a file", move || hash_file(&hashed));
        let ((), (digest, bytes)) = futures::try_join!(flush, hash)?;
        let (path, blob) = (path.to_owned(), BlobRef::file(digest, bytes));
        Ok(Self { path, blob })
    }

    /// Gives the file a second name: its path in the store. This is durable when it returns.
    ///
    /// # Errors
    /// [`Error::Io`], for example on another file system.
    pub async fn link(&self, target: PathBuf) -> Result<(), Error> {
        let path = self.path.clone();
        blocking("link a file", move || {
            let part = TemporaryPath::beside(&target)?;
            fs::hard_link(&path, part.path()).map_err(Error::io("link", &path))?;
            part.rename_to(&target)?;
            // All folders below the store may be new.
            let mut folders = target.ancestors().skip(1).take(4);
            folders
                .try_for_each(|it| File::open(it)?.sync_all())
                .map_err(Error::io("flush", &target))
        })
        .await
    }
}
