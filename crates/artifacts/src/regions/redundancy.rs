//! Counts the copies of blobs. A blob needs two in each of its areas, as far as the area allows two open stores.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt;

use super::{Store, Stores};
use crate::areas::Area;
use crate::digest::Digest;
use crate::error::Error;
use crate::store::{BLOBS, BlobStore, LISTS};

const COPIES: usize = 2;
/// The limit for [`Stores::redundant`]. Each digest needs about 50 bytes.
const MAX_DIGESTS: usize = 1_000_000;

/// A blob with too few copies in one area.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortage {
    pub digest: Digest,
    pub area: String,
    /// The regions of the stores that have it.
    pub(super) holders: BTreeSet<String>,
}

/// The regions of the stores that have a blob, by its digest and area.
type Holders = BTreeMap<(Digest, String), BTreeSet<String>>;

fn add(holders: &mut Holders, store: &Store, object: &str) {
    let parsed = BlobStore::parse(BLOBS, object).or_else(|| BlobStore::parse(LISTS, object));
    if let Some((digest, area)) = parsed {
        let regions = holders.entry((digest, area.to_owned())).or_default();
        regions.insert(store.region.clone());
    }
}

impl Stores {
    /// Returns the number of copies that a blob lacks, and the stores that may take one.
    pub(super) fn targets(&self, area: &str, holders: &BTreeSet<String>) -> (usize, Vec<&Store>) {
        let open = self.all().iter().filter(|it| !it.is_closed());
        let (having, others): (Vec<_>, Vec<_>) = open
            .filter(|it| Area(area).allows(&it.region))
            .partition(|it| holders.contains(&it.region));
        (
            COPIES.saturating_sub(having.len()).min(others.len()),
            others,
        )
    }

    fn shortages_in(&self, mut all: Holders) -> Vec<Shortage> {
        all.retain(|(_, area), holders| self.targets(area, holders).0 > 0);
        let shortage = |((digest, area), holders)| Shortage {
            digest,
            area,
            holders,
        };
        all.into_iter().map(shortage).collect()
    }

    /// Returns the areas in which a blob has too few copies. `None`: no store has it. A store that fails counts as empty.
    ///
    /// All areas count, because a reference does not show from which one its owner may read.
    ///
    /// # Errors
    /// No store has shown the blob, and one has failed.
    pub async fn shortages(&self, digest: &Digest) -> Result<Option<Vec<Shortage>>, Error> {
        let listed = self
            .ask_all(|it| async move { it.blobs.copies_of(digest).await })
            .await;
        let (mut holders, mut absent) = (Holders::new(), Ok(None));
        for (store, objects) in self.all().iter().zip(listed) {
            match objects {
                Ok(objects) => objects
                    .iter()
                    .for_each(|it| add(&mut holders, store, &it.path)),
                Err(error) => absent = Err(error),
            }
        }
        if holders.is_empty() {
            return absent;
        }
        Ok(Some(self.shortages_in(holders)))
    }

    /// Returns up to a million blobs that have all their copies. For many blobs, these listings need far fewer requests than
    /// [`Self::shortages`].
    pub async fn redundant(&self) -> BTreeSet<Digest> {
        let mut redundant = BTreeSet::new();
        for first in 0..=u8::MAX {
            let mut holders = Holders::new();
            for top in [BLOBS, LISTS] {
                let list = |it: Store| {
                    let objects = it.blobs.backend.list(&format!("{top}/{first:02x}"), None);
                    async move { objects.try_collect::<Vec<_>>().await }
                };
                let listed = self.ask_all(list).await;
                for (store, objects) in self.all().iter().zip(listed) {
                    for object in objects.unwrap_or_default() {
                        add(&mut holders, store, &object.path);
                    }
                }
            }
            redundant.extend(holders.keys().map(|it| it.0));
            for shortage in self.shortages_in(holders) {
                redundant.remove(&shortage.digest);
            }
            if redundant.len() >= MAX_DIGESTS {
                break;
            }
        }
        redundant
    }
}
