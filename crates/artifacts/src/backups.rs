//! The backups that a cluster keeps in its stores, as `backups/{backup}/{file}`. No route of a coordinator serves them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use bytes::Bytes;
use futures::TryStreamExt;
use tokio::fs::File;
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;

use crate::error::Error;
use crate::hashing::BLOCK_BYTES;
use crate::store::BlobStore;
use crate::upload::{self, PendingUpload};

const FOLDER: &str = "backups";

fn object(backup: &str, file: &str) -> String {
    format!("{FOLDER}/{backup}/{file}")
}

impl BlobStore {
    /// Returns the names of the files of each backup, also of an unfinished one.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn backups(&self) -> Result<BTreeMap<String, BTreeSet<String>>, Error> {
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        let mut objects = self.backend.list(FOLDER, None);
        while let Some(object) = objects.try_next().await? {
            if let [_, backup, file] = Vec::from_iter(object.path.split('/'))[..] {
                let files = all.entry(backup.to_owned()).or_default();
                files.insert(file.to_owned());
            }
        }
        Ok(all)
    }

    /// Stores a local file as a file of a backup.
    ///
    /// # Errors
    /// An error of the store or of the file system.
    pub async fn upload_backup(
        &self,
        backup: &str,
        file: &str,
        local: &PendingUpload,
    ) -> Result<(), Error> {
        let (path, blob) = (local.path(), local.blob());
        let opened = File::open(path).await.map_err(Error::io("open", path))?;
        let content = ReaderStream::with_capacity(opened, BLOCK_BYTES)
            .map_err(|error| Error::io("read", path)(error));
        let object = object(backup, file);
        upload::store(&self.backend, &object, content, blob.digest, blob.bytes).await
    }

    /// Stores a small file of a backup.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn write_backup(&self, backup: &str, file: &str, text: Bytes) -> Result<(), Error> {
        self.backend.put(&object(backup, file), text).await
    }

    /// Copies a file of a backup into a local folder.
    ///
    /// # Errors
    /// An error of the store or of the file system.
    pub async fn download_backup(&self, backup: &str, file: &str, to: &Path) -> Result<(), Error> {
        let path = &to.join(file);
        let mut local = File::create(path)
            .await
            .map_err(Error::io("create", path))?;
        let mut content = self.stream_object(object(backup, file), 0..u64::MAX);
        while let Some(block) = content.try_next().await? {
            let written = local.write_all(&block).await;
            written.map_err(Error::io("write", path))?;
        }
        local.flush().await.map_err(Error::io("write", path))
    }

    /// Deletes a file of a backup. Succeeds if it does not exist.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn delete_backup(&self, backup: &str, file: &str) -> Result<(), Error> {
        self.backend.delete(&object(backup, file)).await
    }
}
