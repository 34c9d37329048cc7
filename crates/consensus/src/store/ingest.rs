//! Writes the records of a large snapshot directly into tables, without journal and write buffers.

use std::{io, sync::PoisonError};

use super::{
    Store, keys,
    snapshot::{self, SnapshotData},
};
use crate::ids::ShardId;

/// Writes a checked snapshot as one generation of a shard's state. After a crash, all of its records exist or none. Blocks the thread.
pub(super) fn ingest(
    store: &Store,
    shard: ShardId,
    generation: u32,
    data: SnapshotData,
) -> io::Result<()> {
    let mut tables = store.state.start_ingestion().map_err(io::Error::other)?;
    snapshot::read(data.input, |key, value| {
        let written = tables.write(keys::state(shard, generation, &key), value);
        written.map_err(io::Error::other)
    })?;
    // `finish` also flushes the state of all shards, and does not sync the journal. After a power loss, that state would be newer
    // than its applied mark.
    let _no_commits = store
        .commits
        .write()
        .unwrap_or_else(PoisonError::into_inner);
    store.sync()?;
    tables.finish().map_err(io::Error::other)
}
