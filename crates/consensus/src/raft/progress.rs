//! How far each replica has acknowledged the log, and whether it has lost acknowledged entries.
//!
//! In Raft, an entry is safe when a majority has acknowledged it. This fails if a replica's data
//! directory is replaced by an older copy, or loses some of its files. The replica has then also
//! forgotten its votes (Ongaro's dissertation, sections 3.8 and 11.7.3,
//! <https://github.com/ongardie/dissertation>). The shard's leader detects this, because it
//! remembers how far the replica's log matched its own. It then stops replicating to the replica,
//! and requests that it stops for good.
//!
//! A new leader does not know what a replica has acknowledged to the old one. So a copy that is restored during a
//! change of the leader is not noticed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, OnceLock},
};

use openraft::{
    raft::{AppendError, AppendResult},
    type_config::async_runtime::watch::WatchReceiver as _,
};

use super::ShardRaft;
use crate::{
    raft_types::{LogId, RaftInstant, Types},
    store::lock,
};

type Metrics = openraft::alias::WatchReceiverOf<Types, openraft::metrics::RaftDataMetrics<Types>>;

/// How far the other replicas have the log of this leader.
#[derive(Default)]
pub(crate) struct ReplicaProgress {
    metrics: OnceLock<Metrics>,
    /// The last entry of the snapshot that each replica is receiving.
    snapshots: Mutex<BTreeMap<u64, Option<LogId>>>,
    /// The replicas that have answered a chunk of their snapshot. A leader also tries those that are down.
    answering: Mutex<BTreeSet<u64>>,
}

impl ReplicaProgress {
    /// Must be called when the Raft group has started.
    pub(super) fn start(&self, raft: &ShardRaft) {
        let _ = self.metrics.set(raft.data_metrics());
    }

    /// Notes the last entry of the snapshot that a replica receives. `None`: the transfer has failed.
    pub(super) fn set_snapshot(&self, node: u64, last: Option<LogId>) {
        lock(&self.snapshots).insert(node, last);
        lock(&self.answering).remove(&node);
    }

    pub(super) fn note_answered_chunk(&self, node: u64) {
        lock(&self.answering).insert(node);
    }

    /// Returns whether a replica has a part of a snapshot. A new leader would send all of it again.
    pub(crate) fn fills_replica(&self) -> bool {
        let answering = lock(&self.answering).clone();
        answering.into_iter().any(|it| self.sends_snapshot_to(it))
    }

    /// Returns whether this node leads, and waits for a replica to acknowledge a snapshot.
    pub(crate) fn sends_snapshot(&self) -> bool {
        let acknowledged = |node: &u64| {
            let metrics = self.metrics.get()?.borrow_watched();
            metrics.replication.as_ref()?.get(node).copied()
        };
        let mut snapshots = lock(&self.snapshots);
        snapshots.retain(|node, last| acknowledged(node).is_some_and(|it| it < *last));
        !snapshots.is_empty()
    }

    /// Returns when this leader sent the last message that a majority has acknowledged.
    pub(super) fn followed(&self) -> Option<RaftInstant> {
        let metrics = self.metrics.get()?.borrow_watched();
        metrics.last_quorum_acked.map(|it| it.into_inner())
    }

    pub(super) fn sends_snapshot_to(&self, node: u64) -> bool {
        self.sends_snapshot() && lock(&self.snapshots).contains_key(&node)
    }

    /// Returns the last entry that a replica has acknowledged. `None`: it has acknowledged nothing,
    /// or this node does not lead.
    pub(super) fn acknowledged_by(&self, node: u64) -> Option<LogId> {
        let metrics = self.metrics.get()?.borrow_watched();
        metrics.replication.as_ref()?.get(&node).copied().flatten()
    }
}

/// Returns whether an answer proves that a replica has lost entries up to `acknowledged`.
pub(super) fn proves_loss(answer: &AppendResult<Types>, acknowledged: LogId) -> bool {
    matches!(answer, Err(AppendError::Conflict { log_id, .. }) if log_id.index <= acknowledged.index)
}

/// Checks on the replica itself whether it lacks entries up to `acknowledged`. The leader's request
/// may be outdated.
pub(super) fn lacks(raft: &ShardRaft, acknowledged: LogId) -> bool {
    let last = raft.data_metrics().borrow_watched().last_log;
    last.is_none_or(|last| last.index < acknowledged.index)
}

#[cfg(test)]
mod tests {
    use openraft::vote::leader_id_std::CommittedLeaderId;

    use super::*;

    fn at(index: u64) -> LogId {
        LogId::new(CommittedLeaderId::new(2), index)
    }

    #[test]
    fn only_a_conflict_in_acknowledged_entries_proves_a_loss() {
        let conflict = |index| {
            Err(AppendError::Conflict {
                log_id: at(index),
                hint: None,
            })
        };
        assert!(proves_loss(&conflict(7), at(7)));
        assert!(proves_loss(&conflict(3), at(7)));
        // The leader searches for the first difference of the logs from there on.
        assert!(!proves_loss(&conflict(8), at(7)));
        assert!(!proves_loss(&Ok(Some(at(9))), at(7)));
    }
}
