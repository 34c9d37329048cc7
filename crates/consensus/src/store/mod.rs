//! The local database (fjall): one per node, shared by all its shards.
//!
//! ```text
//!  openraft ──► log ──► writer ──► journal ──► fsync      log entries and votes
//!     │                               ▲
//!     └───────► state ────────────────┘                   applied state, without an fsync of its own
//!                 └──► snapshot                           a stream of the state, for other replicas
//! ```
//!
//! There are three keyspaces: `log` (entries), `meta` (vote, purge mark, applied mark, members) and
//! `state`. All shards share them; see `keys` for the layout. This module may import `raft_types`
//! and everything below it.
//!
//! `changes` has the last changes of a shard. `install` replaces a state by a received snapshot, `ingest` writes a large one, and `backup` creates new data directories. `dir`
//! locks and checks the data directory. `journal` repairs the journal after a crash.
//! `garbage` counts deleted bytes, `reclaim` frees them, and `space` measures the disk. `turns` limits the snapshots that are sent,
//! and `inbox` receives them.
//! `convert` translates a directory of an earlier format. `live` has the keys of some indexes in memory.
//! `offline` reads and changes the replicas of a stopped node. `erase` deletes one replica.
//! `seal` detects a journal that has lost its end. `history` is a short record of the applied entries.
//! `damage` converts the errors of the database. `tables` checks its files. `pins` keeps states for comparisons.
//!
//! # Crash safety
//!
//! All keyspaces share one journal. fjall appends each batch to it with a checksum. After a crash
//! it replays all complete batches up to the first incomplete one. (`journal` first checks that the
//! rest is the result of a crash, and not damage to synced data.) `writer` syncs the journal before
//! it reports a log entry or a vote as written. Batches of applied state are not synced by
//! themselves, so a power loss can remove them. This is safe:
//!
//! * *The state is older than the log.* An entry is applied only after it was synced, so the log
//!   contains all missing entries. openraft applies them again, beginning at the applied mark,
//!   which is written in the same batch as the state.
//! * *The state is newer than the log.* This cannot happen. In the journal, the entry precedes the
//!   state that results from it. Tables on disk are safe too: before fjall writes one, it syncs
//!   the journal.
//! * *Purged entries.* A purge follows the applied state in the journal. So if the purge survives,
//!   the state survives as well.

mod backup;
mod changes;
mod convert;
mod damage;
mod dir;
mod erase;
mod garbage;
mod history;
mod inbox;
mod ingest;
mod install;
mod journal;
mod keys;
mod live;
mod log;
mod machine;
mod offline;
mod pins;
mod reclaim;
mod seal;
mod snapshot;
mod space;
mod state;
mod tables;
mod tail;
#[cfg(test)]
mod tests;
mod tracker;
mod turns;
mod writer;

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError, RwLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use fjall::config::PartitioningPolicy;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, OwnedWriteBatch, PersistMode, Readable};
use tokio::{sync::watch, time::Instant};

pub use self::backup::read_backup;
pub use self::changes::{ChangedKeys, RecentChanges};
pub use self::convert::{Conversion, Converted};
pub(crate) use self::damage::Damage;
pub use self::damage::check_directory;
pub(crate) use self::dir::{add_shards, is_new, set_shards};
use self::garbage::Garbage;
pub(crate) use self::live::LiveKeys;
pub use self::machine::{CannotApply, MAX_KEY_BYTES, StateMachine, Transaction};
pub use self::offline::OfflineReplicas;
pub(crate) use self::pins::Pins;
use self::tracker::SyncTracker;
pub(crate) use self::{
    backup::restore,
    history::{History, SharedHistory},
    inbox::SnapshotInbox,
    log::{LogInfo, LogStore, WeakLog},
    reclaim::reclaim,
    snapshot::SnapshotData,
    state::StateStore,
    turns::Turns,
    writer::{LogWriter, WriterHandle},
};
use crate::{
    errors::{FileError, OpenError, ReadError},
    failure::FailureReport,
    ids::{FolderId, ShardId},
    moments::Moment,
    options::Options,
    raft_types::{decode, record::Recorded},
    status::{Durations, IoStats},
};

const KEYSPACES: [&str; 3] = ["log", "meta", "state"];

/// A failed access to the database.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {action}: {cause}")]
pub(crate) struct StoreError {
    action: String,
    cause: String,
}

impl StoreError {
    pub(crate) fn new(action: impl Into<String>, cause: impl ToString) -> Self {
        Self {
            action: action.into(),
            cause: cause.to_string(),
        }
    }
}

impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        Self::other(error)
    }
}

impl From<StoreError> for ReadError {
    fn from(error: StoreError) -> Self {
        Self::Store {
            reason: error.to_string(),
        }
    }
}

/// The counters for [`IoStats`].
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) fsyncs: AtomicU64,
    pub(crate) log_batches: AtomicU64,
    pub(crate) entries: AtomicU64,
    pub(crate) commands: AtomicU64,
    pub(crate) snapshots_built: AtomicU64,
    pub(crate) snapshots_installed: AtomicU64,
    /// The number of the write of the log that is in progress, from 1. 0: there is none.
    pub(crate) pending_write: AtomicU64,
    fsync_us: AtomicU64,
    fsync_counts: [AtomicU64; 12],
}

impl Counters {
    fn fsync_took(&self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let slot = Durations::BOUNDS_US.partition_point(|bound| *bound < micros);
        self.fsyncs.fetch_add(1, Ordering::Relaxed);
        self.fsync_us.fetch_add(micros, Ordering::Relaxed);
        self.fsync_counts[slot].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn stats(&self) -> IoStats {
        IoStats {
            fsyncs: self.fsyncs.load(Ordering::Relaxed),
            log_batches: self.log_batches.load(Ordering::Relaxed),
            entries: self.entries.load(Ordering::Relaxed),
            commands: self.commands.load(Ordering::Relaxed),
            snapshots_built: self.snapshots_built.load(Ordering::Relaxed),
            snapshots_installed: self.snapshots_installed.load(Ordering::Relaxed),
            fsync_times: Durations {
                sum_us: self.fsync_us.load(Ordering::Relaxed),
                counts: self
                    .fsync_counts
                    .each_ref()
                    .map(|count| count.load(Ordering::Relaxed)),
            },
        }
    }
}

/// The open database of a node. The data directory is closed when the last reference is dropped.
pub(crate) struct Store {
    database: Database,
    log: Keyspace,
    meta: Keyspace,
    state: Keyspace,
    garbage: Garbage,
    database_dir: PathBuf,
    /// The configured reserve on the disk, in bytes.
    reserve: Option<u64>,
    /// Requests that all shards delete their applied log entries.
    pub(crate) purges: watch::Sender<()>,
    snapshots: PathBuf,
    turns: Arc<Turns>,
    arrivals: Arc<inbox::Arrivals>,
    /// Each commit holds it for reading, so that `ingest` can keep the journal synced.
    commits: RwLock<()>,
    /// The keys of replaced generations that are not deleted yet.
    replaced: Mutex<BTreeMap<ShardId, std::ops::Range<Vec<u8>>>>,
    pub(crate) incarnation: String,
    pub(crate) folder: FolderId,
    mark: Mutex<journal::SyncMark>,
    sealer: Mutex<seal::Sealer>,
    pub(crate) counters: Counters,
    pub(crate) failures: FailureReport,
    pub(crate) damage: Arc<Damage>,
    synced: Option<SyncTracker>,
    write_delay: Option<watch::Receiver<Duration>>,
    /// Held while the store is open. Fields are dropped in order, so the database is closed before
    /// the lock is released.
    _lock: std::fs::File,
    /// Dropped last. When its receivers end, the directory can be opened again.
    closed: watch::Sender<()>,
}

impl Store {
    /// Opens the data directory. Creates it if it does not exist.
    pub(crate) fn open(root: &Path, options: &Options) -> Result<Self, OpenError> {
        let opened = dir::open(root, options)?;
        let damage = &Arc::new(Damage::new(&opened.database));
        let at = |action: &'static str| {
            move |error: fjall::Error| {
                damage.examine(&error);
                damage.explain(root, OpenError::io(root, action, io::Error::other(error)))
            }
        };
        // fjall does not check its lists of tables, and deletes each table that they lack.
        if let Err(error @ FileError::Damaged(_)) = tables::list(&opened.database) {
            return Err(error.at(root));
        }
        let refused = |error: journal::Error| match error {
            journal::Error::Io(source) => OpenError::read(root, "check the journal", source),
            error => OpenError::damaged(root, error),
        };
        seal::check(&opened.database).map_err(refused)?;
        journal::repair(&opened.database).map_err(refused)?;
        let database = open_database(&opened.database, options).map_err(|error| match error {
            // The lock file is free, but this process still has a view of the old store.
            fjall::Error::Locked => OpenError::Locked {
                dir: root.to_owned(),
            },
            error => at("open the database")(error),
        })?;
        // The database would create it again, without its content.
        if let Some(name) = KEYSPACES.iter().find(|it| !database.keyspace_exists(it)) {
            let reason = format!("the keyspace {name:?} of the database is missing");
            return Err(OpenError::damaged(root, reason));
        }
        let keyspace =
            |name| open_keyspace(&database, name, options).map_err(at("open a keyspace"));
        let meta = keyspace("meta")?;
        let synced = options
            .track_synced
            .as_deref()
            .map(|path| SyncTracker::open(&opened.database, path));
        let synced = synced
            .transpose()
            .map_err(|source| OpenError::io(root, "open the file that tracks syncs", source))?;
        let mark = meta
            .get(journal::SYNC_MARK_KEY)
            .map_err(at("read the sync mark"))?;
        // Opening the database has synced the journal.
        let mark = journal::SyncMark::after_open(mark.as_deref());
        let sealer = seal::Sealer::open(&opened.database, mark.batch).map_err(refused)?;
        Ok(Self {
            mark: Mutex::new(mark),
            sealer: Mutex::new(sealer),
            log: keyspace("log")?,
            garbage: Garbage::open(&meta).map_err(at("read the count of deleted bytes"))?,
            meta,
            state: keyspace("state")?,
            database_dir: opened.database.clone(),
            reserve: options.limits.disk_reserve_bytes,
            purges: watch::Sender::new(()),
            database,
            snapshots: opened.snapshots,
            turns: Arc::default(),
            arrivals: Arc::default(),
            commits: RwLock::default(),
            replaced: Mutex::default(),
            incarnation: opened.incarnation,
            folder: opened.folder,
            counters: Counters::default(),
            failures: FailureReport::new(),
            damage: Arc::clone(damage),
            synced,
            write_delay: options.write_delay.clone(),
            _lock: opened.lock,
            closed: watch::Sender::new(()),
        })
    }

    /// Marks the data directory as unusable, so that it cannot be opened again.
    pub(crate) fn mark_unfit(&self, reason: &str) {
        if let Err(error) = dir::mark_unfit(&self.snapshots, reason) {
            tracing::error!(%error, "cannot mark the data directory as unfit");
        }
    }

    /// Returns the size of the tables with the state of all shards.
    pub(crate) fn state_bytes(&self) -> u64 {
        self.state.disk_space()
    }

    fn batch(&self) -> OwnedWriteBatch {
        self.database.batch()
    }

    /// Writes a batch to the journal without an fsync, and makes it visible. Blocks the thread:
    /// during an fsync, and while the database is behind with writing tables.
    fn commit_now(&self, batch: OwnedWriteBatch, action: &str) -> Result<(), StoreError> {
        let _commit = self.commits.read().unwrap_or_else(PoisonError::into_inner);
        Moment::Write.report();
        batch
            .commit()
            .map_err(|error| self.write_failed(action, error))
    }

    fn write_failed(&self, action: &str, error: fjall::Error) -> StoreError {
        let error = self.damage.convert(action, error);
        self.failures.report(action, &error.cause);
        error
    }

    /// Like [`commit_now`](Self::commit_now), on a thread that may block. The runtime's threads
    /// also send heartbeats, so blocking one could cause an election. A commit without an fsync can
    /// block too, because fjall slows down writers by letting them sleep.
    async fn commit(
        self: &Arc<Self>,
        batch: OwnedWriteBatch,
        action: &'static str,
    ) -> Result<(), StoreError> {
        let store = Arc::clone(self);
        blocking(action, move || store.commit_now(batch, action)).await
    }

    /// Syncs the journal. If it returns `Ok`, everything that was committed before is durable. It
    /// is never repeated after an error, because the kernel may have dropped the unwritten pages.
    fn sync(&self) -> Result<(), StoreError> {
        Moment::Write.report();
        let action = "sync the journal";
        if let Some(failure) = self.failures.current() {
            return Err(StoreError::new(action, failure));
        }
        // The fsync covers at least the current content of the file. Later appends may not be
        // covered.
        let position = self.synced.as_ref().and_then(SyncTracker::position);
        let started = Instant::now();
        let result = self.database.persist(PersistMode::SyncData);
        if let (Some(tracker), Some(position), Ok(())) = (&self.synced, position, &result) {
            tracker.record(position);
        }
        self.counters.fsync_took(started.elapsed());
        result.map_err(|error| self.write_failed(action, error))
    }

    /// Returns a receiver that ends (with an error) when the store is closed and the directory is
    /// free.
    pub(crate) fn closed(&self) -> watch::Receiver<()> {
        self.closed.subscribe()
    }

    fn get_meta(&self, shard: ShardId, kind: keys::Meta) -> Result<Option<Bytes>, StoreError> {
        let value = self
            .meta
            .get(keys::meta(shard, kind))
            .map_err(|error| self.damage.convert("read a shard's record", error))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    /// Reads and decodes a record of a shard. `what` names the record in an error.
    fn read_meta<T: Recorded>(
        &self,
        shard: ShardId,
        kind: keys::Meta,
        what: &str,
    ) -> Result<Option<T>, StoreError> {
        let decoded = self.get_meta(shard, kind)?.map(|bytes| decode(&bytes));
        decoded
            .transpose()
            .map_err(|error| StoreError::new(format!("read the {what} of shard {shard}"), error))
    }

    /// Returns the stored log entries of a shard, from this index on.
    fn log_from(&self, shard: ShardId, first: u64) -> fjall::Iter {
        self.log
            .range(keys::log(shard, first)..=keys::log(shard, u64::MAX))
    }

    /// Returns a consistent view of a shard's applied state.
    pub(crate) fn state_snapshot(
        self: &Arc<Self>,
        shard: ShardId,
    ) -> Result<StateSnapshot, StoreError> {
        let snapshot = self.database.snapshot();
        let mark = snapshot
            .get(&self.meta, keys::meta(shard, keys::Meta::Applied))
            .map_err(|error| self.damage.convert("read a shard's applied mark", error))?;
        let mark = mark
            .as_deref()
            .map(keys::AppliedMark::decode)
            .transpose()?
            .unwrap_or_default();
        Ok(StateSnapshot {
            snapshot,
            keyspace: self.state.clone(),
            shard,
            mark,
            store: Arc::clone(self),
        })
    }

    fn state_base(&self, shard: ShardId, generation: u32) -> StateBase {
        StateBase {
            damage: Arc::clone(&self.damage),
            keyspace: self.state.clone(),
            shard,
            generation,
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        if self.sync().is_ok()
            && let Err(error) = lock(&self.sealer).seal()
        {
            tracing::warn!(%error, "cannot seal the journal");
        }
    }
}

fn open_database(path: &Path, options: &Options) -> fjall::Result<Database> {
    Database::builder(path)
        .cache_size(options.limits.block_cache_bytes)
        // The first worker never compacts, and spins while a request to compact finds no other free worker
        // (`fjall/src/worker_pool.rs`). With one more for each keyspace, only a rewrite by `reclaim` blocks all.
        .worker_threads(1 + KEYSPACES.len())
        .max_journaling_size(128 << 20)
        .open()
}

fn open_keyspace(database: &Database, name: &str, options: &Options) -> fjall::Result<Keyspace> {
    let size = options.limits.write_buffer_bytes;
    // The filter of a whole table has about a megabyte. Without partitions, a few tables fill the block
    // cache, and then each lookup reads a filter from disk.
    let partitioned = PartitioningPolicy::new([false, true]);
    database.keyspace(name, || {
        KeyspaceCreateOptions::default()
            .max_memtable_size(size)
            .filter_block_partitioning_policy(partitioned.clone())
            .index_block_partitioning_policy(partitioned)
    })
}

/// Runs blocking work on another thread.
async fn blocking<T: Send + 'static>(
    action: &'static str,
    work: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    match crate::blocking(work).await {
        Ok(result) => result,
        Err(error) => Err(StoreError::new(action, error)),
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    // The protected data are consistent at each step, so a poisoned lock can be used.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A shared reference to the store. A shutdown takes the store away from all clones at once.
#[derive(Clone)]
pub(crate) struct StoreRef(Arc<RwLock<Option<Arc<Store>>>>);

impl StoreRef {
    pub(crate) fn new(store: Arc<Store>) -> Self {
        Self(Arc::new(RwLock::new(Some(store))))
    }

    pub(crate) fn get(&self) -> Option<Arc<Store>> {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(crate) fn take(&self) -> Option<Arc<Store>> {
        self.0
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
    }
}

/// A shard's committed state, without uncommitted writes.
pub(crate) struct StateBase {
    damage: Arc<Damage>,
    keyspace: Keyspace,
    shard: ShardId,
    generation: u32,
}

type Pair = (Bytes, Bytes);

impl StateBase {
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let value = self
            .keyspace
            .get(keys::state(self.shard, self.generation, key))
            .map_err(|error| self.damage.convert("read the state", error))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    pub(crate) fn scan(
        &self,
        prefix: &[u8],
        from: Option<&[u8]>,
    ) -> impl Iterator<Item = Result<Pair, StoreError>> + use<> {
        let (start, end) = keys::state_range(self.shard, self.generation, prefix, from);
        let damage = Arc::clone(&self.damage);
        self.keyspace
            .range((start, end))
            .map(move |item| state_pair(&damage, item))
    }
}

/// A shard's state at one moment.
pub(crate) struct StateSnapshot {
    snapshot: fjall::Snapshot,
    keyspace: Keyspace,
    shard: ShardId,
    mark: keys::AppliedMark,
    /// Keeps the data directory open while the snapshot exists.
    store: Arc<Store>,
}

impl StateSnapshot {
    pub(crate) fn shard(&self) -> ShardId {
        self.shard
    }

    pub(crate) fn applied_index(&self) -> Option<u64> {
        self.mark.applied.map(|(_, index)| index)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let value = self
            .snapshot
            .get(
                &self.keyspace,
                keys::state(self.shard, self.mark.generation, key),
            )
            .map_err(|error| self.store.damage.convert("read the state", error))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    pub(crate) fn scan(
        &self,
        prefix: &[u8],
        from: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Result<Pair, StoreError>> + use<> {
        let range = keys::state_range(self.shard, self.mark.generation, prefix, from);
        let damage = Arc::clone(&self.store.damage);
        self.snapshot
            .range(&self.keyspace, range)
            .map(move |item| state_pair(&damage, item))
    }
}

fn state_pair(damage: &Damage, item: fjall::Guard) -> Result<Pair, StoreError> {
    let (key, value) = item
        .into_inner()
        .map_err(|error| damage.convert("read the state", error))?;
    let key = key.get(keys::STATE_PREFIX_BYTES..).unwrap_or_default();
    Ok((Bytes::copy_from_slice(key), Bytes::copy_from_slice(&value)))
}
