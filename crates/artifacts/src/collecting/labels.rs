//! Knows which blobs are checkpoints.
//!
//! ```text
//!  checkpoints/sha256/ab/cdef…    this blob has been a checkpoint, and no commit of it will follow. It has its `Saver`, or nothing
//! ```

use std::time::SystemTime;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};

use super::Collector;
use crate::backend::Object;
use crate::digest::Digest;
use crate::error::Error;
use crate::store::{BLOBS, BlobStore, LISTS};

const CHECKPOINTS: &str = "checkpoints/sha256";
/// Smaller checkpoints get no label, which saves a write. Also, the empty folders of all runs have one digest.
const MIN_CHECKPOINT_BYTES: u64 = 64 << 10;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Label {
    pub(super) path: String,
    pub(super) modified: SystemTime,
}

/// The attempt that has committed a checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saver {
    pub task: String,
    /// That of the checkpoint.
    pub number: u32,
}

/// Returns the path of the label for the object at this path.
pub(super) fn label_of(path: &str) -> String {
    let name = path
        .strip_prefix(LISTS)
        .or_else(|| path.strip_prefix(BLOBS));
    format!("{CHECKPOINTS}{}", name.unwrap_or(path))
}

impl BlobStore {
    /// Labels a blob in this area as a checkpoint. The retention deletes it soon after its last reference, so call this after
    /// the commit. `None`: the commit was refused.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn label_checkpoint(
        &self,
        digest: &Digest,
        bytes: u64,
        saver: Option<&Saver>,
    ) -> Result<(), Error> {
        if bytes < MIN_CHECKPOINT_BYTES {
            return Ok(());
        }
        let content = saver.and_then(|it| serde_json::to_vec(it).ok());
        let label = self.object_in(CHECKPOINTS, digest);
        self.backend
            .put(&label, content.unwrap_or_default().into())
            .await
    }

    pub(super) fn labels(&self) -> BoxStream<'static, Result<(Digest, Label), Error>> {
        let parse = |Object { path, modified, .. }| {
            let digest = Self::parse(CHECKPOINTS, &path).map(|it| it.0);
            std::future::ready(Ok(digest.map(|it| (it, Label { path, modified }))))
        };
        self.backend
            .list(CHECKPOINTS, None)
            .try_filter_map(parse)
            .boxed()
    }

    /// Reads the clock of the store.
    pub(super) async fn now(&self) -> Result<SystemTime, Error> {
        let object = format!("probe/{}", uuid::Uuid::new_v4().simple());
        self.backend.put(&object, Bytes::new()).await?;
        let now = self.backend.modified(&object).await?;
        self.backend.delete(&object).await?;
        Ok(now.unwrap_or(SystemTime::UNIX_EPOCH))
    }
}

impl Collector<'_> {
    pub(super) async fn remove_labels(self, paths: Vec<String>) -> Result<(), Error> {
        for path in paths {
            self.store.blobs.backend.delete(&path).await?;
        }
        Ok(())
    }

    /// Labels the copies of a checkpoint in the other stores, for their collectors. In a store that fails, a copy stays as long as
    /// other unused files.
    pub(super) async fn hand_on_label(self, path: &str) {
        for other in Vec::from_iter(self.other_stores().filter(|it| it.is_up())) {
            let (backend, label) = (&other.blobs.backend, label_of(path));
            let hand_on = async {
                if backend.size(path).await?.is_some() {
                    backend.create(&label, Bytes::new()).await?;
                }
                Ok(())
            };
            let _ = self.stores.ask(other, hand_on).await;
        }
    }
}
