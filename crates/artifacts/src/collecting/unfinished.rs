//! Finishes interrupted deletions. A list goes before its pieces, so only a note still names these.
//!
//! ```text
//!  unfinished/ID    the pieces that the deletion with the announcement ID is about to delete
//! ```

use std::collections::BTreeMap;
use std::time::SystemTime;

use futures::TryStreamExt;

use super::batch::{Batch, Garbage};
use super::{Collector, Freed};
use crate::backend::Object;
use crate::error::Error;
use crate::store::{BLOBS, BlobStore};

const FOLDER: &str = "unfinished";

/// The paths of pieces, each with the time of its newest list.
pub(super) type Pieces = BTreeMap<String, SystemTime>;

impl BlobStore {
    /// Runs `work`, which deletes these pieces and their lists. The note stays unless it succeeds.
    pub(super) async fn with_note<T>(
        &self,
        id: &str,
        pieces: &Pieces,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        if pieces.is_empty() {
            return work.await;
        }
        let note = format!("{FOLDER}/{id}");
        // Paths and times after 1970 can always be encoded.
        let content = serde_json::to_vec(pieces).unwrap_or_default();
        // A full store must be able to delete. Without a note, the daily search finds the pieces.
        if let Err(error) = self.backend.put(&note, content.into()).await {
            tracing::warn!(%error, "cannot note the chunks of a deletion");
        }
        let done = work.await?;
        self.backend.delete(&note).await.map(|()| done)
    }
}

impl Collector<'_> {
    /// Deletes the pieces that interrupted deletions have left, once their announcements are withdrawn.
    ///
    /// # Errors
    /// See [`Self::free_older_than`].
    pub async fn finish_interrupted(self) -> Result<Freed, Error> {
        let (blobs, mut freed) = (&self.store.blobs, Freed::default());
        let notes: Vec<Object> = blobs.backend.list(FOLDER, None).try_collect().await?;
        for Object { path: note, .. } in notes {
            if blobs.is_announced(&note[FOLDER.len() + 1..]).await? {
                continue;
            }
            let content = match blobs.backend.get(&note).await {
                Err(Error::NotFound { .. }) => continue,
                content => content?,
            };
            let mut batch = Batch::new(self);
            for (path, listed_at) in serde_json::from_slice::<Pieces>(&content).unwrap_or_default()
            {
                if let Some((digest, _)) = BlobStore::parse(BLOBS, &path) {
                    batch.add(Garbage::piece(digest, path, listed_at)).await?;
                }
            }
            freed += batch.finish().await?;
            blobs.backend.delete(&note).await?;
        }
        Ok(freed)
    }
}
