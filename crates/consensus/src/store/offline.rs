//! The replicas of a stopped node, for the recovery of shards that have lost their majority.

use std::{io, path::Path, sync::Arc};

use openraft::{EntryPayload, storage::RaftStateMachine};

use super::{
    StateMachine, StateStore, Store,
    backup::begin_log,
    is_new,
    keys::{self, AppliedMark},
};
use crate::{
    errors::OpenError,
    ids::{NodeId, ShardId},
    members::Members,
    options::Options,
    raft_types::{Entry, Membership, decode},
    status::ReplicaLog,
};

/// A recovered log continues this many terms and entries later. So it wins against the log of each other survivor, which
/// then gets a snapshot. The lost nodes cannot have used these terms either.
const TERMS_AHEAD: u64 = 1 << 16;
const ENTRIES_AHEAD: u64 = 1 << 30;

/// A data directory that is open without Raft. Its functions block the thread.
pub struct OfflineReplicas {
    node: NodeId,
    pub(crate) store: Arc<Store>,
    pub(crate) machine: Arc<dyn StateMachine>,
}

impl OfflineReplicas {
    /// # Errors
    /// The directory has no data, or the node is running; see [`OpenError`].
    pub fn open(
        dir: &Path,
        options: &Options,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, OpenError> {
        if is_new(dir) {
            let reason = format!("{} has no data", dir.display());
            return Err(OpenError::Options { reason });
        }
        Ok(Self {
            node: options.node_id,
            store: Arc::new(Store::open(dir, options)?),
            machine,
        })
    }

    /// Returns the log of a shard, and its members.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn log(&self, shard: ShardId) -> io::Result<(ReplicaLog, Members)> {
        let stored = self.store.get_meta(shard, keys::Meta::Membership)?;
        let stored = stored
            .map(|bytes| decode::<Membership>(&bytes))
            .transpose()
            .map_err(io::Error::other)?;
        let mut membership = stored.unwrap_or_default().membership().clone();
        let mut last = self.mark(shard)?.applied;
        for entry in self.unapplied(shard)? {
            last = Some((entry.log_id.leader_id.term, entry.log_id.index));
            if let EntryPayload::Membership(next) = entry.payload {
                membership = next;
            }
        }
        let voters = membership.voter_ids().map(NodeId::new).collect();
        let members = membership
            .nodes()
            .map(|(node, member)| (NodeId::new(*node), member.clone()));
        Ok((ReplicaLog { voters, last }, members.collect()))
    }

    /// Applies the whole log of a shard, because any of its entries may have been acknowledged. Then replaces its voters.
    /// Only one node may do this for a shard, and the former voters must never return.
    ///
    /// # Errors
    /// The database cannot be read or written.
    pub async fn force_voters(&self, shard: ShardId, voters: &Members) -> io::Result<()> {
        let mut state = StateStore::open(shard, &self.store, Arc::clone(&self.machine), None)?;
        let entries = self
            .unapplied(shard)?
            .into_iter()
            .map(|entry| Ok((entry, None)));
        state.apply(futures::stream::iter(entries)).await?;
        let mut mark = self.mark(shard)?;
        let (term, index) = mark.applied.unwrap_or_default();
        mark.applied = Some((term + TERMS_AHEAD, index + ENTRIES_AHEAD));
        let voters = voters
            .iter()
            .map(|(node, member)| (node.get(), member.clone()));
        let history = state.history().whole().recovered();
        begin_log(
            &self.store,
            self.node,
            shard,
            mark,
            voters.collect(),
            &history,
        )?;
        Ok(self.store.sync()?)
    }

    fn mark(&self, shard: ShardId) -> io::Result<AppliedMark> {
        Ok(self.store.state_snapshot(shard)?.mark)
    }

    fn unapplied(&self, shard: ShardId) -> io::Result<Vec<Entry>> {
        let first = self.mark(shard)?.applied.map_or(0, |(_, index)| index + 1);
        let items = self.store.log_from(shard, first);
        let failed = |error| self.store.damage.convert("read the log", error);
        items
            .map(|item| decode(&item.value().map_err(failed)?).map_err(io::Error::other))
            .collect()
    }
}
