//! The log and the vote of a shard: openraft's `RaftLogStorage`.
//!
//! An appended entry can be read at once from memory. It is durable when the log writer has synced
//! it. Recent entries stay in memory up to a size limit, so that they can be applied and replicated
//! without reading them from disk.

use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::{Arc, Mutex, Weak, atomic::Ordering},
};

use openraft::{
    RaftLogReader,
    entry::RaftEntry,
    storage::{IOFlushed, LogState, RaftLogStorage},
};
use tokio::sync::{oneshot, watch};

use super::{
    Store, StoreError, blocking,
    erase::erase,
    history::Point,
    keys, lock,
    tail::Tail,
    writer::{Column, Operation, WriterHandle},
};
use crate::{
    ids::ShardId,
    moments::Moment,
    raft_types::{Entry, LogId, Types, Vote, decode, encode},
};

/// The number of entries that one batch deletes when the log is purged.
const PURGE_STEP: u64 = 4_096;

/// The maximum size of the entries in one message to a follower. A single larger entry is sent
/// alone.
const APPEND_BYTES: u64 = 2 << 20;

/// The log of a shard. Clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
    writer: WriterHandle,
}

struct Shared {
    shard: ShardId,
    store: Arc<Store>,
    cache_bytes: usize,
    tail: Arc<Mutex<Tail>>,
    /// Publishes [`Tail::durable_next`].
    durable: watch::Sender<u64>,
    vote: Mutex<Option<Vote>>,
    erased: Option<LogId>,
}

/// Size and last entry of a shard's log. It does not keep the store open.
#[derive(Clone)]
pub(crate) struct LogInfo(Arc<Mutex<Tail>>);

impl LogInfo {
    pub(crate) fn bytes(&self) -> u64 {
        lock(&self.0).bytes
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        lock(&self.0).last
    }
}

/// Reads a shard's log. It does not keep the store open.
pub(crate) struct WeakLog(Weak<Shared>);

impl WeakLog {
    fn shared(&self) -> Result<Arc<Shared>, String> {
        self.0
            .upgrade()
            .ok_or_else(|| "the replica has stopped".to_owned())
    }

    /// Returns the vote that is on disk.
    pub(crate) fn vote(&self) -> Result<Option<Vote>, String> {
        let shared = self.shared()?;
        Ok(*lock(&shared.vote))
    }

    /// Returns `None` if the entry is purged, or behind the end.
    pub(crate) fn point(&self, index: u64) -> Result<Option<Point>, String> {
        let entries = self
            .shared()?
            .entries(index..=index)
            .map_err(|error| error.to_string())?;
        Ok(entries.first().map(Point::of))
    }
}

impl LogStore {
    /// Opens a shard's log, and deletes purged entries that a crash has left behind.
    pub(crate) fn open(
        shard: ShardId,
        store: &Arc<Store>,
        writer: WriterHandle,
        cache_bytes: usize,
    ) -> Result<Self, StoreError> {
        let vote = store.read_meta(shard, keys::Meta::Vote, "vote")?;
        let purged = store.read_meta(shard, keys::Meta::Purged, "purge mark")?;
        let erased = store.read_meta(shard, keys::Meta::Erased, "erase mark")?;
        let tail = scan(shard, store, purged)?;
        Ok(Self {
            shared: Arc::new(Shared {
                shard,
                store: Arc::clone(store),
                cache_bytes,
                durable: watch::Sender::new(tail.durable_next),
                tail: Arc::new(Mutex::new(tail)),
                vote: Mutex::new(vote),
                erased,
            }),
            writer,
        })
    }

    /// Publishes the first index that is not on disk yet.
    pub(crate) fn durable(&self) -> watch::Receiver<u64> {
        self.shared.durable.subscribe()
    }

    pub(crate) fn downgrade(&self) -> WeakLog {
        WeakLog(Arc::downgrade(&self.shared))
    }

    pub(crate) fn info(&self) -> LogInfo {
        LogInfo(Arc::clone(&self.shared.tail))
    }

    /// Returns the last entry of an earlier log of this shard that was erased.
    pub(crate) fn erased(&self) -> Option<LogId> {
        self.shared.erased
    }

    /// Waits until all earlier writes are on disk.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        self.write_durably(Vec::new()).await
    }

    /// Deletes the whole replica, which must be stopped and flushed.
    pub(crate) async fn erase(self) -> Result<(), StoreError> {
        let Some(last) = self.info().last().max(self.erased()) else {
            return Ok(());
        };
        let shared = self.shared;
        blocking("erase a replica", move || {
            erase(&shared.store, shared.shard, last)
        })
        .await
    }

    /// Writes a batch, and waits until it is on disk.
    async fn write_durably(
        &self,
        writes: Vec<(Column, Vec<u8>, Option<Vec<u8>>)>,
    ) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        let done = Box::new(move |result| {
            let _ = done.send(result);
        });
        self.writer
            .write(Operation {
                writes,
                sync: true,
                done,
            })
            .await;
        match written.await {
            Ok(result) => Ok(result?),
            Err(_) => Err(io::Error::other("the log writer has ended")),
        }
    }
}

/// Reads the sizes of all entries and the last entry, and checks the log for gaps.
fn scan(shard: ShardId, store: &Store, purged: Option<LogId>) -> Result<Tail, StoreError> {
    let action = || format!("read the log of shard {shard}");
    let mut tail = Tail {
        purged,
        last: purged,
        ..Tail::default()
    };
    let mut leftovers = store.batch();
    let mut last = None;
    for item in store.log_from(shard, 0) {
        let (key, value) = item
            .into_inner()
            .map_err(|error| store.damage.convert(action(), error))?;
        let index =
            keys::log_index(&key).ok_or_else(|| StoreError::new(action(), "a key is damaged"))?;
        if purged.is_some_and(|purged| index <= purged.index) {
            leftovers.remove(&store.log, key);
            continue;
        }
        let expected = purged.map_or(0, |id| id.index + 1) + tail.sizes.len() as u64;
        if index != expected {
            return Err(StoreError::new(
                action(),
                format!("entry {expected} is missing, the next is {index}"),
            ));
        }
        let size = u32::try_from(value.len()).unwrap_or(u32::MAX);
        tail.sizes.push_back(size);
        tail.bytes += u64::from(size);
        last = Some(value);
    }
    if let Some(value) = last {
        let entry: Entry = decode(&value).map_err(|error| StoreError::new(action(), error))?;
        tail.last = Some(entry.log_id());
    }
    tail.durable_next = tail.next();
    store.commit_now(leftovers, "delete purged entries")?;
    Ok(tail)
}

impl Shared {
    /// Returns the existing entries of a range, from memory or from disk.
    fn entries(&self, range: impl RangeBounds<u64>) -> Result<Vec<Entry>, StoreError> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        let (start, disk_end, cached) = {
            let tail = lock(&self.tail);
            let start = start.max(tail.first());
            let end = end.min(tail.next());
            let first_cached = tail.first_cached();
            let from = start.max(first_cached);
            let cached: Vec<Entry> = (from..end)
                .filter_map(|index| tail.cached.get(usize::try_from(index - first_cached).ok()?))
                .map(|(entry, _)| entry.clone())
                .collect();
            (start, end.min(first_cached), cached)
        };
        if start >= disk_end {
            return Ok(cached);
        }
        let action = || format!("read the log of shard {}", self.shard);
        let missing = |index| StoreError::new(action(), format!("entry {index} is missing"));
        let mut entries = Vec::with_capacity(cached.len());
        for item in self
            .store
            .log
            .range(keys::log(self.shard, start)..keys::log(self.shard, disk_end))
        {
            let value = item
                .value()
                .map_err(|error| self.store.damage.convert(action(), error))?;
            let entry: Entry = decode(&value).map_err(|error| StoreError::new(action(), error))?;
            let expected = start + entries.len() as u64;
            if entry.index() != expected {
                return Err(missing(expected));
            }
            entries.push(entry);
        }
        let read = start + entries.len() as u64;
        if read != disk_end {
            return Err(missing(read));
        }
        entries.extend(cached);
        Ok(entries)
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        Ok(self.shared.entries(range)?)
    }

    /// Returns the entries for one message to a follower: at least one unless the first is purged, and no more than
    /// [`APPEND_BYTES`].
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let end = lock(&self.shared.tail).end_within(start, end, APPEND_BYTES);
        let entries = self.shared.entries(start..end);
        // A stream that openraft has given up can outlast a purge. It would send the later entries as if there were no gap.
        if lock(&self.shared.tail).first() > start {
            return Ok(Vec::new());
        }
        Ok(entries?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(*lock(&self.shared.vote))
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let tail = lock(&self.shared.tail);
        Ok(LogState {
            last_purged_log_id: tail.purged,
            last_log_id: tail.last,
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let key = keys::meta(self.shared.shard, keys::Meta::Vote).to_vec();
        let value = encode(vote).map_err(io::Error::other)?;
        self.write_durably(vec![(Column::Meta, key, Some(value))])
            .await?;
        *lock(&self.shared.vote) = Some(*vote);
        Moment::Vote.report();
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let mut writes = Vec::new();
        let mut encoded = Vec::new();
        for entry in entries {
            let bytes = encode(&entry).map_err(io::Error::other)?;
            let size = u32::try_from(bytes.len()).map_err(io::Error::other)?;
            writes.push((
                Column::Log,
                keys::log(self.shared.shard, entry.index()).to_vec(),
                Some(bytes),
            ));
            encoded.push((entry, size));
        }
        let count = encoded.len() as u64;
        let (next, truncations) = {
            let mut tail = lock(&self.shared.tail);
            for (entry, size) in encoded {
                tail.push(entry, size);
            }
            (tail.next(), tail.truncations)
        };
        reached!("appended", self.shared.shard, next.saturating_sub(1));
        let shared = Arc::clone(&self.shared);
        let done = Box::new(move |result: Result<(), StoreError>| {
            if result.is_ok() {
                reached!("on disk", shared.shard, next.saturating_sub(1));
                shared
                    .store
                    .counters
                    .entries
                    .fetch_add(count, Ordering::Relaxed);
                let mut tail = lock(&shared.tail);
                if tail.truncations == truncations {
                    tail.durable_next = tail.durable_next.max(next);
                    tail.trim(shared.cache_bytes);
                    shared.durable.send_replace(tail.durable_next);
                }
            }
            callback.io_completed(result.map_err(io::Error::from));
        });
        self.writer
            .write(Operation {
                writes,
                sync: true,
                done,
            })
            .await;
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let keep = last.map_or(0, |id| id.index + 1);
        let next = {
            let mut tail = lock(&self.shared.tail);
            let next = tail.next();
            tail.truncate(last);
            self.shared.durable.send_replace(tail.durable_next);
            next
        };
        Moment::Truncate.report();
        // The deletion must be durable before new entries are appended. Otherwise a crash could
        // restore old entries of another leader behind the new ones.
        let writes = (keep..next)
            .map(|index| {
                (
                    Column::Log,
                    keys::log(self.shared.shard, index).to_vec(),
                    None,
                )
            })
            .collect();
        self.write_durably(writes).await?;
        // The writer keeps the order, so the entries that remain are on disk as well.
        let mut tail = lock(&self.shared.tail);
        tail.durable_next = tail.durable_next.max(keep.min(tail.next()));
        self.shared.durable.send_replace(tail.durable_next);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        Moment::Purge.report();
        let (first, end) = {
            let mut tail = lock(&self.shared.tail);
            let first = tail.purged.map_or(0, |id| id.index + 1);
            let end = tail.next().min(upto.index + 1);
            tail.purge(upto);
            self.shared.durable.send_replace(tail.durable_next);
            (first, end)
        };
        let mark = encode(&upto).map_err(io::Error::other)?;
        let key = keys::meta(self.shared.shard, keys::Meta::Purged).to_vec();
        // The mark is written first. If a crash interrupts the deletion, the next start completes
        // it.
        let mut writes = vec![(Column::Meta, key, Some(mark))];
        let mut from = first;
        loop {
            let to = end.min(from.saturating_add(PURGE_STEP)).max(from);
            writes.extend((from..to).map(|index| {
                (
                    Column::Log,
                    keys::log(self.shared.shard, index).to_vec(),
                    None,
                )
            }));
            let writes = std::mem::take(&mut writes);
            self.writer
                .write(Operation {
                    writes,
                    sync: false,
                    done: Box::new(|_| {}),
                })
                .await;
            from = to;
            if from >= end {
                break;
            }
        }
        Ok(())
    }
}
