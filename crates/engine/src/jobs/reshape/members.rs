//! Calls that read and change the members of one shard.

use std::time::Duration;

use futures::future::try_join_all;
use meson_consensus::{Member, MembershipError, NodeId};
use meson_protocol::survival::Leaving;

use crate::cluster::shape::{Move, Replicas};
use crate::foundation::error::EngineError;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Time limit for copying the state of one shard to a new replica. The shard's leader fails earlier
/// if there is no progress.
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

/// Asks the leader of each shard for its members.
pub(super) async fn of_all_shards(node: &Node) -> Result<Vec<Replicas>, EngineError> {
    let shards = node.shards().iter();
    try_join_all(
        shards.map(|shard| node.call_unless_lost(shard, ReadReplicas {}, node.timing().call)),
    )
    .await
}

shard_call! {
    pub(super) struct ReadReplicas {} -> Replicas;
}

impl ShardCall for ReadReplicas {
    const ACTION: &'static str = "read the replicas of a shard";

    async fn serve(self, leader: Leader) -> Result<Replicas, EngineError> {
        leader.read().await?;
        Ok(Replicas {
            voters: leader.shard.status().voters.into_iter().collect(),
            members: leader.shard.members(),
        })
    }
}

shard_call! {
    /// Carries out a move in one shard.
    pub(crate) struct CarryOut {
        /// The id of its change.
        pub(super) change: u64,
        pub(super) step: Move,
        /// The wanted record of the node.
        pub(super) member: Member,
    };
}

impl ShardCall for CarryOut {
    const ACTION: &'static str = "change the replicas of a shard";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let topology = leader.node.topology();
        let present = topology.change.as_ref().map(|it| it.progress.id);
        // A deposed driver may be late.
        if topology.revision > self.change && present != Some(self.change) {
            return Err(refusal(
                "the change is over".to_owned(),
                "see `mesonctl cluster shape`",
            ));
        }
        let changed = match self.step {
            Move::Describe { node, .. } => leader.shard.describe(node, self.member).await,
            Move::Add { node, .. } => leader.shard.add_voter(node, self.member).await,
            Move::Remove { node, .. } => {
                prepare_removal(&leader, node).await?;
                leader.shard.remove(node).await
            }
            Move::Open(_) | Move::Create(_) | Move::Switch | Move::Place(_) => Ok(()),
        };
        membership_result(changed, Self::ACTION)
    }
}

shard_call! {
    pub(crate) struct AddVoter {
        pub(crate) node: NodeId,
        pub(crate) member: Member,
    };
}

impl ShardCall for AddVoter {
    const ACTION: &'static str = "add the node";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let added = leader.shard.add_voter(self.node, self.member).await;
        membership_result(added, Self::ACTION)
    }
}

fn refusal(reason: String, remedy: &str) -> EngineError {
    EngineError::BadInput {
        action: CarryOut::ACTION,
        reason,
        remedy: remedy.to_owned(),
    }
}

/// Fails if the shard needs a node for its majority. If the node is the leader, it first passes the shard on.
async fn prepare_removal(leader: &Leader, node: NodeId) -> Result<(), EngineError> {
    let voters = leader.shard.status().voters;
    let own = leader.node.consensus().node_id();
    let others = Vec::from_iter(voters.iter().copied().filter(|it| *it != node));
    let missing = leader.node.missing_among(others.clone()).await;
    let shard = leader.shard.id().get();
    let voters = voters.into_iter().map(NodeId::get).collect();
    let danger = missing.danger(node.get(), Leaving::Removal, [(shard, voters)]);
    if !danger.missing.is_empty() {
        return Err(refusal(
            danger.message,
            "start these nodes, or wait for their repair",
        ));
    }
    let lags = leader.shard.status().lags;
    let successors = others
        .into_iter()
        .filter(|it| node == own && missing.counts(shard, it.get()));
    let lag = |voter: &NodeId| lags.iter().find(|(it, _)| it == voter).map(|(_, lag)| *lag);
    if let Some(next) = successors.min_by_key(lag) {
        membership_result(leader.shard.transfer(next).await, CarryOut::ACTION)?;
        let mut leadership = leader.shard.leadership();
        let _ = tokio::time::timeout(
            leader.node.timing().call / 2,
            leadership.wait_for(|it| !it.local),
        )
        .await;
        return Err(EngineError::Unavailable {
            action: CarryOut::ACTION,
            reason: format!("node {next} takes over the shard first"),
        });
    }
    Ok(())
}

/// Converts the result of a change of a shard's leader or voters.
pub(crate) fn membership_result(
    result: Result<(), MembershipError>,
    action: &'static str,
) -> Result<(), EngineError> {
    result.map_err(|error| match error {
        MembershipError::Refused { reason } => EngineError::BadInput {
            action,
            reason,
            remedy: "see `mesonctl cluster status`".to_owned(),
        },
        // The current or the next leader can do it.
        error => EngineError::Unavailable {
            action,
            reason: error.to_string(),
        },
    })
}
