//! Copies blobs between stores: inputs into the region that reads them, and the files that global state names into a second region.
//!
//! A copy stays in its [area](crate::areas), and continues if its caller stops waiting. Callers that want the same copy share it.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, TryStreamExt};
use tokio::sync::Semaphore;

use super::redundancy::Shortage;
use super::{Found, Store, Stores};
use crate::areas::Area;
use crate::digest::Digest;
use crate::error::Error;
use crate::pieces::Piece;
use crate::store::{BLOBS, BlobStore, LISTS};

/// Objects that this process copies at a time. Each needs up to 10 MiB of memory.
const MAX_OBJECTS: usize = 16;
/// The same for one blob.
const PIECES: usize = 4;

type Copy = Shared<BoxFuture<'static, Result<(), Arc<Error>>>>;

/// The copies in progress, by the region and the object of their target.
pub(super) struct Copies {
    running: Mutex<HashMap<(String, String), Copy>>,
    objects: Semaphore,
}

/// Why a blob is not in two stores.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SingleCopy {
    /// The blob is damaged, or only a store that is down can have it.
    #[error("{0}")]
    Unreadable(String),
    /// No other store accepts the copy.
    #[error("{0}")]
    NoTarget(String),
}

impl Default for Copies {
    fn default() -> Self {
        Self {
            running: Mutex::default(),
            objects: Semaphore::new(MAX_OBJECTS),
        }
    }
}

impl Copies {
    fn running(&self) -> MutexGuard<'_, HashMap<(String, String), Copy>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts `work`, unless a copy to this object is in progress.
    fn start(
        self: &Arc<Self>,
        to: &Store,
        object: String,
        work: BoxFuture<'static, Result<(), Arc<Error>>>,
    ) -> Copy {
        let (key, copies) = ((to.region.clone(), object), Arc::clone(self));
        let mut running = self.running();
        let copy = running.entry(key.clone()).or_insert_with(|| {
            let copy = work
                .inspect(move |_| drop(copies.running().remove(&key)))
                .boxed()
                .shared();
            tokio::spawn(copy.clone());
            copy
        });
        copy.clone()
    }

    /// Copies a piece, or a blob without pieces, unless the target has it.
    fn object(self: &Arc<Self>, found: &Found, Piece { digest, bytes }: Piece, to: &Store) -> Copy {
        let (source, target) = (found.blob.store.clone(), found.area_in(to));
        let (copies, object, stores) = (
            Arc::clone(self),
            target.object_in(BLOBS, &digest),
            (found.store.clone(), to.clone()),
        );
        let copy = async move {
            if target.size(&digest).await? == Some(bytes) {
                return Ok(());
            }
            target
                .receive(&digest, bytes, source.stream(&digest, 0..bytes))
                .await
        };
        let work = async move {
            // The semaphore is never closed.
            let _permit = copies.objects.acquire().await;
            Ok(stores
                .0
                .while_up(Box::pin(stores.1.while_up(Box::pin(copy))))
                .await?)
        };
        self.start(to, object, work.boxed())
    }

    /// Copies a whole blob. Its list comes last, so readers never find a part.
    fn blob(self: &Arc<Self>, found: &Found, to: &Store) -> Copy {
        let (digest, bytes) = (found.blob.digest, found.blob.bytes);
        let Some(list) = found.blob.list.clone() else {
            return self.object(found, Piece { digest, bytes }, to);
        };
        let (copies, target, found, store) = (
            Arc::clone(self),
            found.area_in(to),
            found.clone(),
            to.clone(),
        );
        let object = target.object_in(LISTS, &digest);
        let work = async move {
            // Otherwise, each question about a large blob would ask for all its pieces again.
            if store
                .while_up(target.read_list(&digest))
                .await?
                .is_some_and(|it| it == list)
            {
                return Ok(());
            }
            let pieces = futures::stream::iter(Vec::from_iter(list.all().map(Ok)));
            pieces
                .try_for_each_concurrent(PIECES, |piece| copies.object(&found, piece, &store))
                .await?;
            Ok(store
                .while_up(target.put_list(&digest, list.encode()))
                .await?)
        };
        self.start(to, object, work.boxed())
    }
}

impl Found {
    fn area_in(&self, store: &Store) -> BlobStore {
        store.blobs.in_area(&self.blob.store.area)
    }

    /// Returns the area that has the blob.
    #[must_use]
    pub fn area(&self) -> Area<'_> {
        Area(&self.blob.store.area)
    }

    fn can_go_to(&self, store: &Store) -> bool {
        store.region != self.store.region && !store.is_closed() && self.area().allows(&store.region)
    }
}

impl Stores {
    /// Copies a whole blob to the store `to`. Does nothing if that store is down, or must not get the blob.
    ///
    /// # Errors
    /// An error of either store.
    pub async fn bring_all(&self, found: &Found, to: &Store) -> Result<(), Arc<Error>> {
        if found.can_go_to(to) && to.is_up() {
            self.copies.blob(found, to).await?;
        }
        Ok(())
    }

    /// Does the same without waiting.
    pub fn bring_later(&self, found: &Found, to: &Store) {
        if found.can_go_to(to) && to.is_up() {
            drop(self.copies.blob(found, to));
        }
    }

    /// Begins to copy a blob to the store `to`, and waits for one of its objects. Returns the area from which to read that
    /// object. If the copy fails, this is the original one.
    pub async fn bring(&self, found: &Found, object: Piece, to: &Store) -> BlobStore {
        if found.can_go_to(to) && to.is_up() {
            drop(self.copies.blob(found, to));
            match self.copies.object(found, object, to).await {
                Ok(()) => return found.area_in(to),
                Err(error) => {
                    tracing::warn!(%error, store = to.section(), "cannot copy an input to its region")
                }
            }
        }
        found.blob.store.clone()
    }

    /// Makes sure that two stores have a blob. `area` is that of its run. Does nothing if the digest is not that of a blob, or
    /// if the blob is confined to one store.
    ///
    /// # Errors
    /// See [`SingleCopy`].
    pub async fn duplicate(&self, area: &str, digest: &Digest) -> Result<(), SingleCopy> {
        // The run may be unable to read an equal blob in another area, so its own comes first.
        let mut found = self.locate(self.nearest(), area, digest, &|_| false).await;
        if !matches!(found, Ok(Some(_))) {
            found = self.locate(self.nearest(), area, digest, &|_| true).await;
        }
        let Some(found) = found.map_err(|error| SingleCopy::Unreadable(error.to_string()))? else {
            return Ok(());
        };
        let holders = BTreeSet::from([found.store.region.clone()]);
        self.spread(&found, &holders).await
    }

    /// Makes the copies that a blob lacks. If one source is damaged, tries the next.
    ///
    /// # Errors
    /// See [`SingleCopy`].
    pub async fn make_up(&self, shortage: &Shortage) -> Result<(), SingleCopy> {
        let Shortage {
            digest,
            area,
            holders,
        } = shortage;
        let mut result = Err(SingleCopy::Unreadable(format!(
            "cannot read {digest} from any store"
        )));
        for region in holders {
            let found = self.locate(self.of(region), area, digest, &|_| false).await;
            if let Ok(Some(found)) = found {
                result = self.spread(&found, holders).await;
            }
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Copies a blob until enough stores have it. `holders` are the regions of those that have it already.
    async fn spread(&self, found: &Found, holders: &BTreeSet<String>) -> Result<(), SingleCopy> {
        let (mut missing, mut targets) = self.targets(found.area().0, holders);
        // A fixed target has the unchanged pieces of the last checkpoint. The default store may be in the same region.
        targets.sort_by_key(|it| {
            (
                it.region.is_empty(),
                it.region < found.store.region,
                &it.region,
            )
        });
        let mut result = Ok(());
        for target in targets {
            if missing == 0 {
                break;
            }
            let Err(error) = self.copies.blob(found, target).await else {
                missing -= 1;
                continue;
            };
            if !found.store.is_up()
                || matches!(*error, Error::Mismatch { .. } | Error::TooLarge { .. })
            {
                return Err(SingleCopy::Unreadable(error.to_string()));
            }
            result = result.and(Err(SingleCopy::NoTarget(error.to_string())));
        }
        if missing == 0 { Ok(()) } else { result }
    }
}
