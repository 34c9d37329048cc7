//! openraft's test suite for stores, and tests of reopened stores, snapshots and gaps.

use std::{
    ops::{Range, RangeBounds},
    sync::Arc,
};

use bytes::Bytes;
use openraft::{
    RaftLogReader, StorageError,
    entry::RaftEntry,
    storage::{
        IOFlushed, RaftLogStorage, RaftLogStorageExt, RaftSnapshotBuilder, RaftStateMachine,
    },
    testing::log::{StoreBuilder, Suite},
};
use tempfile::TempDir;

use super::{
    CannotApply, LogStore, LogWriter, SnapshotData, SnapshotInbox, StateMachine, StateStore, Store,
    Transaction, keys, snapshot::SnapshotFile,
};
use crate::{
    ids::{ClusterId, NodeId, ShardId},
    members::Member,
    options::Options,
    raft_types::{Command, Commands, Entry, LogId, SnapshotMeta, Types, Vote},
};

/// The command `key=value` sets a key, `key` deletes it.
struct KeyValueMachine;

impl StateMachine for KeyValueMachine {
    fn apply(
        &self,
        _: ShardId,
        command: &[u8],
        tx: &mut Transaction<'_>,
    ) -> Result<Vec<u8>, CannotApply> {
        match command.iter().position(|byte| *byte == b'=') {
            Some(at) => tx.put(&command[..at], command[at + 1..].to_vec()),
            None => tx.delete(command),
        }
        Ok(Vec::new())
    }
}

const SHARD: ShardId = ShardId::new(1);

/// Log and state of one shard in a temporary directory.
struct TestStore {
    store: Arc<Store>,
    writer: LogWriter,
    log: LogStore,
    state: StateStore,
    dir: TempDir,
}

impl TestStore {
    fn new() -> Self {
        Self::open(TempDir::new().unwrap(), 0)
    }

    fn open(dir: TempDir, cache_bytes: usize) -> Self {
        let options = Options::single(ClusterId::new("test"), NodeId::new(0), 2);
        Self::open_with(dir, cache_bytes, &options)
    }

    fn open_with(dir: TempDir, cache_bytes: usize, options: &Options) -> Self {
        let store = Arc::new(Store::open(dir.path(), options).unwrap());
        let writer = LogWriter::start(Arc::clone(&store));
        Self {
            log: LogStore::open(SHARD, &store, writer.handle(), cache_bytes).unwrap(),
            state: StateStore::open(SHARD, &store, Arc::new(KeyValueMachine), None).unwrap(),
            store,
            writer,
            dir,
        }
    }

    async fn reopen(self) -> Self {
        Self::open(self.close().await, 0)
    }

    async fn close(self) -> TempDir {
        let Self {
            store,
            writer,
            log,
            state,
            dir,
        } = self;
        drop((log, state));
        writer.close().await;
        assert_eq!(Arc::strong_count(&store), 1, "the store is still in use");
        drop(store);
        dir
    }

    /// Opens the state again, with a log that has all entries before `next` on disk.
    fn state_with_log(&self, next: u64) -> (tokio::sync::watch::Sender<u64>, StateStore) {
        let (sender, durable) = tokio::sync::watch::channel(next);
        let machine = Arc::new(KeyValueMachine);
        let state = StateStore::open(SHARD, &self.store, machine, Some(durable));
        (sender, state.unwrap())
    }

    /// Appends entries with the same command, and waits until they are on disk.
    async fn append(&mut self, term: u64, indexes: Range<u64>, command: &str) {
        let entries = indexes.map(|index| entry(term, index, command));
        self.log.blocking_append(entries).await.unwrap();
    }

    /// Appends entries without waiting for the disk.
    async fn begin_append(&mut self, term: u64, indexes: Range<u64>) {
        let entries = indexes.map(|index| entry(term, index, "x=1"));
        let appended = self.log.append(entries, IOFlushed::noop()).await;
        appended.unwrap();
    }

    async fn entries(
        &mut self,
        range: impl RangeBounds<u64> + Clone + std::fmt::Debug + Send,
    ) -> std::io::Result<Vec<Entry>> {
        self.log.try_get_log_entries(range).await
    }

    async fn apply(&mut self, entries: impl IntoIterator<Item = Entry>) {
        apply(&mut self.state, entries).await.unwrap();
    }

    /// Applies entries that set `<prefix><n>`, for n from 0.
    async fn apply_many(&mut self, term: u64, count: u64, prefix: &str) {
        let entries = (0..count).map(|n| entry(term, n, &format!("{prefix}{n}=x")));
        self.apply(entries).await;
    }

    async fn applied(&mut self) -> Option<LogId> {
        self.state.applied_state().await.unwrap().0
    }

    fn keys(&self) -> Vec<String> {
        let view = self.store.state_snapshot(SHARD).unwrap();
        view.scan(&[], None)
            .map(|item| String::from_utf8(item.unwrap().0.to_vec()).unwrap())
            .collect()
    }
}

/// Applies entries that have no waiting proposers.
async fn apply(
    state: &mut StateStore,
    entries: impl IntoIterator<Item = Entry>,
) -> std::io::Result<()> {
    let entries: Vec<_> = entries.into_iter().map(|entry| Ok((entry, None))).collect();
    state.apply(futures::stream::iter(entries)).await
}

fn id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

fn entry(term: u64, index: u64, command: &str) -> Entry {
    let commands = Commands(vec![Command {
        fence: term,
        body: command.to_owned().into(),
    }]);
    Entry::new(id(term, index), openraft::EntryPayload::Normal(commands))
}

struct Builder {
    cache_bytes: usize,
}

type Guard = (TempDir, LogWriter);

impl StoreBuilder<Types, LogStore, StateStore, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, StateStore), StorageError<Types>> {
        let opened = TestStore::open(TempDir::new().unwrap(), self.cache_bytes);
        Ok(((opened.dir, opened.writer), opened.log, opened.state))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openrafts_suite_passes() {
    Suite::test_all(Builder {
        cache_bytes: 1 << 20,
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openrafts_suite_passes_without_a_log_cache() {
    Suite::test_all(Builder { cache_bytes: 0 }).await.unwrap();
}

#[tokio::test]
async fn a_reopened_log_is_unchanged() {
    let mut opened = TestStore::new();
    let vote = Vote::new_committed(3, 0);
    opened.log.save_vote(&vote).await.unwrap();
    opened.append(1, 0..20, "a=1").await;
    opened.log.truncate_after(Some(id(1, 14))).await.unwrap();
    opened.append(2, 15..18, "b=2").await;
    opened.log.purge(id(1, 4)).await.unwrap();
    let bytes = opened.log.info().bytes();

    let mut opened = opened.reopen().await;
    let state = opened.log.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(id(1, 4)));
    assert_eq!(state.last_log_id, Some(id(2, 17)));
    assert_eq!(opened.log.info().bytes(), bytes);
    assert_eq!(opened.log.read_vote().await.unwrap(), Some(vote));
    let expected: Vec<Entry> = (5..15)
        .map(|index| entry(1, index, "a=1"))
        .chain((15..18).map(|index| entry(2, index, "b=2")))
        .collect();
    assert_eq!(opened.entries(0..).await.unwrap(), expected);
}

#[tokio::test]
async fn an_entry_replaces_a_truncated_one_in_the_same_batch() {
    let mut opened = TestStore::new();
    for term in 1..50 {
        opened.begin_append(term, 0..3).await;
        opened.log.truncate_after(None).await.unwrap();
    }
    opened.append(60, 0..1, "y=1").await;
    let mut opened = opened.reopen().await;
    let entries = opened.entries(..).await.unwrap();
    assert_eq!(entries, vec![entry(60, 0, "y=1")]);
}

#[tokio::test]
async fn a_truncated_append_does_not_count_as_durable() {
    let mut opened = TestStore::new();
    let durable = opened.log.durable();
    for term in 1..50 {
        opened.begin_append(term, 0..3).await;
        opened.log.truncate_after(None).await.unwrap();
        assert_eq!(*durable.borrow(), 0, "term {term}");
    }
    opened.begin_append(60, 0..3).await;
    opened.log.truncate_after(Some(id(60, 0))).await.unwrap();
    assert_eq!(*durable.borrow(), 1, "the remaining entry is on disk");
}

#[tokio::test]
async fn a_log_with_a_gap_is_not_opened() {
    let mut opened = TestStore::new();
    opened.append(1, 0..5, "a=1").await;
    opened.store.log.remove(keys::log(SHARD, 2)).unwrap();
    let error = LogStore::open(SHARD, &opened.store, opened.writer.handle(), 0)
        .map(drop)
        .unwrap_err();
    assert!(error.to_string().contains("entry 2 is missing"), "{error}");
}

#[tokio::test]
async fn a_gap_in_the_log_is_neither_read_nor_applied() {
    let mut opened = TestStore::new();
    opened.append(1, 0..5, "a=1").await;
    opened.store.log.remove(keys::log(SHARD, 2)).unwrap();
    let error = opened.entries(1..5).await.unwrap_err();
    assert!(error.to_string().contains("entry 2 is missing"), "{error}");
    let (_durable, mut state) = opened.state_with_log(9);
    let gap = [entry(1, 0, "a=1"), entry(1, 2, "b=1")];
    let error = apply(&mut state, gap).await.unwrap_err();
    assert!(error.to_string().contains("expected entry 1"), "{error}");
}

#[tokio::test]
async fn a_reopened_state_is_unchanged() {
    let mut opened = TestStore::new();
    let commands = ["a=1", "b=2", "a"];
    let entries = (0..).zip(commands);
    opened
        .apply(entries.map(|(index, command)| entry(1, index, command)))
        .await;
    let mut opened = opened.reopen().await;
    assert_eq!(opened.keys(), ["b"]);
    assert_eq!(opened.applied().await, Some(id(1, 2)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_are_applied_after_they_are_durable_here() {
    let opened = TestStore::new();
    // Entry 0 is on disk. Entry 1 is committed by other nodes, but not on disk here.
    let (durable, mut state) = opened.state_with_log(1);
    let entries = [entry(1, 0, "a=1"), entry(1, 1, "b=1")];
    let mut applying = Box::pin(apply(&mut state, entries));
    assert!(futures::poll!(&mut applying).is_pending());
    durable.send_replace(2);
    applying.await.unwrap();
    let (applied, _) = state.applied_state().await.unwrap();
    assert_eq!(applied, Some(id(1, 1)));
}

#[tokio::test]
async fn an_installed_snapshot_replaces_the_whole_state() {
    let mut source = TestStore::new();
    source.apply_many(2, 9_000, "new-").await;
    let mut builder = source.state.get_snapshot_builder().await;
    source.apply([entry(2, 9_000, "later=1")]).await;
    let snapshot = builder.build_snapshot().await.unwrap();
    assert_eq!(snapshot.meta.last_log_id, Some(id(2, 8_999)));

    let mut target = TestStore::new();
    target.apply_many(1, 5_000, "old-").await;
    let before = target.store.state_snapshot(SHARD).unwrap();
    let (state, file) = (&mut target.state, snapshot.snapshot);
    state.install_snapshot(&snapshot.meta, file).await.unwrap();
    let old = before.scan(b"old-", None).count();
    assert_eq!(old, 5_000, "an open view does not change");
    drop(before);
    for _ in 0..2 {
        let keys = target.keys();
        assert_eq!(keys.len(), 9_000);
        assert!(keys.iter().all(|key| key.starts_with("new-")));
        assert_eq!(target.applied().await, snapshot.meta.last_log_id);
        let current = target.state.get_current_snapshot().await.unwrap();
        assert_eq!(current.unwrap().meta, snapshot.meta);
        target = target.reopen().await;
    }
}

#[tokio::test]
async fn the_current_snapshot_is_the_state_without_a_file() {
    let mut opened = TestStore::new();
    let folder = opened.dir.path().join("node/snapshots");
    std::fs::write(folder.join("shard-1.snapshot"), "of release 0.4").unwrap();
    opened = opened.reopen().await;
    opened.apply([entry(1, 0, "a=1")]).await;
    let mut builder = opened.state.get_snapshot_builder().await;
    builder.build_snapshot().await.unwrap();
    opened.apply([entry(1, 1, "b=1")]).await;
    let current = opened.state.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!(current.meta.last_log_id, Some(id(1, 1)));
    assert_eq!(std::fs::read_dir(folder).unwrap().count(), 0);
}

#[tokio::test]
async fn a_damaged_received_snapshot_changes_nothing() {
    let mut source = TestStore::new();
    source.apply_many(2, 100, "new-").await;
    let mut builder = source.state.get_snapshot_builder().await;
    let mut snapshot = builder.build_snapshot().await.unwrap();
    let complete = snapshot.snapshot.read_chunk(1 << 20).unwrap();

    let mut target = TestStore::new();
    target.apply([entry(1, 0, "old=1")]).await;
    let mut flipped = complete.clone();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 1;
    for damaged in [
        &complete[..complete.len() - 1],
        &complete[..complete.len() / 2],
        &complete[..3],
        &flipped,
    ] {
        let inbox = target.state.inbox();
        let file = take(&inbox, 2, 0, damaged.to_vec(), true).await;
        let file = file.unwrap().unwrap();
        assert!(file.verify().is_err());
        let installed = target
            .state
            .install_snapshot(&snapshot.meta, file.into())
            .await;
        assert!(installed.is_err());
        assert_eq!(target.keys(), ["old"]);
    }
}

/// Installs a snapshot with members and the key `new`.
async fn install_with_members(target: &mut TestStore) -> SnapshotMeta {
    let nodes = std::collections::BTreeMap::from([(7_u64, Member::at("seven:7071"))]);
    let members = openraft::Membership::<u64, Member>::new(vec![[7].into()], nodes).unwrap();
    let members = Entry::new(id(2, 0), openraft::EntryPayload::Membership(members));
    let mut source = TestStore::new();
    source.apply([members, entry(2, 1, "new=1")]).await;
    let mut builder = source.state.get_snapshot_builder().await;
    let snapshot = builder.build_snapshot().await.unwrap();
    let (state, file) = (&mut target.state, snapshot.snapshot);
    state.install_snapshot(&snapshot.meta, file).await.unwrap();
    snapshot.meta
}

#[tokio::test]
async fn members_of_an_installed_snapshot_survive_a_restart() {
    let mut target = TestStore::new();
    let meta = install_with_members(&mut target).await;
    let mut target = target.reopen().await;
    let (_, members) = target.state.applied_state().await.unwrap();
    assert_eq!(Vec::from_iter(members.voter_ids()), [7]);
    assert_eq!(members, meta.last_membership);
}

#[tokio::test]
async fn an_installed_state_survives_a_power_loss() {
    let dir = TempDir::new().unwrap();
    let tracker = dir.path().join("synced");
    let options = Options {
        track_synced: Some(tracker.clone()),
        ..Options::single(ClusterId::new("test"), NodeId::new(0), 2)
    };
    let mut target = TestStore::open_with(dir, 0, &options);
    let meta = install_with_members(&mut target).await;
    let synced = std::fs::read(tracker).unwrap();
    let [number, bytes] =
        [&synced[..8], &synced[8..]].map(|it| u64::from_be_bytes(it.try_into().unwrap()));

    let dir = target.close().await;
    let journal = dir.path().join(format!("node/db/{number}.jnl"));
    let journal = std::fs::File::options().write(true).open(journal).unwrap();
    journal.set_len(bytes).unwrap();
    std::fs::remove_file(dir.path().join("node/seal")).unwrap();
    let mut target = TestStore::open(dir, 0);
    assert_eq!(target.applied().await, meta.last_log_id);
    assert_eq!(target.keys(), ["new"]);
}

/// Receives a part of a snapshot from the leader of a term.
async fn take(
    inbox: &SnapshotInbox,
    term: u64,
    offset: u64,
    data: impl Into<Bytes>,
    last: bool,
) -> std::io::Result<Option<SnapshotFile>> {
    let origin = (Vote::new_committed(term, 1), Some(id(term, 9)));
    inbox.take(origin, offset, data.into(), last).await
}

#[tokio::test]
async fn parts_of_a_snapshot_are_accepted_only_in_order() {
    let opened = TestStore::new();
    let inbox = opened.state.inbox();
    assert!(
        take(&inbox, 2, 3, "def", false).await.is_err(),
        "no first part"
    );
    assert!(take(&inbox, 2, 0, "abc", false).await.unwrap().is_none());
    assert!(take(&inbox, 2, 4, "x", false).await.is_err(), "a gap");
    let file = take(&inbox, 2, 3, "def", true).await.unwrap().unwrap();
    let mut data = SnapshotData::from(file);
    assert_eq!(data.read_chunk(4).unwrap(), b"abcd");
    assert_eq!(data.read_chunk(100).unwrap(), b"ef");
}

#[tokio::test]
async fn parts_of_two_leaders_are_not_mixed() {
    let opened = TestStore::new();
    let inbox = opened.state.inbox();
    assert!(take(&inbox, 2, 0, "old", false).await.unwrap().is_none());
    assert!(take(&inbox, 3, 0, "new", false).await.unwrap().is_none());
    assert!(take(&inbox, 2, 3, "old", true).await.is_err());
    assert!(
        take(&inbox, 2, 0, "old", false).await.is_err(),
        "the old leader was deposed"
    );
    let file = take(&inbox, 3, 3, "new", true).await.unwrap().unwrap();
    assert_eq!(SnapshotData::from(file).read_chunk(100).unwrap(), b"newnew");
}

/// Returns an entry that sets `big-<index>` to 100 kB, which cannot be compressed.
fn big_entry(index: u64) -> Entry {
    let words = (0..12_500_u64).map(|n| xxhash_rust::xxh3::xxh3_64(&n.to_be_bytes()));
    let mut body = format!("big-{index}=").into_bytes();
    body.extend(words.flat_map(u64::to_be_bytes));
    let commands = Commands(vec![Command {
        fence: 1,
        body: body.into(),
    }]);
    Entry::new(id(1, index), openraft::EntryPayload::Normal(commands))
}

fn bytes_on_disk(path: &std::path::Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    match std::fs::read_dir(path) {
        Ok(entries) => entries.map(|it| bytes_on_disk(&it.unwrap().path())).sum(),
        Err(_) => path.metadata().map_or(0, |it| it.blocks() * 512),
    }
}

#[tokio::test]
async fn deleted_records_free_their_space_after_a_restart() {
    let mut opened = TestStore::new();
    let entries = Vec::from_iter((0..50).map(big_entry));
    opened.log.blocking_append(entries.clone()).await.unwrap();
    opened.apply(entries).await;
    opened.store.state.rotate_memtable_and_wait().unwrap();
    opened
        .apply((1..50).map(|n| entry(1, 49 + n, &format!("big-{n}"))))
        .await;
    opened.log.purge(id(1, 49)).await.unwrap();
    let opened = opened.reopen().await;
    assert!(opened.store.garbage.bytes() > 4_900_000);
    assert!(bytes_on_disk(opened.dir.path()) > 14_000_000);

    super::reclaim::round(&opened.store).await.unwrap();
    let left = bytes_on_disk(opened.dir.path());
    assert!(left < 2_000_000, "{left}");
    let opened = opened.reopen().await;
    assert_eq!(opened.keys(), ["big-0"]);
    assert_eq!(opened.store.garbage.bytes(), 0);
}

#[tokio::test]
async fn a_large_snapshot_does_not_pass_the_journal() {
    let mut source = TestStore::new();
    source.apply((0..50).map(big_entry)).await;
    let mut sent = source.state.get_current_snapshot().await.unwrap().unwrap();
    let expected = source.keys();
    source
        .apply([entry(1, 50, "big-7"), entry(1, 51, "later=1")])
        .await;
    super::reclaim::round(&source.store).await.unwrap();
    let bytes = sent.snapshot.read_chunk(8 << 20).unwrap();

    let mut target = TestStore::new();
    target.apply_many(1, 10, "old-").await;
    let file = take(&target.state.inbox(), 1, 0, bytes, true).await;
    let data = file.unwrap().unwrap().into();
    target
        .state
        .install_snapshot(&sent.meta, data)
        .await
        .unwrap();
    assert!(bytes_on_disk(&target.dir.path().join("node/db/0.jnl")) < 1 << 20);
    let target = target.reopen().await;
    assert_eq!(target.keys(), expected);
    super::install::delete_replaced(&target.store).unwrap();
    assert_eq!(target.store.state.len().unwrap(), 50);
}
