//! Decides which stored objects are needed. It is pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meson_artifacts::{Digest, StoredObject};
use meson_protocol::api::{StoreHolder, StoreUsage};

use crate::machine::Holder;

const MAX_HOLDERS: usize = 100;

/// The content of all stores, and the references to it. All copies of a digest stay or go together.
#[derive(Default)]
pub(super) struct Survey {
    /// Each object has the index of its store.
    pub(super) objects: BTreeMap<Digest, Vec<(usize, StoredObject)>>,
    pub(super) holders: BTreeMap<Holder, BTreeSet<Digest>>,
}

impl Survey {
    fn copies(&self, digest: Digest) -> impl Iterator<Item = &StoredObject> {
        self.objects
            .get(&digest)
            .into_iter()
            .flatten()
            .map(|it| &it.1)
    }

    fn pieces(&self, blobs: &BTreeSet<Digest>) -> BTreeSet<Digest> {
        let copies = blobs.iter().flat_map(|it| self.copies(*it));
        copies.flat_map(|it| it.pieces.iter().copied()).collect()
    }

    fn with_pieces(&self, blobs: &BTreeSet<Digest>) -> BTreeSet<Digest> {
        blobs | &self.pieces(blobs)
    }

    fn bytes(&self, digests: &BTreeSet<Digest>) -> u64 {
        digests
            .iter()
            .flat_map(|it| self.copies(*it))
            .map(|it| it.bytes)
            .sum()
    }

    fn all(&self) -> BTreeSet<Digest> {
        self.objects.keys().copied().collect()
    }

    fn referenced(&self) -> BTreeSet<Digest> {
        self.holders.values().flatten().copied().collect()
    }

    /// A label counts for the copies in other stores, but not for the upload of another owner.
    fn is_checkpoint(&self, digest: Digest) -> bool {
        self.copies(digest).all(|copy| {
            self.copies(digest)
                .any(|it| it.is_checkpoint && it.path == copy.path)
        })
    }

    /// Returns the blobs that will get no reference: replaced checkpoints, and with `min_age` all others of that age.
    pub(super) fn unused(&self, min_age: Option<Duration>) -> BTreeSet<Digest> {
        let is_old =
            |it: &StoredObject| !it.can_be_skipped && min_age.is_some_and(|min| it.age > min);
        let mut unused = &self.all() - &self.referenced();
        unused.retain(|it| self.is_checkpoint(*it) || self.copies(*it).all(is_old));
        unused
    }

    /// Returns these blobs with their pieces, except for all that another blob or a reference needs.
    pub(super) fn garbage(&self, blobs: &BTreeSet<Digest>) -> BTreeSet<Digest> {
        let needed = &self.pieces(&(&self.all() - blobs)) | &self.referenced();
        &self.with_pieces(blobs) - &self.with_pieces(&needed)
    }

    pub(super) fn bytes_without_reference(&self) -> u64 {
        self.bytes(&(&self.all() - &self.with_pieces(&self.referenced())))
    }

    pub(super) fn usage(&self, log_bytes: u64) -> StoreUsage {
        let mut holders =
            Vec::from_iter(
                self.holders
                    .iter()
                    .map(|((kind, name), blobs)| StoreHolder {
                        kind: kind.clone(),
                        name: name.clone(),
                        bytes: self.bytes(&self.with_pieces(blobs)),
                    }),
            );
        holders.sort_by_key(|it| Reverse(it.bytes));
        holders.truncate(MAX_HOLDERS);
        let (unused, replaced) = (
            self.bytes_without_reference(),
            self.bytes(&self.garbage(&self.unused(None))),
        );
        StoreUsage {
            used_bytes: self.bytes(&self.all()) - unused,
            replaced_checkpoint_bytes: replaced,
            unused_bytes: unused - replaced,
            log_bytes,
            holders,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn digest(number: u8) -> Digest {
        Digest::from_bytes([number; 32])
    }

    fn add<'s>(survey: &'s mut Survey, number: u8, pieces: &[u8]) -> &'s mut StoredObject {
        let object = StoredObject {
            path: number.to_string(),
            digest: digest(number),
            bytes: 1,
            modified: SystemTime::UNIX_EPOCH,
            age: 2 * MINUTE,
            pieces: pieces.iter().copied().map(digest).collect(),
            is_checkpoint: false,
            can_be_skipped: false,
        };
        let copies = survey.objects.entry(object.digest).or_default();
        copies.push((copies.len(), object));
        &mut copies.last_mut().unwrap().1
    }

    fn garbage(survey: &Survey, min_age: Option<Duration>) -> Vec<u8> {
        survey
            .garbage(&survey.unused(min_age))
            .iter()
            .map(|it| it.as_bytes()[0])
            .collect()
    }

    #[test]
    fn replaced_checkpoint_leaves_its_shared_pieces() {
        let mut survey = Survey::default();
        add(&mut survey, 1, &[10, 11, 12, 13]).is_checkpoint = true;
        add(&mut survey, 2, &[11]).is_checkpoint = true;
        // An upload before its commit.
        add(&mut survey, 3, &[12]).age = Duration::ZERO;
        for piece in 10..14 {
            add(&mut survey, piece, &[]);
        }
        survey
            .holders
            .insert(Holder::default(), [2, 13].map(digest).into());
        assert_eq!(garbage(&survey, None), [1, 10]);
        assert_eq!(garbage(&survey, Some(MINUTE)), [1, 10]);
    }

    #[test]
    fn label_counts_for_other_stores_but_not_other_owners() {
        let mut survey = Survey::default();
        add(&mut survey, 1, &[]).is_checkpoint = true;
        add(&mut survey, 1, &[]);
        assert_eq!(garbage(&survey, None), [1]);
        add(&mut survey, 1, &[]).path.push_str(".areas/other");
        assert!(garbage(&survey, None).is_empty());
    }

    #[test]
    fn file_stays_if_any_copy_may_be_a_new_upload() {
        let mut survey = Survey::default();
        add(&mut survey, 1, &[]);
        add(&mut survey, 2, &[]).can_be_skipped = true;
        add(&mut survey, 3, &[]);
        add(&mut survey, 3, &[]).age = Duration::ZERO;
        assert_eq!(garbage(&survey, Some(MINUTE)), [1]);
    }
}
