//! Makes up the missing [copies] of the files that global state names.
//!
//! ```text
//!   new artifacts, changed entries ───────────────────┐
//!   all objects: in a new term, after a change of a   ├─► check ──► gaps ──► copy ──► check again
//!   store, and once a day ────────────────────────────┘              └─► health, metrics
//! ```
//!
//! Each leader works for its own shard, and stores nothing: the next one counts again. Without changes and gaps, it sends no
//! request to a store. The retention keeps a digest in all stores or in none, so it needs no lock against this job.

mod check;
mod gaps;
mod objects;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use meson_artifacts::{Digest, Stores};
use meson_consensus::Shard;
use meson_core::automation::news::NewsEvent;
use meson_core::definition::Replication;
use tokio::sync::Notify;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, sleep, timeout};

use self::gaps::{Gaps, Occasion, Problem};
use self::objects::Object;
use crate::catalog::{copies, owners};
use crate::cluster::copies::MissingCopies;
use crate::foundation::error::EngineError;
use crate::foundation::lock;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::machine::{Reader, codec};
use crate::routing::{Leader, Node};

/// The interval of looks at the local state.
const TICK: Duration = Duration::from_millis(500);
const COUNT_EVERY: Duration = Duration::from_secs(86_400);
/// Objects that are checked together. A count of more objects begins with a listing of the stores.
const BATCH: usize = 128;

/// For each store, whether it is up, and whether it is closed.
type StoreStates = Vec<(bool, bool)>;

/// The blobs with all their copies, by the last listing of the stores. Shards that count at the same time share it.
type Listing = Arc<tokio::sync::Mutex<(StoreStates, Weak<BTreeSet<Digest>>)>>;

/// Starts the job, unless there is only one store. A drill must not change the stores of the original cluster.
pub(crate) fn start(jobs: &Jobs, node: &Node) {
    if let Some(stores) = copies::several_stores(node).filter(|_| !node.options().is_drill) {
        let input = (node.clone(), stores.clone());
        jobs.start("replicate files", AtLimit::Rest, input, run);
    }
}

async fn run((node, stores): (Node, Stores)) {
    let (listing, mut started, mut running) = (Listing::default(), 0, FuturesUnordered::new());
    loop {
        // A change of the shape can add shards.
        for shard in node.shards().iter().skip(started) {
            running
                .push(serve(node.clone(), shard.clone(), stores.clone(), listing.clone()).boxed());
            started += 1;
        }
        tokio::select! {
            () = sleep(TICK) => {}
            Some(()) = running.next() => {}
        }
    }
}

async fn serve(node: Node, shard: Shard, stores: Stores, listing: Listing) {
    let work = |leader: Leader| lead(leader, stores.clone(), listing.clone()).boxed();
    node.while_leading(&shard, work).await;
}

/// Returns the tables to watch. `None`: the shard has no global state.
fn tables_of(Leader { node, shard, .. }: &Leader) -> Option<Vec<&'static str>> {
    let replication = node.topology().group(shard.id())?.replication;
    let is_shared = node.shared_shards().iter().any(|it| it.id() == shard.id());
    (is_shared || replication == Replication::Global).then(|| objects::tables(replication))
}

async fn lead(leader: Leader, stores: Stores, listing: Listing) {
    if let Some(tables) = tables_of(&leader)
        && let Ok(news) = Reader::local(&leader.shard)
            .await
            .and_then(|it| it.newest_news())
    {
        let job = ShardJob {
            leader,
            stores,
            listing,
            tables,
            changed: Mutex::default(),
            gaps: Mutex::default(),
            is_counted: AtomicBool::new(false),
            missed_changes: Notify::new(),
        };
        // The subscription to changes comes before the count.
        let parts = [
            job.listen().boxed(),
            job.follow(news).boxed(),
            job.count().boxed(),
            job.repair().boxed(),
            job.report().boxed(),
        ];
        join_all(parts).await;
    }
    sleep(TICK).await;
}

/// The work for one shard in one term.
struct ShardJob {
    leader: Leader,
    stores: Stores,
    listing: Listing,
    tables: Vec<&'static str>,
    /// Objects that have changed since their last check.
    changed: Mutex<BTreeSet<Object>>,
    gaps: Mutex<Gaps>,
    is_counted: AtomicBool,
    missed_changes: Notify,
}

impl Drop for ShardJob {
    fn drop(&mut self) {
        let Leader { node, shard, .. } = &self.leader;
        node.report_copies(shard.id(), MissingCopies::default());
    }
}

impl ShardJob {
    async fn check(&self, objects: &[Object], redundant: &BTreeSet<Digest>, occasion: Occasion) {
        for batch in objects.chunks(BATCH) {
            let found = Box::pin(check::check(&self.leader, &self.stores, batch, redundant)).await;
            for (object, problem) in batch.iter().zip(found.problems) {
                let is_new = lock(&self.gaps).note(object, problem, occasion, Instant::now());
                match problem.filter(|_| is_new) {
                    Some(Problem::Lost) => tracing::error!(%object, "a file has no copy left"),
                    Some(Problem::Unreadable) => {
                        tracing::warn!(%object, "a file has no readable copy")
                    }
                    Some(Problem::Single) | None => {}
                }
            }
        }
    }

    /// Collects changed entries. It waits for nothing else, because the channel is short.
    async fn listen(&self) {
        let mut changes = self.leader.node.changes().subscribe();
        loop {
            match changes.recv().await {
                Ok((shard, keys)) if shard == self.leader.shard.id() => {
                    for &table in &self.tables {
                        let names = keys.iter().filter_map(|it| it.strip_prefix(table));
                        lock(&self.changed).extend(names.map(|it| Object::of_entry(table, it)));
                    }
                }
                Ok(_) => {}
                Err(RecvError::Lagged(_)) => self.missed_changes.notify_one(),
                Err(RecvError::Closed) => return,
            }
        }
    }

    /// Checks the changed entries, and the artifacts in the news after `position`.
    async fn follow(&self, mut position: u64) {
        loop {
            sleep(TICK).await;
            let news = Reader::local(&self.leader.shard)
                .await
                .and_then(|it| it.news(position, usize::MAX));
            let mut changed = std::mem::take(&mut *lock(&self.changed));
            // After a failed read, the position stays.
            for (number, item) in news.unwrap_or_default() {
                if number != position + 1 {
                    self.missed_changes.notify_one();
                }
                position = number;
                if let NewsEvent::ArtifactStored { name, id, .. } = item.event {
                    changed.insert(Object::Artifact { name, id });
                }
            }
            self.check(&Vec::from_iter(changed), &BTreeSet::new(), Occasion::Change)
                .await;
        }
    }

    fn store_states(&self) -> StoreStates {
        self.stores
            .all()
            .iter()
            .map(|it| (it.is_up(), it.is_closed()))
            .collect()
    }

    /// Checks all objects, and begins again when a store changes.
    async fn count(&self) {
        loop {
            let states = self.store_states();
            let changed = async {
                while self.store_states() == states {
                    sleep(TICK).await;
                }
            };
            tokio::select! {
                () = changed => self.is_counted.store(false, Ordering::Relaxed),
                () = Box::pin(self.count_daily(&states)) => {}
            }
        }
    }

    async fn count_daily(&self, states: &StoreStates) {
        let pause = self.leader.node.timing().pool_failover;
        if states.contains(&(false, false)) {
            // A short outage must not send the whole content of a store to another region.
            sleep(pause).await;
        }
        loop {
            let counted = Box::pin(self.count_once(states)).await;
            self.is_counted.store(counted.is_ok(), Ordering::Relaxed);
            if let Err(error) = counted {
                tracing::warn!(%error, "cannot count the copies of files, trying again later");
                sleep(pause.max(TICK)).await;
            } else if timeout(COUNT_EVERY, self.missed_changes.notified())
                .await
                .is_ok()
            {
                self.is_counted.store(false, Ordering::Relaxed);
            }
        }
    }

    async fn count_once(&self, states: &StoreStates) -> Result<(), EngineError> {
        let (reader, mut all) = (Reader::local(&self.leader.shard).await?, Vec::new());
        for table in self.tables.clone() {
            let names = reader.entry_names(table).await?;
            all.extend(names.iter().map(|it| Object::of_entry(table, it)));
        }
        let node = self.leader.node.clone();
        let rest = meson_consensus::blocking(move || objects::artifacts_and_runs(&node, &reader));
        all.extend(rest.await.map_err(codec)??);
        let mut redundant = Arc::new(BTreeSet::new());
        if all.len() > BATCH {
            let mut listing = self.listing.lock().await;
            let shared = listing.1.upgrade().filter(|_| listing.0 == *states);
            redundant = match shared {
                Some(shared) => shared,
                None => Arc::new(Box::pin(self.stores.redundant()).await),
            };
            *listing = (states.clone(), Arc::downgrade(&redundant));
        }
        self.check(&all, &redundant, Occasion::Count).await;
        Ok(())
    }

    async fn repair(&self) {
        let (none, mut has_failed) = (BTreeSet::new(), false);
        loop {
            let due = lock(&self.gaps).due(Instant::now(), BATCH);
            if due.is_empty() {
                sleep(TICK).await;
                continue;
            }
            let found = Box::pin(check::check(&self.leader, &self.stores, &due, &none)).await;
            let copied = Box::pin(copies::make_up(&self.leader.node, found.single)).await;
            if let (Err(cause), false) = (&copied, has_failed) {
                tracing::warn!(%cause, "cannot make a second copy, trying again later");
            }
            has_failed = copied.is_err();
            self.check(&due, &none, Occasion::Repair).await;
        }
    }

    async fn report(&self) {
        let Leader { node, shard, .. } = &self.leader;
        loop {
            sleep(TICK).await;
            let mut report = lock(&self.gaps).report();
            report.is_partial = !self.is_counted.load(Ordering::Relaxed);
            if !report.examples.is_empty() {
                // Each viewer sees the names, so there must be no private owner.
                let owners = timeout(2 * TICK, Box::pin(owners::from_leader(node))).await;
                if !matches!(owners, Ok(Ok(all)) if all.0.values().all(|it| !it.private)) {
                    report.examples.clear();
                }
            }
            node.report_copies(shard.id(), report);
        }
    }
}
