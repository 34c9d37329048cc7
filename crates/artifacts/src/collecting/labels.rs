//! Knows which blobs are checkpoints, and frees the replaced ones without a listing of the blobs.
//!
//! ```text
//!  checkpoints/sha256/ab/cdef…    this blob has been a checkpoint, and no commit of it will follow. It has its `Saver`, or nothing
//! ```

use std::collections::BTreeMap;
use std::time::SystemTime;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};

use super::batch::{self, Batch, Garbage};
use super::spill::Spill;
use super::survey::Blob;
use super::{Collector, Fact, Freed};
use crate::backend::Object;
use crate::digest::Digest;
use crate::error::Error;
use crate::store::{BLOBS, BlobStore, LISTS};

const CHECKPOINTS: &str = "checkpoints/sha256";
/// Smaller checkpoints get no label, which saves a write. Also, the empty folders of all runs have one digest.
const MIN_CHECKPOINT_BYTES: u64 = 64 << 10;
/// Checkpoints that are looked up at a time.
const PARALLEL: usize = 8;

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

/// The checkpoints of one store that had no reference.
#[derive(Debug, Clone, Default)]
pub struct Replaced(BTreeMap<Digest, Vec<Label>>);

impl Replaced {
    /// Returns those that are in `earlier` too.
    #[must_use]
    pub fn also_in(&self, earlier: &Self) -> Self {
        let mut both = self.clone();
        both.0.retain(|digest, _| earlier.0.contains_key(digest));
        both
    }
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
    /// Returns the checkpoints without a reference, as many as one deletion takes. Without any checkpoint, it reads no catalog.
    ///
    /// # Errors
    /// An error of the store, of the catalog or of the disk.
    pub async fn replaced(self) -> Result<Replaced, Error> {
        // `None` is a reference.
        let (mut items, mut has_labels) = (Spill::<Option<Label>>::new(self.scratch), false);
        let (mut labels, mut replaced) = (self.store.blobs.labels(), Replaced::default());
        while let Some((digest, label)) = labels.try_next().await? {
            items.push(digest, Some(label)).await?;
            has_labels = true;
        }
        if !has_labels {
            return Ok(replaced);
        }
        let mut facts = self.catalog.facts();
        while let Some(page) = facts.try_next().await? {
            for (digest, fact) in page {
                if matches!(fact, Fact::Reference(_)) {
                    items.push(digest, None).await?;
                }
            }
        }
        for part in 0..=u8::MAX {
            let add = |digest, label: Option<Label>| match label {
                Some(label) => replaced.0.entry(digest).or_default().push(label),
                None => drop(replaced.0.remove(&digest)),
            };
            items.read(part, add).await?;
            if replaced.0.len() >= batch::MOST_DIGESTS {
                break;
            }
        }
        Ok(replaced)
    }

    /// Returns the checkpoints that their own attempt has replaced, if `is_known` accepts its task.
    ///
    /// Only their own run can refer to these, because no other one gets a checkpoint of a running attempt.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn superseded(
        self,
        mut replaced: Replaced,
        is_known: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Replaced, Error> {
        let (mut savers, mut newest) = (BTreeMap::new(), BTreeMap::<String, u32>::new());
        for (digest, labels) in &replaced.0 {
            let [label] = &labels[..] else { continue };
            let content = match self.store.blobs.backend.get(&label.path).await {
                Err(Error::NotFound { .. }) => continue,
                content => content?,
            };
            if let Ok(saver) = serde_json::from_slice::<Saver>(&content) {
                let number = newest.entry(saver.task.clone()).or_default();
                *number = saver.number.max(*number);
                savers.insert(*digest, saver);
            }
        }
        let is_superseded = |it: &Saver| it.number < newest[&it.task] && is_known(&it.task);
        replaced
            .0
            .retain(|digest, _| savers.get(digest).is_some_and(is_superseded));
        Ok(replaced)
    }

    /// Deletes these checkpoints, unless they have a reference again or were uploaded again.
    ///
    /// # Errors
    /// See [`Self::replaced`].
    pub async fn free_checkpoints(self, replaced: Replaced) -> Result<Freed, Error> {
        if replaced.0.is_empty() {
            return Ok(Freed::default());
        }
        let (blobs, mut batch) = (&self.store.blobs, Batch::new(self));
        let now = blobs.now().await?;
        let look_up = |(digest, labels): (Digest, Vec<Label>)| async move {
            let mut blob = Blob::new(digest);
            blob.labels = labels.into_iter().map(|it| (0, it)).collect();
            for copy in blobs.copies_of(&digest).await? {
                blob.objects.push(blobs.describe(0, copy, now).await?);
            }
            Ok::<_, Error>(blob)
        };
        let mut found = futures::stream::iter(replaced.0)
            .map(look_up)
            .buffer_unordered(PARALLEL)
            .boxed();
        while let Some(blob) = found.try_next().await? {
            self.remove_labels(blob.stale_labels()).await?;
            if blob.is_checkpoint() {
                batch.add(Garbage::checkpoint(blob)).await?;
            }
        }
        batch.finish().await
    }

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
