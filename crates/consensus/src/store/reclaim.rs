//! Gives the space of deleted records back to the file system. By itself, fjall does this only during further writes.
//!
//! | a deleted record is still in | until |
//! |---|---|
//! | the Raft log | the log is purged, which leaves deleted records itself |
//! | a table | it is merged with the mark of its deletion. Tables with increasing keys overlap no others, so fjall never merges them |
//! | the file of a merged table | any write buffer is flushed, and no older view is open |
//! | the journal | a flush finds the file full, and all write buffers with its records are flushed |
//!
//! Each step writes before it frees anything. It is left out if the disk has no room for that.

use std::{fs, os::unix::fs::MetadataExt, sync::Arc, thread, time::Duration};

use fjall::{AbstractTree, Keyspace};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, sleep},
};

use super::{
    Store, StoreError, blocking,
    install::delete_replaced,
    journal, lock,
    space::{buffered, total},
};
use crate::{blocking::pause_after, status::DiskSpace};

const ACTION: &str = "reclaim disk space";
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The time that the shards get to purge their logs.
const PURGE_TIME: Duration = Duration::from_secs(4);
/// Pause between two checks whether the threads of the database are done.
const POLL: Duration = Duration::from_millis(10);
/// Fewer bytes are not worth a rewrite.
const MIN_BYTES: u64 = 1 << 20;
/// This number of marks of deleted keys, about 40 MB, is worth a rewrite.
const MANY_MARKS: u64 = 1_000_000;
/// The most bytes that a table needs for a record, besides key and value.
const RECORD_OVERHEAD: u64 = 32;
/// fjall merges the tables of the first level when there are this many.
const FIRST_LEVEL_TABLES: usize = 4;
/// fjall begins a new journal only above this size (`fjall/src/worker_pool.rs`).
const FULL_JOURNAL: u64 = 64_000_000;
/// A smaller journal is not worth filling.
const MIN_JOURNAL: u64 = 8 << 20;

/// Runs until the node closes.
pub(crate) async fn reclaim(store: Arc<Store>, mut closing: watch::Receiver<bool>) {
    let checks = async {
        let mut journal_waits = false;
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Err(error) = check(&store, &mut journal_waits).await {
                tracing::warn!(%error, "cannot reclaim disk space");
            }
        }
    };
    tokio::select! {
        biased;
        _ = closing.wait_for(|closing| *closing) => {}
        () = checks => {}
    }
}

/// `journal_waits`: the last round had no room to replace the journal.
async fn check(store: &Arc<Store>, journal_waits: &mut bool) -> Result<(), StoreError> {
    while !lock(&store.replaced).is_empty() {
        let (deleting, started) = (Arc::clone(store), Instant::now());
        blocking(ACTION, move || delete_replaced(&deleting)).await?;
        pause_after(started.elapsed()).await;
    }
    // Tests of power loss cover only the journal.
    if store.synced.is_some() || store.failures.current().is_some() {
        return Ok(());
    }
    let (log, state) = (&store.log, &store.state);
    if log.tree.version_free_list_len() + state.tree.version_free_list_len() > 0 {
        release(store).await?;
    }
    let is_low = store.space().is_some_and(|it| it.is_low());
    let is_due = is_low || store.garbage.bytes() >= MIN_BYTES.max(total(state) / 4);
    if is_due {
        store.purges.send_replace(());
        sleep(PURGE_TIME).await;
    }
    let started = Instant::now();
    if is_due {
        *journal_waits = !round(store).await?;
    } else if *journal_waits {
        *journal_waits = !replace_journal(store).await?;
    }
    for keyspace in [log, state] {
        if keyspace.tree.tombstone_count() >= MANY_MARKS.max(keyspace.approximate_len() as u64 / 2)
        {
            rewrite(store, keyspace).await?;
        }
    }
    // Below the reserve, new runs wait for this work.
    if !is_low {
        pause_after(started.elapsed()).await;
    }
    Ok(())
}

/// Rewrites the tables that may shrink by a 32nd, and replaces the journal. Returns false if the disk has no room for the latter.
pub(super) async fn round(store: &Arc<Store>) -> Result<bool, StoreError> {
    let (log, state, deleted) = (&store.log, &store.state, store.garbage.bytes());
    // A purged log has few live records, so its rewrite is cheap.
    if total(log) >= MIN_BYTES && buffered(log) + log.tree.tombstone_count() > 0 {
        rewrite(store, log).await?;
    }
    let may_shrink = deleted + buffered(state) >= MIN_BYTES.max(total(state) / 32)
        || state.tree.tombstone_count() > state.approximate_len() as u64 / 32;
    if may_shrink && rewrite(store, state).await? {
        let mut batch = store.batch();
        store.garbage.remove(&mut batch, deleted);
        store.commit(batch, ACTION).await?;
    }
    replace_journal(store).await
}

/// Replaces the tables by a copy of their live records. Returns false if the disk has no room for it.
async fn rewrite(store: &Arc<Store>, keyspace: &Keyspace) -> Result<bool, StoreError> {
    let before = total(keyspace);
    if !flush_if_room(store, keyspace).await? || !copy_fits(store, keyspace).await? {
        tracing::warn!(name = ?keyspace.name(), "no room to rewrite the tables of the database; free some space on the disk, enlarge it, or delete more runs");
        return Ok(false);
    }
    apart(store, keyspace, Keyspace::major_compact).await?;
    release(store).await?;
    tracing::info!(name = ?keyspace.name(), before, after = total(keyspace), "rewrote the tables of the database");
    Ok(true)
}

/// Fills the journal, because fjall has no other way to begin a new one, and lets fjall delete it. Returns false if the disk
/// has no room for that.
async fn replace_journal(store: &Arc<Store>) -> Result<bool, StoreError> {
    let files = journal::files(&store.database_dir).map_err(failed)?;
    let Some((_, newest)) = files.last() else {
        return Ok(true);
    };
    // The length includes a hole at the end.
    let used = fs::metadata(newest).map_err(failed)?.blocks() * 512;
    if used < MIN_JOURNAL && files.len() == 1 {
        return Ok(true);
    }
    if !flush_all(store).await? {
        return Ok(false);
    }
    if used < MIN_JOURNAL || !newest.exists() {
        return Ok(true);
    }
    let megabytes = FULL_JOURNAL.saturating_sub(used) / 1_000_000 + 2;
    if megabytes << 20 > room(store) {
        return Ok(false);
    }
    for _ in 0..megabytes {
        // fjall does not compress such small values, and keeps only one for each key and batch in its write buffer.
        let (mut batch, filler) = (store.batch(), fjall::Slice::from(vec![0_u8; 4_000]));
        for _ in 0..250 {
            batch.insert(&store.meta, "filler", filler.clone());
        }
        store.commit(batch, ACTION).await?;
    }
    flush_all(store).await
}

async fn flush_all(store: &Arc<Store>) -> Result<bool, StoreError> {
    Ok(flush_if_room(store, &store.log).await? && flush_if_room(store, &store.state).await?)
}

/// Returns the bytes that a step may write.
fn room(store: &Store) -> u64 {
    store.space().map_or(u64::MAX, DiskSpace::room)
}

/// Returns whether the disk has room for the write buffer and a copy of the live records.
async fn copy_fits(store: &Arc<Store>, keyspace: &Keyspace) -> Result<bool, StoreError> {
    let room = room(store).saturating_sub(buffered(keyspace));
    if total(keyspace) <= room {
        return Ok(true);
    }
    let count = move |keyspace: &Keyspace| {
        let mut bytes = 0;
        for item in keyspace.iter() {
            let (key, value) = item.into_inner()?;
            bytes += (key.len() + value.len()) as u64 + RECORD_OVERHEAD;
            if bytes > room {
                return Ok(false);
            }
        }
        Ok(true)
    };
    apart(store, keyspace, count).await
}

/// Flushes the write buffer. Returns false if the disk has no room for it, or for the merge that fjall would then start.
async fn flush_if_room(store: &Arc<Store>, keyspace: &Keyspace) -> Result<bool, StoreError> {
    release(store).await?;
    let merges = keyspace.l0_table_count() + 1 >= FIRST_LEVEL_TABLES;
    if buffered(keyspace) > room(store) || (merges && !copy_fits(store, keyspace).await?) {
        return Ok(false);
    }
    flush(keyspace).await?;
    // fjall may prefer other levels, and then waits for the next flush.
    let until = Instant::now() + CHECK_INTERVAL;
    while keyspace.l0_table_count() >= FIRST_LEVEL_TABLES && Instant::now() < until {
        sleep(POLL).await;
    }
    release(store).await?;
    Ok(true)
}

/// Lets fjall delete the files that it no longer needs. That takes a write and a flush.
async fn release(store: &Arc<Store>) -> Result<(), StoreError> {
    if room(store) < MIN_BYTES {
        return Ok(());
    }
    let writing = Arc::clone(store);
    let written = blocking(ACTION, move || {
        // With this record, a new journal also shows which batches came before it.
        let (mark, mut batch) = (lock(&writing.mark), writing.batch());
        batch.insert(&writing.meta, journal::SYNC_MARK_KEY, mark.encode());
        writing.commit_now(batch, ACTION)
    });
    written.await?;
    flush(&store.meta).await
}

async fn flush(keyspace: &Keyspace) -> Result<(), StoreError> {
    let rotated = keyspace.clone();
    blocking(ACTION, move || rotated.rotate_memtable().map_err(failed)).await?;
    while keyspace.sealed_memtable_count() > 0 {
        sleep(POLL).await;
    }
    Ok(())
}

/// Runs long work on a thread of its own, so that the end of the process does not wait for it. The directory stays locked meanwhile.
async fn apart<T: Send + 'static>(
    store: &Arc<Store>,
    keyspace: &Keyspace,
    work: impl FnOnce(&Keyspace) -> fjall::Result<T> + Send + 'static,
) -> Result<T, StoreError> {
    let (open, (done, result)) = ((keyspace.clone(), Arc::clone(store)), oneshot::channel());
    let thread = thread::Builder::new().name("reclaim space".to_owned());
    let started = thread.spawn(move || {
        let result = work(&open.0).map_err(|error| open.1.damage.convert(ACTION, error));
        drop(open);
        let _ = done.send(result);
    });
    started.map_err(failed)?;
    result.await.map_err(failed)?
}

fn failed(cause: impl ToString) -> StoreError {
    StoreError::new(ACTION, cause)
}
