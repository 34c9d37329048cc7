//! Deletes blobs that a first read has found unused. After an interruption, no list lacks a piece.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use futures::future::{join_all, try_join_all};
use futures::{StreamExt, TryStreamExt};

use super::labels::label_of;
use super::survey::{Blob, StoredObject};
use super::unfinished::Pieces;
use super::{Collector, Fact, Freed};
use crate::deleting::while_announced;
use crate::digest::Digest;
use crate::error::Error;
use crate::pieces::PieceList;
use crate::store::{BlobStore, LISTS};

/// The blobs and pieces in one announcement. An upload that needs one of them waits for all.
pub(super) const MOST_DIGESTS: usize = 20_000;
/// Requests that are sent at a time.
const PARALLEL: usize = 16;

/// All objects of one digest in a store.
pub(super) struct Garbage {
    digest: Digest,
    objects: Vec<StoredObject>,
    why: Why,
    /// Whether another store has the blob.
    has_copy: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Why {
    Checkpoint,
    /// It was uploaded before this time.
    Old(SystemTime),
    /// The same, and its mark has expired. Its pieces stay until their own marks expire, because uploads skip them until then.
    Idle(SystemTime),
    /// An interrupted deletion has removed its list.
    Piece,
}

impl Garbage {
    /// Returns a piece that is garbage unless it was uploaded after its list.
    pub(super) fn piece(digest: Digest, path: String, listed_at: SystemTime) -> Self {
        let mut blob = Blob::new(digest);
        blob.objects.push(StoredObject {
            store: 0,
            path,
            bytes: 0,
            modified: listed_at,
            pieces: Vec::new(),
            can_be_skipped: false,
            is_young: false,
        });
        Self::new(blob, Why::Piece)
    }

    pub(super) fn new(blob: Blob, why: Why) -> Self {
        Self {
            digest: blob.digest,
            objects: blob.objects,
            why,
            has_copy: false,
        }
    }

    /// Returns the pieces that go with it, each with its list.
    fn pieces(&self) -> impl Iterator<Item = (Digest, &StoredObject)> {
        let lists = self
            .objects
            .iter()
            .filter(|_| !matches!(self.why, Why::Idle(_)));
        lists.flat_map(|list| list.pieces.iter().map(move |it| (*it, list)))
    }
}

fn idle(garbage: &[Garbage]) -> BTreeSet<Digest> {
    let idle = garbage.iter().filter(|it| matches!(it.why, Why::Idle(_)));
    idle.map(|it| it.digest).collect()
}

pub(super) struct Batch<'a> {
    collector: Collector<'a>,
    garbage: Vec<Garbage>,
    digests: usize,
    freed: Freed,
}

impl<'a> Batch<'a> {
    pub(super) fn new(collector: Collector<'a>) -> Self {
        Self {
            collector,
            garbage: Vec::new(),
            digests: 0,
            freed: Freed::default(),
        }
    }

    pub(super) async fn add(&mut self, garbage: Garbage) -> Result<(), Error> {
        self.digests += 1 + garbage
            .objects
            .iter()
            .map(|it| it.pieces.len())
            .sum::<usize>();
        self.garbage.push(garbage);
        if self.digests >= MOST_DIGESTS {
            self.delete().await?;
        }
        Ok(())
    }

    pub(super) async fn finish(mut self) -> Result<Freed, Error> {
        self.delete().await.map(|()| self.freed)
    }

    async fn delete(&mut self) -> Result<(), Error> {
        let (collector, all) = (self.collector, std::mem::take(&mut self.garbage));
        let mut marks = idle(&all);
        self.digests = 0;
        let checked = futures::stream::iter(all).map(|it| collector.ask_other_stores(it));
        let checked = checked.buffer_unordered(PARALLEL).boxed();
        let garbage: Vec<Option<Garbage>> = checked.try_collect().await?;
        let garbage = Vec::from_iter(garbage.into_iter().flatten());
        let mut digests = BTreeSet::from_iter(garbage.iter().map(|it| it.digest));
        digests.extend(garbage.iter().flat_map(Garbage::pieces).map(|it| it.0));
        if !digests.is_empty() {
            let id = uuid::Uuid::new_v4().simple().to_string();
            let work = Box::pin(collector.delete(&id, &garbage, &digests));
            self.freed +=
                Box::pin(while_announced(&collector.store.blobs, &id, &digests, work)).await??;
        }
        // The collectors of the other copies need the mark. A blob that has stayed gets a new one.
        for it in garbage.iter().filter(|it| it.has_copy) {
            marks.remove(&it.digest);
        }
        if !marks.is_empty() {
            collector
                .catalog
                .mark(Vec::new(), Vec::from_iter(marks))
                .await?;
        }
        Ok(())
    }
}

impl Collector<'_> {
    /// Returns `None` if another store has a later upload, because that may count this blob as its second copy.
    async fn ask_other_stores(self, mut garbage: Garbage) -> Result<Option<Garbage>, Error> {
        let (Why::Old(before) | Why::Idle(before)) = garbage.why else {
            return Ok(Some(garbage));
        };
        let newest = self.upload_elsewhere(garbage.digest).await?;
        garbage.has_copy = newest.is_some();
        Ok((newest <= Some(before)).then_some(garbage))
    }

    /// No new list can name one of the `digests` meanwhile.
    async fn delete(
        self,
        id: &str,
        garbage: &[Garbage],
        digests: &BTreeSet<Digest>,
    ) -> Result<Freed, Error> {
        let needed = self.needed(garbage, digests).await?;
        let pieces = self.unneeded_pieces(garbage, &needed);
        let work = Box::pin(self.delete_unneeded(garbage, needed));
        self.store.blobs.with_note(id, &pieces, work).await
    }

    fn unneeded_pieces(self, garbage: &[Garbage], needed: &BTreeSet<Digest>) -> Pieces {
        let mut pieces = Pieces::new();
        for (piece, list) in garbage
            .iter()
            .flat_map(Garbage::pieces)
            .filter(|it| !needed.contains(&it.0))
        {
            let area = BlobStore::parse(LISTS, &list.path).map_or("", |it| it.1);
            let path = self.store.blobs.in_area(area).object(&piece);
            let listed_at = pieces.entry(path).or_insert(list.modified);
            *listed_at = list.modified.max(*listed_at);
        }
        pieces
    }

    async fn delete_unneeded(
        self,
        garbage: &[Garbage],
        mut needed: BTreeSet<Digest>,
    ) -> Result<Freed, Error> {
        let objects = garbage
            .iter()
            .flat_map(|blob| blob.objects.iter().map(move |it| (blob, it)));
        let (lists, others): (Vec<_>, Vec<_>) = objects.partition(|it| !it.1.pieces.is_empty());
        let mut freed = Freed::default();
        for mut objects in [lists, others] {
            objects.retain(|it| !needed.contains(&it.0.digest));
            for part in objects.chunks(PARALLEL) {
                let deletions = Vec::from_iter(
                    part.iter()
                        .map(|(blob, it)| self.delete_object(blob.why, it)),
                );
                for (deleted, (_, object)) in join_all(deletions).await.into_iter().zip(part) {
                    match deleted? {
                        Freed { objects: 0, .. } => needed.extend(&object.pieces),
                        deleted => freed += deleted,
                    }
                }
            }
        }
        for part in Vec::from_iter(self.unneeded_pieces(garbage, &needed)).chunks(PARALLEL) {
            let deletions = Vec::from_iter(
                part.iter()
                    .map(|(path, at)| self.store.blobs.delete_unchanged(path, *at)),
            );
            try_join_all(deletions)
                .await?
                .into_iter()
                .for_each(|it| freed += it);
        }
        Ok(freed)
    }

    /// Reads the references and the lists again. Returns those of the `digests` that must stay.
    async fn needed(
        self,
        garbage: &[Garbage],
        digests: &BTreeSet<Digest>,
    ) -> Result<BTreeSet<Digest>, Error> {
        let (mut needed, mut facts) = (BTreeSet::new(), self.catalog.facts());
        // If another collector has removed a mark, uploads skip this blob again.
        let mut unmarked = idle(garbage);
        while let Some(page) = facts.try_next().await? {
            for (digest, fact) in page.into_iter().filter(|it| digests.contains(&it.0)) {
                match fact {
                    Fact::Reference(_) => needed.insert(digest),
                    Fact::Idle(_) => unmarked.remove(&digest),
                    Fact::Bundle => false,
                };
            }
        }
        needed.append(&mut unmarked);
        let objects = garbage
            .iter()
            .flat_map(|blob| blob.objects.iter().map(move |it| (blob.digest, it)));
        let own = BTreeMap::from_iter(objects.map(|(digest, it)| (it.path.as_str(), (digest, it))));
        let (blobs, own) = (&self.store.blobs, &own);
        let read = move |list: crate::backend::Object| async move {
            match own.get(list.path.as_str()) {
                Some((_, known)) if known.modified == list.modified => Ok(None),
                _ => blobs.read_usable_list(&list.path).await,
            }
        };
        let mut lists = blobs
            .backend
            .list(LISTS, None)
            .map_ok(read)
            .try_buffer_unordered(PARALLEL / 2)
            .boxed();
        while let Some(list) = lists.try_next().await? {
            let pieces = list.iter().flat_map(PieceList::all).map(|it| it.digest);
            needed.extend(pieces.filter(|it| digests.contains(it)));
        }
        // A list that stays needs its pieces, and these can have lists of their own.
        loop {
            let staying = own.values().filter(|it| needed.contains(&it.0));
            let more = Vec::from_iter(
                staying
                    .flat_map(|it| &it.1.pieces)
                    .filter(|it| !needed.contains(*it))
                    .copied(),
            );
            if more.is_empty() {
                return Ok(needed);
            }
            needed.extend(more);
        }
    }

    async fn delete_object(self, why: Why, object: &StoredObject) -> Result<Freed, Error> {
        let blobs = &self.store.blobs;
        let freed = blobs
            .delete_unchanged(&object.path, object.modified)
            .await?;
        if why == Why::Checkpoint && freed.objects > 0 {
            self.hand_on_label(&object.path).await;
            blobs.backend.delete(&label_of(&object.path)).await?;
        }
        Ok(freed)
    }
}

impl BlobStore {
    /// Deletes an object, unless it was uploaded after this time.
    async fn delete_unchanged(&self, path: &str, since: SystemTime) -> Result<Freed, Error> {
        let Some(object) = self
            .backend
            .head(path)
            .await?
            .filter(|it| it.modified <= since)
        else {
            return Ok(Freed::default());
        };
        self.backend.delete(path).await?;
        self.lists.set(path, None);
        Ok(Freed {
            objects: 1,
            bytes: object.bytes,
        })
    }
}
