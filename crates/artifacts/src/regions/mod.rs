//! The stores of a cluster: the default one, and those of regions.
//!
//! A reference is only a digest, so a reader searches: first the nearest store, then all others at once. A store that does not
//! respond counts as down, and delays no further request. A search that finds nothing fails while a store is down.
//!
//! * [`copies`]: copies blobs between stores. [`redundancy`]: counts the copies. [`logs`]: reads the logs in all stores.
//! * [`moving`]: empties the store of a region that is retired.

mod copies;
mod logs;
mod moving;
mod redundancy;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use self::copies::Copies;
pub use self::copies::SingleCopy;
pub use self::moving::OnlyCopies;
pub use self::redundancy::Shortage;
use crate::areas::Located;
use crate::config::StoreConfig;
use crate::digest::Digest;
use crate::error::Error;
use crate::gate::{Gate, Sight};
use crate::logs::LogStore;
use crate::store::BlobStore;

/// A request may be long. While it lasts, a small one shows at this interval whether the store still responds.
const PROBE_EVERY: Duration = Duration::from_secs(1);
const PROBE_WITHIN: Duration = Duration::from_secs(4);
/// The nodes of a new cluster are ready some seconds before they have agreed on their stores.
const AGREED_WITHIN: Duration = Duration::from_secs(20);

/// One store of a cluster. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    /// Empty: it is the default store, and its region is unknown.
    pub region: String,
    pub blobs: BlobStore,
    is_up: watch::Sender<bool>,
    sight: watch::Sender<Sight>,
    is_unmarked: Arc<AtomicBool>,
    is_closed: Arc<AtomicBool>,
}

/// A blob, and the store that has it.
#[derive(Clone)]
pub struct Found {
    pub store: Store,
    pub blob: Located,
}

/// All stores of a cluster. Cheap to clone.
#[derive(Clone)]
pub struct Stores {
    /// `[store]` is the first one.
    all: Arc<[Store]>,
    /// The index of the store for new data of regions without an open store.
    default: Arc<AtomicUsize>,
    /// The region of this process.
    near: String,
    copies: Arc<Copies>,
}

impl Store {
    fn new(region: &str, blobs: BlobStore) -> Self {
        Self {
            region: region.to_owned(),
            blobs,
            is_up: watch::Sender::new(true),
            sight: watch::Sender::default(),
            is_unmarked: Arc::default(),
            is_closed: Arc::default(),
        }
    }

    /// Returns its section in the configuration, like `store.eu`.
    #[must_use]
    pub fn section(&self) -> String {
        match self.region.as_str() {
            "" => "store".to_owned(),
            region => format!("store.{region}"),
        }
    }

    /// Returns its name in a sentence, like `store of eu`.
    #[must_use]
    pub fn name(&self) -> String {
        self.section().replace('.', " of ")
    }

    #[must_use]
    pub fn logs(&self) -> LogStore {
        LogStore::new(&self.blobs)
    }

    #[must_use]
    pub fn is_up(&self) -> bool {
        *self.is_up.borrow()
    }

    /// Returns whether the store is retired. It is still read, but it gets no new data and does not count as a copy.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Records the result of a periodic check. Only this ends an outage.
    pub fn set_up(&self, is_up: bool) {
        let is_up = (is_up || self.is_awaited()) && self.refusal().is_none();
        self.is_up.send_replace(is_up);
    }

    /// Returns whether the store responds, and only waits for the agreement of the cluster. That is no outage.
    fn is_awaited(&self) -> bool {
        matches!(self.sight(), Sight::Awaits(_)) && *self.gate().borrow() == Gate::Undecided
    }

    #[must_use]
    pub fn sight(&self) -> Sight {
        self.sight.borrow().clone()
    }

    pub fn set_sight(&self, sight: Sight) {
        self.sight.send_replace(sight);
    }

    #[must_use]
    pub fn gate(&self) -> watch::Receiver<Gate> {
        self.blobs.backend.gate().subscribe()
    }

    /// Sets which requests pass. Behind a closed gate, the store counts as down.
    pub fn set_gate(&self, gate: Gate) {
        let replace = |known: &mut Gate| std::mem::replace(known, gate.clone()) != gate;
        self.blobs.backend.gate().send_if_modified(replace);
        if self.refusal().is_some() || self.is_awaited() {
            self.set_up(self.is_awaited());
        }
    }

    /// Records whether it has lost its marker, and so perhaps other files. It then counts as down, and gets no new data.
    pub fn set_unmarked(&self, is_unmarked: bool) {
        self.is_unmarked.store(is_unmarked, Ordering::Relaxed);
        if is_unmarked {
            self.set_up(false);
        }
    }

    /// Returns why it gets no new data, with a remedy.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        match &*self.blobs.backend.gate().borrow() {
            Gate::Closed(problem) => Some(problem.clone()),
            _ => self.is_unmarked.load(Ordering::Relaxed).then(|| {
                "it has lost its file cluster.json; mount or restore the store".to_owned()
            }),
        }
    }

    /// Completes when the store counts as down.
    pub async fn down(&self) {
        // The sender lives as long as `self`.
        let _ = self.is_up.subscribe().wait_for(|is_up| !is_up).await;
    }

    /// Ends a request when the store is down. Its client would repeat it for minutes.
    async fn while_up<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        if self.is_awaited() {
            let mut gate = self.gate();
            let agreed = gate.wait_for(|it| *it != Gate::Undecided);
            // After that time, the request fails with the cause.
            let _ = Box::pin(timeout(AGREED_WITHIN, agreed)).await;
        }
        let probe = async {
            loop {
                sleep(PROBE_EVERY).await;
                if !matches!(
                    timeout(PROBE_WITHIN, self.blobs.backend.size("probe/up")).await,
                    Ok(Ok(_))
                ) {
                    return self.set_up(false);
                }
            }
        };
        tokio::select! {
            biased;
            () = self.down() => {}
            result = Box::pin(request) => return result,
            () = probe => {}
        }
        Err(Error::Down {
            section: self.section(),
        })
    }
}

impl From<BlobStore> for Stores {
    fn from(blobs: BlobStore) -> Self {
        Self {
            all: [Store::new("", blobs)].into(),
            near: String::new(),
            default: Arc::default(),
            copies: Arc::default(),
        }
    }
}

impl Stores {
    /// Opens the stores for a process in the region `near`. If a region has the address of the default store, both are one store.
    ///
    /// # Errors
    /// See [`BlobStore::open`].
    pub fn open(
        default: &StoreConfig,
        regional: &BTreeMap<String, StoreConfig>,
        near: &str,
    ) -> Result<Self, Error> {
        // The folder of a lost region must not prevent a start.
        let is_lazy = regional.values().any(|it| !it.is_same(default));
        let mut all = vec![Store::new("", BlobStore::open_with(default, is_lazy)?)];
        for (region, config) in regional {
            let store = Store::new(region, BlobStore::open_with(config, is_lazy)?);
            match config.is_same(default) {
                true => all[0] = store,
                false => all.push(store),
            }
        }
        Ok(Self {
            all: all.into(),
            near: near.to_owned(),
            default: Arc::default(),
            copies: Arc::default(),
        })
    }

    /// Returns the default store, and then the others by region.
    #[must_use]
    pub fn all(&self) -> &[Store] {
        &self.all
    }

    #[must_use]
    pub fn are_several(&self) -> bool {
        self.all.len() > 1
    }

    /// Returns the store that is in this region.
    #[must_use]
    pub fn within(&self, region: &str) -> Option<&Store> {
        self.all
            .iter()
            .find(|it| !region.is_empty() && it.region == region)
    }

    /// Returns the store that is in this region, or else `[store]`. It may be closed, because an attempt keeps its store.
    #[must_use]
    pub fn of(&self, region: &str) -> &Store {
        self.within(region).unwrap_or(&self.all[0])
    }

    /// Closes all stores but those of these regions. The first of them becomes the default. Does nothing if none of them exists.
    pub fn set_open(&self, regions: &[String]) {
        let index = |region: &String| self.all.iter().position(|it| it.region == *region);
        if let Some(default) = regions.iter().find_map(index) {
            self.default.store(default, Ordering::Relaxed);
            for store in self.all() {
                let is_closed = !regions.contains(&store.region);
                store.is_closed.store(is_closed, Ordering::Relaxed);
            }
        }
    }

    /// Returns the store for new data of a region: its own if that is open, or else the default one.
    #[must_use]
    pub fn open_for(&self, region: &str) -> &Store {
        let own = self.within(region).filter(|it| !it.is_closed());
        own.unwrap_or(&self.all[self.default.load(Ordering::Relaxed)])
    }

    #[must_use]
    pub fn nearest(&self) -> &Store {
        self.open_for(&self.near)
    }

    /// Returns the nearest store, or another one while that is down.
    #[must_use]
    pub fn any_up(&self) -> &Store {
        let mut stores = std::iter::once(self.nearest()).chain(self.all());
        stores
            .find(|it| it.is_up() && !it.is_closed())
            .unwrap_or(self.nearest())
    }

    /// Sends a request to one store. Nothing can replace the only store, so a request waits for that one.
    ///
    /// # Errors
    /// [`Error::Down`], or that of the request.
    pub async fn ask<T>(
        &self,
        store: &Store,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let request = Box::pin(request);
        match self.are_several() {
            true => store.while_up(request).await,
            false => request.await,
        }
    }

    /// Returns what the store `start` finds, or else what any other one finds.
    ///
    /// # Errors
    /// No store has found anything, and one has failed.
    pub async fn search<T, F>(
        &self,
        start: &Store,
        find: impl Fn(Store) -> F,
    ) -> Result<Option<T>, Error>
    where
        F: Future<Output = Result<Option<T>, Error>>,
    {
        let mut result = self.ask(start, find(start.clone())).await;
        if matches!(result, Ok(Some(_))) {
            return result;
        }
        let mut others = FuturesUnordered::new();
        for store in self.all.iter().filter(|it| it.region != start.region) {
            others.push(self.ask(store, find(store.clone())));
        }
        while let Some(next) = others.next().await {
            match next {
                Ok(Some(_)) => return next,
                _ => result = result.and(next),
            }
        }
        result
    }

    /// Sends a request to all stores at once. The results have the order of [`Self::all`].
    pub async fn ask_all<T, F>(&self, request: impl Fn(Store) -> F) -> Vec<Result<T, Error>>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let requests = Vec::from_iter(self.all.iter().map(|it| self.ask(it, request(it.clone()))));
        join_all(requests).await
    }

    /// Does the same as [`BlobStore::locate`] in all stores. The search begins with this `area` of the store `start`.
    ///
    /// # Errors
    /// See [`Self::search`].
    pub async fn locate(
        &self,
        start: &Store,
        area: &str,
        digest: &Digest,
        allows: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<Option<Found>, Error> {
        let find = |store: Store| async move {
            let blob = store.blobs.in_area(area).locate(digest, allows).await?;
            Ok(blob.map(|blob| Found { store, blob }))
        };
        self.search(start, find).await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn request_waits_for_the_agreement_on_a_store_that_responds() {
        let folder = tempfile::tempdir().unwrap();
        let config = StoreConfig::new(format!("file://{}", folder.path().display()));
        let store = Store::new("eu", BlobStore::open(&config).unwrap());
        store.set_sight(Sight::Awaits(None));
        store.set_gate(Gate::Undecided);
        // A periodic check has failed at the gate.
        store.set_up(false);
        let mut request = Box::pin(store.while_up(async { Ok(()) }));
        assert!(request.as_mut().now_or_never().is_none());
        store.set_gate(Gate::Open);
        request.await.unwrap();
        store.set_up(false);
        assert!(!store.is_up());
    }
}
