//! Joins the objects of stores with their labels, their references and the lists that name them, one part of the digests at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::SystemTime;

use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};

use super::labels::{Label, label_of};
use super::spill::Spill;
use super::{Catalog, Fact, Holder};
use crate::backend::{Object, YOUNG_FOR};
use crate::digest::Digest;
use crate::error::Error;
use crate::pieces::PieceList;
use crate::regions::Store;
use crate::store::{BlobStore, LISTS};

/// Lists that are read at a time.
const PARALLEL: usize = 8;
/// A blob counts for no further holders.
const MOST_HOLDERS: usize = 10_000;

/// A blob, a piece or a list in one area of one store.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct StoredObject {
    /// The index of its store in the survey.
    pub(super) store: usize,
    pub(super) path: String,
    pub(super) bytes: u64,
    /// By the clock of the store.
    pub(super) modified: SystemTime,
    /// Empty unless it is a list.
    pub(super) pieces: Vec<Digest>,
    /// Whether an upload of the same blob may leave it unchanged, whatever its age.
    pub(super) can_be_skipped: bool,
    /// Whether it is so young that an upload may leave it unchanged.
    pub(super) is_young: bool,
}

impl BlobStore {
    /// `now` is the time of the store before the object was listed.
    pub(super) async fn describe(
        &self,
        store: usize,
        object: Object,
        now: SystemTime,
    ) -> Result<StoredObject, Error> {
        let is_list = object.path.starts_with(LISTS);
        let list = match is_list {
            true => self.read_usable_list(&object.path).await?,
            false => None,
        };
        let is_young = self.backend.folder().is_none() && object.modified + 2 * YOUNG_FOR > now;
        Ok(StoredObject {
            store,
            bytes: object.bytes,
            modified: object.modified,
            pieces: list
                .iter()
                .flat_map(PieceList::all)
                .map(|it| it.digest)
                .collect(),
            can_be_skipped: is_young || (!is_list && self.skips(object.bytes)),
            is_young,
            path: object.path,
        })
    }
}

/// The most needed kind of list that names a piece.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Lister {
    ReplacedCheckpoint,
    UnusedBlob,
    UsedBlob,
}

/// All that is known about one digest.
#[derive(Debug)]
pub(super) struct Blob {
    pub(super) digest: Digest,
    pub(super) objects: Vec<StoredObject>,
    /// With the index of its store.
    pub(super) labels: Vec<(usize, Label)>,
    pub(super) is_referenced: bool,
    pub(super) is_bundle: bool,
    pub(super) idle_since: Option<SystemTime>,
    pub(super) listed: Option<Lister>,
    /// Also those of the lists that name it.
    pub(super) holders: BTreeSet<Holder>,
}

impl Blob {
    pub(super) fn new(digest: Digest) -> Self {
        Self {
            digest,
            objects: Vec::new(),
            labels: Vec::new(),
            is_referenced: false,
            is_bundle: false,
            idle_since: None,
            listed: None,
            holders: BTreeSet::new(),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.objects.iter().map(|it| it.bytes).sum()
    }

    pub(super) fn is_used(&self) -> bool {
        self.is_referenced || self.listed == Some(Lister::UsedBlob)
    }

    /// Returns whether a label was written after the last upload of its object.
    fn is_current(&self, (store, label): &(usize, Label)) -> bool {
        let mut own = self
            .objects
            .iter()
            .filter(|it| it.store == *store && label_of(&it.path) == label.path)
            .peekable();
        own.peek().is_some() && own.all(|it| it.modified <= label.modified)
    }

    /// A label counts for the copies in other stores, but not for the upload of another owner.
    pub(super) fn is_checkpoint(&self) -> bool {
        let has_label = |object: &StoredObject| {
            let mut labels = self.labels.iter();
            !object.is_young
                && labels.any(|it| it.1.path == label_of(&object.path) && self.is_current(it))
        };
        !self.objects.is_empty() && self.objects.iter().all(has_label)
    }

    /// Returns the paths of the labels that have no object, or a newer one.
    pub(super) fn stale_labels(&self) -> Vec<String> {
        let stale = self.labels.iter().filter(|it| !self.is_current(it));
        stale.map(|it| it.1.path.clone()).collect()
    }

    fn hold(&mut self, holders: impl IntoIterator<Item = Holder>) {
        let room = MOST_HOLDERS.saturating_sub(self.holders.len());
        self.holders.extend(holders.into_iter().take(room));
    }
}

#[derive(Clone, Serialize, Deserialize)]
enum Item {
    Label(usize, Label),
    Object(StoredObject),
    Fact(Fact),
}

pub(super) struct Survey {
    /// The time of each store before its listing.
    pub(super) times: Vec<SystemTime>,
    items: Spill<Item>,
    /// For each piece of each list.
    pieces: Spill<(Lister, BTreeSet<Holder>)>,
    parts: RangeInclusive<u8>,
}

impl Survey {
    /// Reads the stores before the catalog, so that each label is older than the references.
    pub(super) async fn take(
        stores: &[Store],
        catalog: &dyn Catalog,
        scratch: &Path,
    ) -> Result<Self, Error> {
        let mut survey = Self {
            times: Vec::new(),
            items: Spill::new(scratch),
            pieces: Spill::new(scratch),
            parts: 0..=u8::MAX,
        };
        let mut parts_with_lists = BTreeSet::new();
        for (index, Store { blobs, .. }) in stores.iter().enumerate() {
            let (now, mut labels) = (blobs.now().await?, blobs.labels());
            survey.times.push(now);
            while let Some((digest, label)) = labels.try_next().await? {
                survey.items.push(digest, Item::Label(index, label)).await?;
            }
            let describe = move |(digest, object): (Digest, Object)| async move {
                Ok((digest, blobs.describe(index, object, now).await?))
            };
            let mut objects = blobs
                .list("")
                .map_ok(describe)
                .try_buffer_unordered(PARALLEL)
                .boxed();
            while let Some((digest, object)) = objects.try_next().await? {
                if !object.pieces.is_empty() {
                    parts_with_lists.insert(digest.as_bytes()[0]);
                }
                survey.items.push(digest, Item::Object(object)).await?;
            }
        }
        let mut facts = catalog.facts();
        while let Some(page) = facts.try_next().await? {
            for (digest, fact) in page {
                survey.items.push(digest, Item::Fact(fact)).await?;
            }
        }
        for part in parts_with_lists {
            survey.add_pieces(part).await?;
        }
        Ok(survey)
    }

    async fn add_pieces(&mut self, part: u8) -> Result<(), Error> {
        for blob in self.read(part).await?.into_values() {
            let listed = match () {
                () if blob.is_referenced => Lister::UsedBlob,
                () if blob.is_checkpoint() => Lister::ReplacedCheckpoint,
                () => Lister::UnusedBlob,
            };
            let pieces =
                BTreeSet::from_iter(blob.objects.iter().flat_map(|it| it.pieces.iter().copied()));
            // A list of one piece has the digest of that piece, and must not keep itself.
            for piece in pieces.into_iter().filter(|it| *it != blob.digest) {
                self.pieces
                    .push(piece, (listed, blob.holders.clone()))
                    .await?;
            }
        }
        Ok(())
    }

    /// The objects of a part come before its facts, so the references to other digests need no memory.
    async fn read(&self, part: u8) -> Result<BTreeMap<Digest, Blob>, Error> {
        let mut blobs = BTreeMap::new();
        let add = |digest, item| {
            if matches!(item, Item::Fact(Fact::Reference(_))) && !blobs.contains_key(&digest) {
                return;
            }
            let blob = blobs.entry(digest).or_insert_with(|| Blob::new(digest));
            match item {
                Item::Label(store, label) => blob.labels.push((store, label)),
                Item::Object(object) => blob.objects.push(object),
                Item::Fact(Fact::Reference(holder)) => {
                    blob.is_referenced = true;
                    blob.hold(holder);
                }
                Item::Fact(Fact::Bundle) => blob.is_bundle = true,
                Item::Fact(Fact::Idle(since)) => blob.idle_since = Some(since),
            }
        };
        self.items.read(part, add).await?;
        Ok(blobs)
    }

    /// Returns the next part of the digests that have an object, a label or a mark.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Blob>>, Error> {
        let Some(part) = self.parts.next() else {
            return Ok(None);
        };
        let mut blobs = self.read(part).await?;
        let add = |digest, (listed, holders): (Lister, BTreeSet<Holder>)| {
            if let Some(blob) = blobs.get_mut(&digest) {
                blob.listed = blob.listed.max(Some(listed));
                blob.hold(holders);
            }
        };
        self.pieces.read(part, add).await?;
        Ok(Some(blobs.into_values().collect()))
    }
}
