//! Deletes a replica that its shard has removed.
//!
//! A node that has missed the removal still counts this one as a voter. So two records stay: the vote, and the id of the last
//! entry. See [`Rest::erased`](crate::raft::Rest::erased).

use std::sync::Arc;

use super::{
    Store, StoreError,
    install::delete_other_generations,
    keys::{self, AppliedMark, Meta},
    snapshot,
};
use crate::{
    ids::ShardId,
    moments::Moment,
    raft_types::{LogId, encode},
};

/// Deletes log, state and snapshots of a stopped replica. `last` is the latest entry that it ever had. Blocks the thread.
///
/// One batch makes the replica empty. The records of its state are deleted in the background, also after a crash.
pub(super) fn erase(store: &Arc<Store>, shard: ShardId, last: LogId) -> Result<(), StoreError> {
    Moment::Erase(shard).report();
    let action = "erase a replica";
    snapshot::delete_files(&store.snapshots, shard)
        .map_err(|error| StoreError::new(action, error))?;
    let mut batch = store.batch();
    for item in store.log_from(shard, 0) {
        let key = item
            .key()
            .map_err(|error| store.damage.convert(action, error))?;
        batch.remove(&store.log, key);
    }
    let generation = store.state_snapshot(shard)?.mark.generation + 1;
    let mark = AppliedMark {
        generation,
        applied: None,
    };
    let last = encode(&last).map_err(|error| StoreError::new(action, error))?;
    batch.insert(&store.meta, keys::meta(shard, Meta::Erased), last);
    batch.insert(&store.meta, keys::meta(shard, Meta::Applied), mark.encode());
    batch.remove(&store.meta, keys::meta(shard, Meta::Purged));
    batch.remove(&store.meta, keys::meta(shard, Meta::Membership));
    store.commit_now(batch, action)?;
    delete_other_generations(store, shard, generation)?;
    store.sync()
}
