//! Voters and learners of a shard.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::{
    ChangeMembers,
    errors::{ChangeMembershipError, ClientWriteError, InitializeError, RaftError},
    type_config::async_runtime::watch::WatchReceiver as _,
};
use tokio::sync::watch;

use super::{ReplicaProgress, ShardRaft};
use crate::{
    ids::NodeId,
    members::{Member, Members, MembershipError},
    raft_types::{LogId, ServerMetrics, ServerMetricsWatch, Types},
};

/// A new replica is given up if it receives no data for this long. A joining node opens its data directory when it is first
/// contacted. A snapshot has its own time limit.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the shard's members, as this replica knows them.
pub(crate) fn members(raft: &ShardRaft) -> Members {
    members_of(&raft.server_metrics().borrow_watched())
}

fn members_of(server: &ServerMetrics) -> Members {
    server
        .membership_config
        .membership()
        .nodes()
        .map(|(node, member)| (NodeId::new(*node), member.clone()))
        .collect()
}

/// Publishes the members of all shards together, without the `removed` nodes, whenever they change. Ends when a
/// shard stops.
pub(crate) async fn follow_members(
    mut shards: Vec<ServerMetricsWatch>,
    mut removed: watch::Receiver<BTreeSet<NodeId>>,
    out: &watch::Sender<Members>,
) {
    loop {
        let mut all = Members::new();
        for shard in &mut shards {
            all.extend(members_of(&shard.borrow_and_update()));
        }
        for node in removed.borrow_and_update().iter() {
            all.remove(node);
        }
        out.send_if_modified(|current| {
            let changed = *current != all;
            *current = all;
            changed
        });
        let changes = shards.iter_mut().map(|shard| Box::pin(shard.changed()));
        tokio::select! {
            Ok(()) = removed.changed() => {}
            (changed, _, _) = futures::future::select_all(changes) => if changed.is_err() { break },
        }
    }
}

/// Adds a learner, and waits until it has the log up to its addition. Returns false if it receives no data.
pub(crate) async fn add_learner(
    raft: &ShardRaft,
    progress: &ReplicaProgress,
    node: NodeId,
    member: Member,
) -> Result<bool, MembershipError> {
    let added = raft.add_learner(node.get(), member, false).await;
    let index = added.map_err(membership_error)?.log_id.index;
    loop {
        let before = progress.acknowledged_by(node.get());
        if acknowledges(raft, node, index, STALL_TIMEOUT).await? {
            return Ok(true);
        }
        if !progress.sends_snapshot_to(node.get()) && progress.acknowledged_by(node.get()) == before
        {
            return Ok(false);
        }
    }
}

/// Waits until a replica has acknowledged the log up to `index` to this leader. Returns false if
/// that takes longer than `within`.
pub(crate) async fn acknowledges(
    raft: &ShardRaft,
    node: NodeId,
    index: u64,
    within: Duration,
) -> Result<bool, MembershipError> {
    let mut metrics = raft.data_metrics();
    let suffices = |matched: &Option<LogId>| matched.is_some_and(|it| it.index >= index);
    let acknowledged = async {
        loop {
            match &metrics.borrow_watched().replication {
                Some(replication) if replication.get(&node.get()).is_some_and(suffices) => {
                    return Ok(true);
                }
                Some(_) => {}
                None => return Err(MembershipError::NotLeader { leader: None }),
            }
            if metrics.changed().await.is_err() {
                return Err(MembershipError::Closed);
            }
        }
    };
    tokio::time::timeout(within, acknowledged)
        .await
        .unwrap_or(Ok(false))
}

/// One step of a change of membership.
pub(crate) enum Change {
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
    /// Removes a learner.
    Remove(NodeId),
    /// Replaces the record of a voter or a learner.
    Describe(NodeId, Member),
}

pub(crate) async fn change(raft: &ShardRaft, change: Change) -> Result<(), MembershipError> {
    let change = match change {
        Change::Promote(node) => ChangeMembers::AddVoterIds([node.get()].into()),
        Change::Demote(node) => ChangeMembers::RemoveVoters([node.get()].into()),
        Change::Remove(node) => ChangeMembers::RemoveNodes([node.get()].into()),
        Change::Describe(node, member) => ChangeMembers::SetNodes([(node.get(), member)].into()),
    };
    let changed = raft.change_membership(change, true).await;
    changed.map(drop).map_err(membership_error)
}

/// Begins the log of a shard with its first voters. Does nothing if the replica has a log or a vote.
pub(crate) async fn initialize(
    raft: &ShardRaft,
    voters: BTreeMap<u64, Member>,
) -> Result<(), String> {
    match raft.initialize(voters).await {
        // `NotAllowed`: another first voter was faster, and has already contacted this node.
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}

fn membership_error(error: RaftError<Types, ClientWriteError<Types>>) -> MembershipError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => MembershipError::NotLeader {
            leader: to.leader_id.map(NodeId::new),
        },
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_),
        )) => MembershipError::InProgress,
        RaftError::Fatal(_) => MembershipError::Closed,
        error @ RaftError::APIError(_) => MembershipError::Refused {
            reason: error.to_string(),
        },
    }
}
