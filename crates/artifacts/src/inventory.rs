//! Lists all blobs of a store, and knows which of them are checkpoints.
//!
//! ```text
//!  checkpoints/sha256/ab/cdef…    empty: this blob has been a checkpoint, and no commit of it will follow
//! ```

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};

use crate::backend::Object;
use crate::digest::Digest;
use crate::error::Error;
use crate::pieces::PieceList;
use crate::store::{BLOBS, BlobStore, LISTS};

const CHECKPOINTS: &str = "checkpoints/sha256";
/// Smaller checkpoints get no label, which saves a write. Also, the empty folders of all runs have one digest.
const MIN_CHECKPOINT_BYTES: u64 = 64 << 10;
/// Lists that are read at a time.
const PARALLEL: usize = 8;

/// A blob, a piece or a list in one area of one store.
#[derive(Debug, Clone)]
pub struct StoredObject {
    pub path: String,
    pub digest: Digest,
    pub bytes: u64,
    /// By the clock of the store.
    pub modified: SystemTime,
    /// The time from its last upload to the start of the listing.
    pub age: Duration,
    /// Empty unless it is a list.
    pub pieces: Vec<Digest>,
    /// Whether it was labeled as a checkpoint after its last upload.
    pub is_checkpoint: bool,
    /// Whether an upload of the same blob may leave it unchanged. Its age then says nothing about its last use.
    pub can_be_skipped: bool,
}

impl BlobStore {
    /// Labels a blob in this area as a checkpoint. The retention deletes it soon after its last reference, so call this after
    /// the commit.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn label_checkpoint(&self, digest: &Digest, bytes: u64) -> Result<(), Error> {
        if bytes < MIN_CHECKPOINT_BYTES {
            return Ok(());
        }
        self.backend
            .put(&self.object_in(CHECKPOINTS, digest), Bytes::new())
            .await
    }

    /// Returns the labeled checkpoints of all areas.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn checkpoints(&self) -> Result<Vec<Digest>, Error> {
        let labels: Vec<Object> = self.backend.list(CHECKPOINTS, None).try_collect().await?;
        Ok(labels
            .iter()
            .filter_map(|it| Some(Self::parse(CHECKPOINTS, &it.path)?.0))
            .collect())
    }

    /// Returns the objects of all areas, and removes the labels that have no blob or a newer one.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn inventory(&self) -> Result<Vec<StoredObject>, Error> {
        let now = self.now().await?;
        let labels = self
            .backend
            .list(CHECKPOINTS, None)
            .map_ok(|it| (it.path, it.modified));
        let mut labels: BTreeMap<String, SystemTime> = labels.try_collect().await?;
        let mut all = Vec::new();
        for top in [LISTS, BLOBS] {
            let listed = self
                .backend
                .list(top, None)
                .map_ok(move |it| self.describe(top, it, now));
            let mut listed = listed.try_buffer_unordered(PARALLEL).boxed();
            while let Some(found) = listed.try_next().await? {
                let Some(mut object) = found else { continue };
                let label = object.path.replacen(top, CHECKPOINTS, 1);
                object.is_checkpoint = labels.get(&label).is_some_and(|at| *at >= object.modified);
                if object.is_checkpoint {
                    labels.remove(&label);
                }
                all.push(object);
            }
        }
        for label in labels.keys() {
            self.backend.delete(label).await?;
        }
        Ok(all)
    }

    /// Returns `None` for other files, like incomplete uploads.
    async fn describe(
        &self,
        top: &str,
        object: Object,
        now: SystemTime,
    ) -> Result<Option<StoredObject>, Error> {
        let Some((digest, _)) = Self::parse(top, &object.path) else {
            return Ok(None);
        };
        let list = match top {
            LISTS => self.read_usable_list(&object.path).await?,
            _ => None,
        };
        Ok(Some(StoredObject {
            digest,
            bytes: object.bytes,
            modified: object.modified,
            age: now.duration_since(object.modified).unwrap_or_default(),
            pieces: list
                .iter()
                .flat_map(PieceList::all)
                .map(|it| it.digest)
                .collect(),
            is_checkpoint: false,
            can_be_skipped: top == BLOBS && self.skips(object.bytes),
            path: object.path,
        }))
    }

    /// Reads the clock of the store.
    async fn now(&self) -> Result<SystemTime, Error> {
        let object = format!("probe/{}", uuid::Uuid::new_v4().simple());
        self.backend.put(&object, Bytes::new()).await?;
        let now = self.backend.modified(&object).await?;
        self.backend.delete(&object).await?;
        Ok(now.unwrap_or(SystemTime::UNIX_EPOCH))
    }

    /// Returns the size of all logs, metrics and reports.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn log_bytes(&self) -> Result<u64, Error> {
        let add = |sum: u64, it: Object| std::future::ready(Ok(sum + it.bytes));
        self.backend
            .list(crate::logs::FOLDER, None)
            .try_fold(0, add)
            .await
    }

    /// Deletes an object of the inventory, unless it was uploaded again. Returns whether it did.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn delete_object(&self, object: &StoredObject) -> Result<bool, Error> {
        let modified = self.backend.modified(&object.path).await?;
        if modified.is_none_or(|at| at > object.modified) {
            return Ok(false);
        }
        self.backend.delete(&object.path).await?;
        self.lists.set(&object.path, None);
        if object.is_checkpoint {
            let label = object
                .path
                .replacen(LISTS, CHECKPOINTS, 1)
                .replacen(BLOBS, CHECKPOINTS, 1);
            self.backend.delete(&label).await?;
        }
        Ok(true)
    }
}
