//! Backups: the state of a shard as a stream of bytes, and new data directories made from such
//! streams.
//!
//! A backup has the format of a [snapshot]. It contains the last applied log entry, but no members,
//! because it is restored with new members. They start as if all of them had installed the same
//! snapshot, with an empty log after it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
    path::{Path, PathBuf},
};

use super::{
    StateSnapshot, Store, StoreError,
    history::History,
    install::write_records,
    is_new, keys,
    keys::AppliedMark,
    snapshot::{self, SnapshotFile},
    state::log_id,
};
use crate::{
    errors::OpenError,
    ids::{NodeId, ShardId},
    members::Member,
    options::Options,
    raft_types::{LogId, Membership, SnapshotMeta, Vote, encode},
};

impl StateSnapshot {
    /// Writes the records that `include` selects by their keys.
    pub(crate) fn write_backup(
        &self,
        include: impl Fn(&[u8]) -> bool,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let meta = SnapshotMeta {
            last_log_id: log_id(self.mark),
            last_membership: Membership::default(),
        };
        let records = self
            .scan(&[], None)
            .filter(|record| record.as_ref().map_or(true, |(key, _)| include(key)));
        snapshot::write(&meta, records, out)
    }
}

/// Passes each key and value in the file of a backup to `visit`. Blocks the thread.
///
/// # Errors
/// The file cannot be read, or is damaged.
pub fn read_backup(path: &Path, visit: &mut dyn FnMut(&[u8], &[u8])) -> io::Result<()> {
    let read = snapshot::read(SnapshotFile::open(path)?.reader(), |key, value| {
        visit(&key, &value);
        Ok(())
    });
    read.map(drop)
}

/// Creates a data directory from backups. Each shard has one or more, which together contain its
/// state. The newest one determines the index at which the shard's log continues.
pub(crate) fn restore(
    root: &Path,
    options: &Options,
    backups: &BTreeMap<ShardId, Vec<PathBuf>>,
) -> Result<(), OpenError> {
    if !is_new(root) {
        return Err(OpenError::Options {
            reason: format!("{} has data already", root.display()),
        });
    }
    let store = Store::open(root, options)?;
    for number in 0..options.shards {
        let shard = ShardId::new(number);
        // No leader would update the copy of another node.
        if !options
            .first_voters(shard)
            .contains_key(&options.node_id.get())
        {
            continue;
        }
        let files = backups.get(&shard).map(Vec::as_slice);
        restore_shard(&store, options, shard, files)
            .map_err(|error| OpenError::io(root, format!("restore shard {shard}"), error.into()))?;
    }
    store
        .sync()
        .map_err(|error| OpenError::io(root, "sync the restored data", error.into()))
}

fn restore_shard(
    store: &Store,
    options: &Options,
    shard: ShardId,
    files: Option<&[PathBuf]>,
) -> Result<(), StoreError> {
    let action = "write restored data";
    let generation = AppliedMark::default().generation;
    let mut last: Option<LogId> = None;
    let mut origin: u64 = 0;
    for path in files.unwrap_or_default() {
        let failed = |error: io::Error| StoreError::new(format!("read {}", path.display()), error);
        let file = SnapshotFile::open(path).map_err(failed)?;
        let meta = write_records(store, shard, generation, file.reader()).map_err(failed)?;
        last = last.max(meta.last_log_id);
        origin = origin.wrapping_add(file.checksum().map_err(failed)?);
    }
    let applied = match (last, files) {
        (Some(last), _) => Some((last.leader_id.term, last.index)),
        (None, Some([])) => Some((1, 1)),
        (None, _) => return Err(StoreError::new(action, "the backup does not contain it")),
    };
    let mark = AppliedMark {
        generation,
        applied,
    };
    begin_log(
        store,
        options.node_id,
        shard,
        mark,
        options.first_voters(shard),
        &History::with_origin(origin),
    )
}

/// Lets a replica start as if it had installed its state as a snapshot, with this position and these voters.
pub(super) fn begin_log(
    store: &Store,
    node: NodeId,
    shard: ShardId,
    mark: AppliedMark,
    voters: BTreeMap<u64, Member>,
    history: &History,
) -> Result<(), StoreError> {
    let action = "begin a new log";
    let last = log_id(mark).ok_or_else(|| StoreError::new(action, "it has no position"))?;
    let ids: BTreeSet<u64> = voters.keys().copied().collect();
    let members = openraft::Membership::new(vec![ids], voters)
        .map_err(|error| StoreError::new(action, error))?;
    let mut batch = store.batch();
    let encoded = |bytes: Result<Vec<u8>, _>| bytes.map_err(|error| StoreError::new(action, error));
    // No node leads in this term. The first election starts a later one.
    let vote = Vote::new(last.leader_id.term, node.get());
    for (kind, value) in [
        (keys::Meta::Vote, encoded(encode(&vote))?),
        (keys::Meta::Purged, encoded(encode(&last))?),
        (keys::Meta::Applied, mark.encode().to_vec()),
        (
            keys::Meta::Membership,
            encoded(encode(&Membership::new(Some(last), members)))?,
        ),
    ] {
        batch.insert(&store.meta, keys::meta(shard, kind), value);
    }
    batch.remove(&store.meta, keys::meta(shard, keys::Meta::Erased));
    history.write(store, shard, &mut batch)?;
    store.commit_now(batch, action)
}
