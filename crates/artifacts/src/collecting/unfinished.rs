//! The notes with which a collector finishes interrupted deletions. A list goes before its pieces, so nothing else names these.
//!
//! ```text
//!  unfinished/ID    the pieces that the deletion with the announcement ID is about to delete
//! ```

use std::collections::BTreeMap;
use std::time::SystemTime;

use futures::TryStreamExt;

use crate::backend::Object;
use crate::error::Error;
use crate::store::BlobStore;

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

    /// Returns the path and the content of each note whose announcement is withdrawn.
    pub(super) async fn abandoned_notes(&self) -> Result<Vec<(String, Pieces)>, Error> {
        let (mut notes, mut found) = (self.backend.list(FOLDER, None), Vec::new());
        while let Some(Object { path, .. }) = notes.try_next().await? {
            if self.is_announced(&path[FOLDER.len() + 1..]).await? {
                continue;
            }
            if let Some(content) = self.backend.find(&path).await? {
                found.push((path, serde_json::from_slice(&content).unwrap_or_default()));
            }
        }
        Ok(found)
    }
}
