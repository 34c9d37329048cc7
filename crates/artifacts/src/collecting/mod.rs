//! Deletes the objects of one store that nothing refers to, while uploads continue. It holds a 256th of them in memory.
//!
//! ```text
//!   labels ──────────────► replaced checkpoints ─┐
//!   listing ─┐                                   ├─► batch: announce ──► references and lists again ──► lists ──► pieces
//!   catalog ─┴─► survey ─► old or idle blobs ────┘
//! ```
//!
//! The [`Catalog`] is read in parts while runs continue, so a reference can move from a later part to an earlier one. Therefore
//! each deletion needs two reads without a reference. A blob between its upload and its commit has no reference either. It has no
//! label yet, it is younger than its active run, and it has not been idle for long.
//!
//! * `spill`: groups items by their digests on disk. `survey`: joins the objects with the references. `usage`: sums them up.
//! * `labels`: which blobs are checkpoints. `checkpoints`: the replaced ones. `batch`: the deletion. `unfinished`: its interruption.

mod batch;
mod checkpoints;
mod labels;
mod spill;
mod survey;
mod unfinished;
mod usage;

use std::path::Path;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};

use self::batch::{Batch, Garbage, Why};
pub use self::checkpoints::Replaced;
pub use self::labels::Saver;
pub use self::spill::Spill;
use self::survey::{Blob, Survey};
pub use self::usage::{Usage, usage};
use crate::digest::Digest;
use crate::error::Error;
use crate::regions::{Store, Stores};
use crate::store::{BLOBS, BlobStore};

/// Largest assumed difference between the clocks of a store and of the cluster.
const CLOCKS_APART: Duration = Duration::from_secs(3_600);

/// The kind and the name of what keeps a blob, like a run.
pub type Holder = (String, String);

/// What the cluster's state says about a digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    /// With its holder, if the reader needs it.
    Reference(Option<Holder>),
    /// The state has a bundle with this digest, so it keeps the mark.
    Bundle,
    /// It is marked: no search has found a reference since this time. An upload does not skip such a piece.
    Idle(SystemTime),
}

/// The state of the cluster.
pub trait Catalog: Sync {
    /// Reads the facts about all digests, in parts.
    fn facts(&self) -> BoxStream<'_, Result<Vec<(Digest, Fact)>, Error>>;

    /// Marks the `idle` digests that have no mark yet, and removes the marks of the `others`.
    fn mark(&self, idle: Vec<Digest>, others: Vec<Digest>) -> BoxFuture<'_, Result<(), Error>>;
}

/// The result of a deletion.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Freed {
    pub objects: u64,
    pub bytes: u64,
}

impl std::ops::AddAssign for Freed {
    fn add_assign(&mut self, other: Self) {
        self.objects += other.objects;
        self.bytes += other.bytes;
    }
}

/// The collector of one store. Several may run at the same time, and each may be dropped at any moment.
#[derive(Clone, Copy)]
pub struct Collector<'a> {
    pub store: &'a Store,
    /// All stores. A new upload in another one may count on a copy in this one.
    pub stores: &'a Stores,
    pub catalog: &'a dyn Catalog,
    /// A folder for temporary files.
    pub scratch: &'a Path,
}

impl Collector<'_> {
    /// Deletes replaced checkpoints, and other unused blobs above this age. Also returns the bytes that had no reference.
    ///
    /// # Errors
    /// An error of a store, of the catalog or of the disk.
    pub async fn free_older_than(self, age: Duration) -> Result<(Freed, u64), Error> {
        let mut survey =
            Survey::take(std::slice::from_ref(self.store), self.catalog, self.scratch).await?;
        let before = survey.times[0]
            .checked_sub(age)
            .unwrap_or(SystemTime::UNIX_EPOCH);
        let (mut batch, mut unused_bytes) = (Batch::new(self), 0);
        while let Some(blobs) = survey.next().await? {
            for blob in blobs {
                unused_bytes += if blob.is_used() { 0 } else { blob.bytes() };
                self.remove_labels(blob.stale_labels()).await?;
                if blob.is_referenced || blob.listed.is_some() || blob.objects.is_empty() {
                    continue;
                }
                if blob.is_checkpoint() {
                    batch.add(Garbage::new(blob, Why::Checkpoint)).await?;
                } else if blob
                    .objects
                    .iter()
                    .all(|it| it.modified < before && !it.can_be_skipped)
                {
                    batch.add(Garbage::new(blob, Why::Old(before))).await?;
                }
            }
        }
        Ok((batch.finish().await?, unused_bytes))
    }

    /// Marks unused blobs, and deletes those that have been marked for the time `keep`. The pieces of a list then get their marks.
    ///
    /// # Errors
    /// See [`Self::free_older_than`].
    pub async fn free_idle(self, now: SystemTime, keep: Duration) -> Result<Freed, Error> {
        let mut survey =
            Survey::take(std::slice::from_ref(self.store), self.catalog, self.scratch).await?;
        let mut batch = Batch::new(self);
        while let Some(blobs) = survey.next().await? {
            let (mut idle, mut others) = (Vec::new(), Vec::new());
            for blob in blobs.into_iter().filter(|it| !it.is_bundle) {
                self.remove_labels(blob.stale_labels()).await?;
                let is_needed = blob.is_referenced || blob.listed.is_some();
                let Some(since) = blob.idle_since else {
                    idle.extend((!is_needed && !blob.objects.is_empty()).then_some(blob.digest));
                    continue;
                };
                let has_expired = now.duration_since(since).unwrap_or_default() >= keep;
                let before = since
                    .checked_sub(CLOCKS_APART.min(keep / 2))
                    .unwrap_or(SystemTime::UNIX_EPOCH);
                match () {
                    () if is_needed => others.push(blob.digest),
                    () if !has_expired => {}
                    // One mark counts for all stores.
                    () if blob.objects.is_empty() => others.extend(self.lost_mark(&blob).await?),
                    // The next search marks it again.
                    () if blob.objects.iter().any(|it| it.modified > before) => {
                        others.push(blob.digest)
                    }
                    () => batch.add(Garbage::new(blob, Why::Idle(before))).await?,
                }
            }
            if !idle.is_empty() || !others.is_empty() {
                self.catalog.mark(idle, others).await?;
            }
        }
        batch.finish().await
    }

    /// Deletes the pieces that interrupted deletions have left, once their announcements are withdrawn.
    ///
    /// # Errors
    /// See [`Self::free_older_than`].
    pub async fn finish_interrupted(self) -> Result<Freed, Error> {
        let (blobs, mut freed) = (&self.store.blobs, Freed::default());
        for (note, pieces) in blobs.abandoned_notes().await? {
            let mut batch = Batch::new(self);
            for (path, listed_at) in pieces {
                if let Some((digest, _)) = BlobStore::parse(BLOBS, &path) {
                    batch.add(Garbage::piece(digest, path, listed_at)).await?;
                }
            }
            freed += batch.finish().await?;
            blobs.backend.delete(&note).await?;
        }
        Ok(freed)
    }

    /// Returns the digest of a mark whose blob no store has. Only the collector of the first store looks for these.
    async fn lost_mark(self, blob: &Blob) -> Result<Option<Digest>, Error> {
        let is_first = self
            .stores
            .all()
            .first()
            .is_some_and(|it| it.region == self.store.region);
        let is_lost = is_first && self.upload_elsewhere(blob.digest).await?.is_none();
        Ok(is_lost.then_some(blob.digest))
    }

    fn other_stores(&self) -> impl Iterator<Item = &Store> {
        self.stores
            .all()
            .iter()
            .filter(|it| it.region != self.store.region)
    }

    /// Returns the time of the newest upload of a blob to any other store.
    async fn upload_elsewhere(self, digest: Digest) -> Result<Option<SystemTime>, Error> {
        let mut newest = None;
        for other in Vec::from_iter(self.other_stores()) {
            let copies = self
                .stores
                .ask(other, other.blobs.copies_of(&digest))
                .await?;
            newest = newest.max(copies.iter().map(|it| it.modified).max());
        }
        Ok(newest)
    }
}
