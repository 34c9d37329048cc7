//! Frees replaced checkpoints. It finds them by their labels, without a listing of the blobs.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt};

use super::batch::{self, Batch, Garbage, Why};
use super::labels::{Label, Saver};
use super::spill::Spill;
use super::survey::Blob;
use super::{Collector, Fact, Freed};
use crate::digest::Digest;
use crate::error::Error;

/// Checkpoints that are looked up at a time.
const PARALLEL: usize = 8;

/// The checkpoints of one store that had no reference.
#[derive(Debug, Clone, Default)]
pub struct Replaced(BTreeMap<Digest, Vec<Label>>);

impl Replaced {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns those that are in `earlier` too.
    #[must_use]
    pub fn also_in(&self, earlier: &Self) -> Self {
        let mut both = self.clone();
        both.0.retain(|digest, _| earlier.0.contains_key(digest));
        both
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
            let Some(content) = self.store.blobs.backend.find(&label.path).await? else {
                continue;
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
        if replaced.is_empty() {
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
                batch.add(Garbage::new(blob, Why::Checkpoint)).await?;
            }
        }
        batch.finish().await
    }
}
