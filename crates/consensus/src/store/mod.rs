//! The local database (fjall): one per node, shared by all its shards.
//!
//! ```text
//!  openraft ──► log ──► writer ──► journal ──► fsync      log entries and votes
//!     │                               ▲
//!     └───────► state ────────────────┘                   applied state, without an fsync of its own
//!                 └──► snapshot                           files, for log compaction and for other replicas
//! ```
//!
//! There are three keyspaces: `log` (entries), `meta` (vote, purge mark, applied mark, members) and
//! `state`. All shards share them; see `keys` for the layout. This module may import `raft_types`
//! and everything below it.
//!
//! `changes` has the last changes of a shard. `install` replaces a state by a received snapshot, and `backup` creates new data directories. `dir`
//! locks and checks the data directory. `journal` repairs the journal after a crash. `garbage` removes the marks of deleted keys.
//! `convert` translates a directory of an earlier format. `live` has the keys of some indexes in memory.
//! `offline` reads and changes the replicas of a stopped node. `erase` deletes one replica.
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
mod dir;
mod erase;
mod garbage;
mod install;
mod journal;
mod keys;
mod live;
mod log;
mod machine;
mod offline;
mod snapshot;
mod state;
mod tail;
#[cfg(test)]
mod tests;
mod tracker;
mod writer;

use std::{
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

pub use self::changes::{ChangedKeys, RecentChanges};
pub use self::convert::{Conversion, Converted};
pub(crate) use self::dir::add_shards;
use self::garbage::Garbage;
pub(crate) use self::live::LiveKeys;
pub use self::machine::{CannotApply, MAX_KEY_BYTES, StateMachine, Transaction};
pub use self::offline::OfflineReplicas;
use self::tracker::SyncTracker;
pub(crate) use self::{
    backup::restore,
    log::{LogInfo, LogStore},
    snapshot::{SnapshotFile, SnapshotInbox, SnapshotInfo},
    state::StateStore,
    writer::{LogWriter, WriterHandle},
};
use crate::{
    errors::{OpenError, ReadError},
    failure::FailureReport,
    ids::ShardId,
    options::Options,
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
    log_garbage: Garbage,
    meta: Keyspace,
    state: Keyspace,
    state_garbage: Garbage,
    snapshots: PathBuf,
    pub(crate) incarnation: String,
    mark: Mutex<journal::SyncMark>,
    pub(crate) counters: Counters,
    pub(crate) failures: FailureReport,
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
        let at = |action: &'static str| {
            move |error: fjall::Error| OpenError::io(root, action, io::Error::other(error))
        };
        journal::repair(&opened.database).map_err(|error| match error {
            journal::Error::Io(source) => OpenError::io(root, "check the journal", source),
            error @ journal::Error::Damaged { .. } => OpenError::Damaged {
                dir: root.to_owned(),
                reason: error.to_string(),
            },
        })?;
        let database = open_database(&opened.database, options).map_err(|error| match error {
            // The lock file is free, but this process still has a view of the old store.
            fjall::Error::Locked => OpenError::Locked {
                dir: root.to_owned(),
            },
            error @ (fjall::Error::JournalRecovery(_)
            | fjall::Error::Unrecoverable
            | fjall::Error::Decompress(_)) => OpenError::Damaged {
                dir: root.to_owned(),
                reason: format!("the database's journal cannot be replayed: {error}"),
            },
            fjall::Error::Storage(fjall::LsmError::Unrecoverable) => OpenError::Damaged {
                dir: root.to_owned(),
                reason: "tables of the database are missing".to_owned(),
            },
            error => at("open the database")(error),
        })?;
        // The database would create it again, without its content.
        if let Some(name) = KEYSPACES.iter().find(|it| !database.keyspace_exists(it)) {
            return Err(OpenError::Damaged {
                dir: root.to_owned(),
                reason: format!("the keyspace {name:?} of the database is missing"),
            });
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
        Ok(Self {
            // Opening the database has synced the journal.
            mark: Mutex::new(journal::SyncMark::after_open(mark.as_deref())),
            log: keyspace("log")?,
            log_garbage: Garbage::default(),
            meta,
            state: keyspace("state")?,
            state_garbage: Garbage::default(),
            database,
            snapshots: opened.snapshots,
            incarnation: opened.incarnation,
            counters: Counters::default(),
            failures: FailureReport::new(),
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

    /// Returns whether the directory contains no node yet.
    pub(crate) fn is_new(root: &Path) -> bool {
        dir::is_new(root)
    }

    fn batch(&self) -> OwnedWriteBatch {
        self.database.batch()
    }

    /// Writes a batch to the journal without an fsync, and makes it visible. Blocks the thread:
    /// during an fsync, and while the database is behind with writing tables.
    fn commit_now(&self, batch: OwnedWriteBatch, action: &str) -> Result<(), StoreError> {
        batch.commit().map_err(|error| {
            self.failures.report(action, &error);
            StoreError::new(action, error)
        })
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
        result.map_err(|error| {
            self.failures.report(action, &error);
            StoreError::new(action, error)
        })
    }

    /// Returns a receiver that ends (with an error) when the store is closed and the directory is
    /// free.
    pub(crate) fn closed(&self) -> watch::Receiver<()> {
        self.closed.subscribe()
    }

    fn get_meta(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let value = self
            .meta
            .get(key)
            .map_err(|error| StoreError::new("read a shard's record", error))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    /// Returns a consistent view of a shard's applied state.
    pub(crate) fn state_snapshot(
        self: &Arc<Self>,
        shard: ShardId,
    ) -> Result<StateSnapshot, StoreError> {
        let snapshot = self.database.snapshot();
        let mark = snapshot
            .get(&self.meta, keys::meta(shard, keys::Meta::Applied))
            .map_err(|error| StoreError::new("read a shard's applied mark", error))?;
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
            _store: Arc::clone(self),
        })
    }

    fn state_base(&self, shard: ShardId, generation: u32) -> StateBase {
        StateBase {
            keyspace: self.state.clone(),
            shard,
            generation,
        }
    }
}

fn open_database(path: &Path, options: &Options) -> fjall::Result<Database> {
    Database::builder(path)
        .cache_size(options.limits.block_cache_bytes)
        .worker_threads(2)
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
            .map_err(|error| StoreError::new("read the state", error))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    pub(crate) fn scan(
        &self,
        prefix: &[u8],
        from: Option<&[u8]>,
    ) -> impl Iterator<Item = Result<Pair, StoreError>> + use<> {
        let (start, end) = keys::state_range(self.shard, self.generation, prefix, from);
        self.keyspace.range((start, end)).map(state_pair)
    }
}

/// A shard's state at one moment.
pub(crate) struct StateSnapshot {
    snapshot: fjall::Snapshot,
    keyspace: Keyspace,
    shard: ShardId,
    mark: keys::AppliedMark,
    /// Keeps the data directory open while the snapshot exists.
    _store: Arc<Store>,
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
            .map_err(|error| StoreError::new("read the state", error))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    pub(crate) fn scan(
        &self,
        prefix: &[u8],
        from: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Result<Pair, StoreError>> + use<> {
        let range = keys::state_range(self.shard, self.mark.generation, prefix, from);
        self.snapshot.range(&self.keyspace, range).map(state_pair)
    }
}

fn state_pair(item: fjall::Guard) -> Result<Pair, StoreError> {
    let (key, value) = item
        .into_inner()
        .map_err(|error| StoreError::new("read the state", error))?;
    let key = key.get(keys::STATE_PREFIX_BYTES..).unwrap_or_default();
    Ok((Bytes::copy_from_slice(key), Bytes::copy_from_slice(&value)))
}
