//! Replaces the state of a shard by a received snapshot.

use std::{io, ops::Range};

use super::{
    Store, StoreError,
    ingest::ingest,
    keys::{self, AppliedMark},
    lock,
    machine::{CannotApply, Overlay, StateMachine, Transaction},
    snapshot::{self, SnapshotData},
};
use crate::{
    ids::ShardId,
    moments::Moment,
    raft_types::{SnapshotMeta, encode},
};

/// Limits of one batch while a snapshot is installed or old state is deleted.
const STEP_BYTES: usize = 1 << 20;
const STEP_KEYS: usize = 4_096;
/// A larger snapshot does not pass the journal. A smaller one is not worth its own table.
const LARGE_BYTES: u64 = 4 << 20;

/// Checks with [`StateMachine::check`] that this release can use a state.
pub(super) fn check(
    store: &Store,
    machine: &dyn StateMachine,
    shard: ShardId,
    generation: u32,
) -> Result<(), StoreError> {
    let (base, nothing) = (store.state_base(shard, generation), Overlay::new());
    let tx = Transaction::new(&base, &nothing);
    let checked = machine.check(&tx);
    tx.finish()?;
    checked.map_err(|CannotApply { cause, remedy }| {
        let action = format!("use the state of shard {shard}");
        let error = StoreError::new(&action, format!("{cause}; {remedy}"));
        store.failures.needs_upgrade(action, cause, remedy);
        error
    })
}

/// Writes the records of a snapshot as one generation of a shard's state. They are not synced.
pub(super) fn write_records(
    store: &Store,
    shard: ShardId,
    generation: u32,
    input: impl io::Read,
) -> io::Result<SnapshotMeta> {
    let action = "write the records of a snapshot";
    let mut batch = store.batch();
    let mut bytes = 0;
    let meta = snapshot::read(input, |key, value| {
        bytes += key.len() + value.len();
        batch.insert(&store.state, keys::state(shard, generation, &key), value);
        if bytes >= STEP_BYTES || batch.len() >= STEP_KEYS {
            bytes = 0;
            let full = std::mem::replace(&mut batch, store.batch());
            store.commit_now(full, action)?;
        }
        Ok(())
    })?;
    store.commit_now(batch, action)?;
    Ok(meta)
}

/// Writes the records of a snapshot next to the current state, then replaces the state in one step.
pub(super) fn install(
    store: &Store,
    machine: &dyn StateMachine,
    (shard, old): (ShardId, AppliedMark),
    meta: &SnapshotMeta,
    data: SnapshotData,
) -> Result<AppliedMark, StoreError> {
    let action = || format!("install a snapshot of shard {shard}");
    let failed = |error: io::Error| StoreError::new(action(), error);
    Moment::Install.report();
    let generation = old.generation + 1;
    delete_other_generations(store, shard, old.generation)?;
    if data.len > Some(LARGE_BYTES) && store.synced.is_none() {
        ingest(store, shard, generation, data).map_err(failed)?;
    } else {
        write_records(store, shard, generation, data.input).map_err(failed)?;
    }
    check(store, machine, shard, generation)?;
    let mark = AppliedMark {
        generation,
        applied: meta.last_log_id.map(|id| (id.leader_id.term, id.index)),
    };
    let membership =
        encode(&meta.last_membership).map_err(|error| StoreError::new(action(), error))?;
    let mut batch = store.batch();
    batch.insert(
        &store.meta,
        keys::meta(shard, keys::Meta::Applied),
        mark.encode(),
    );
    batch.insert(
        &store.meta,
        keys::meta(shard, keys::Meta::Membership),
        membership,
    );
    store.commit_now(batch, "switch to a received snapshot")?;
    // The leader will assume that this replica has these entries, and the log does not contain
    // them.
    store.sync()?;
    delete_other_generations(store, shard, generation)?;
    Ok(mark)
}

/// Deletes the state of an interrupted installation, and leaves replaced state to [`delete_replaced`].
pub(super) fn delete_other_generations(
    store: &Store,
    shard: ShardId,
    keep: u32,
) -> Result<(), StoreError> {
    let first = |generation| keys::state(shard, generation, &[]);
    let mut later = Some(first(keep + 1)..first(u32::MAX));
    while let Some(range) = later {
        later = delete_some(store, range)?;
    }
    if keep > 0 {
        lock(&store.replaced).insert(shard, first(0)..first(keep));
    }
    Ok(())
}

/// Deletes some records of replaced generations. Blocks the thread.
pub(super) fn delete_replaced(store: &Store) -> Result<(), StoreError> {
    let next = lock(&store.replaced).pop_first();
    if let Some((shard, range)) = next
        && let Some(rest) = delete_some(store, range)?
    {
        // A range that was added meanwhile includes this one.
        lock(&store.replaced).entry(shard).or_insert(rest);
    }
    Ok(())
}

/// Deletes the first records of a range, and returns the rest of the range.
fn delete_some(store: &Store, range: Range<Vec<u8>>) -> Result<Option<Range<Vec<u8>>>, StoreError> {
    let action = "delete replaced state";
    let failed = |error: fjall::Error| store.damage.convert(action, error);
    let (mut batch, mut bytes, mut rest) = (store.batch(), 0, None);
    for item in store.state.range(range.clone()) {
        let (key, value) = item.into_inner().map_err(failed)?;
        if bytes >= STEP_BYTES || batch.len() >= STEP_KEYS {
            rest = Some(key.to_vec()..range.end);
            break;
        }
        bytes += key.len() + value.len();
        // The key itself would keep its whole block in memory.
        batch.remove(&store.state, &key[..]);
    }
    store.garbage.add(&mut batch, bytes);
    store.commit_now(batch, action)?;
    Ok(rest)
}
