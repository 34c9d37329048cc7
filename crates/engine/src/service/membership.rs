//! Adds nodes to the cluster and removes them. A node number belongs to one data folder.

use meson_consensus::{Member, NodeId, Shard};
use meson_core::residency::Residency;
use meson_protocol::survival::Leaving;

use super::cluster::TRANSFER_TIMEOUT;
use super::{Coverage, Engine};
use crate::cluster::monitor;
use crate::cluster::shape::is_eligible;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::jobs::reshape::members::{AddVoter, CATCH_UP_TIMEOUT, membership_result};
use crate::jobs::reshape::requests::{Forget, in_progress};
use crate::jobs::retention::ownership;
use crate::machine::{Command, Response};
use crate::routing::{Leader, ShardCall, shard_call};

impl Engine {
    /// Returns the URLs at which executors and clients reach the coordinators.
    pub fn urls(&self) -> Vec<String> {
        self.node.urls(None, &Residency::default())
    }

    /// Returns the id of the cluster. If it has none yet, it gets the proposed one.
    ///
    /// # Errors
    /// The shard of the cluster is unavailable.
    #[boxed]
    pub async fn cluster_id(&self, proposed: String) -> Result<String, EngineError> {
        ownership::cluster_id(&self.node, Some(proposed))
            .await
            .map(Option::unwrap_or_default)
    }

    /// Adds a node as a voter to each shard that should have a replica there. The node must be running and have a certificate
    /// of the cluster. A repeated call continues where the last one stopped.
    ///
    /// Without a region, the node gets that of its configuration. It becomes a witness if the configuration of this
    /// coordinator names it as one.
    ///
    /// # Errors
    /// The node is unreachable, or a shard has no leader. The node may have been added to some shards.
    #[boxed]
    pub async fn join(&self, node: NodeId, mut member: Member) -> Result<(), EngineError> {
        let topology = self.newest_topology().await;
        let members = self.node.consensus().members().borrow().clone();
        if let Some(change) = topology
            .change
            .as_ref()
            .filter(|it| !it.members.contains_key(&node))
        {
            return Err(in_progress(AddVoter::ACTION, change));
        }
        if let Some(known) = members.get(&node).filter(|it| it.addr != member.addr) {
            return Err(EngineError::BadInput {
                action: AddVoter::ACTION,
                reason: format!("node {node} is already a member, at {}", known.addr),
                remedy: "give a new node a number that was never used; to move this one, use `mesonctl cluster apply`".to_owned(),
            });
        }
        if self.node.retired(&topology, &members).contains(&node) {
            return Err(EngineError::NodeTaken { node: node.get() });
        }
        if !topology.confined.groups.is_empty() {
            let problem = match member.region.is_empty() {
                true => Some(
                    "the cluster has confined data, and the region of the node is unknown"
                        .to_owned(),
                ),
                false => topology
                    .confined
                    .problem(&topology.layout, &[(node, member.clone())].into()),
            };
            if let Some(reason) = problem {
                let remedy =
                    "name an allowed region with `--region`, or use `mesonctl cluster apply`"
                        .to_owned();
                return Err(EngineError::BadInput {
                    action: AddVoter::ACTION,
                    reason,
                    remedy,
                });
            }
        }
        member.folder = topology.folder_of(node);
        let has_region = !member.region.is_empty();
        if !has_region {
            member.region.clone_from(&self.node.options().region);
        }
        let mut added = member.clone();
        let everywhere = self.node.shard_of(&ShardKey::cluster());
        for shard in self.cluster_shard_first() {
            // Regional shards of other regions get no replica on this node. The planner selects those of a group with `replicas`.
            let is_left_out = topology.group(shard.id()).is_some_and(|group| {
                !is_eligible(group, node, &member)
                    || (group.replicas.is_some() && shard.id() != everywhere)
            });
            if is_left_out {
                continue;
            }
            // `AddVoter` may take long. This call fails early if the shard has no leader.
            self.node.call_shard(shard, KnowsNode { node }).await?;
            let call = AddVoter {
                node,
                member: member.clone(),
            };
            self.node
                .call_shard_within(shard, call, CATCH_UP_TIMEOUT)
                .await?;
            if shard.id() == everywhere && !has_region {
                added = member.clone();
                member.region = self.region_of_node(node).await.unwrap_or(member.region);
            }
        }
        let configured = self.node.options().configured_groups.iter().flatten();
        let is_witness = Vec::from_iter(configured.map(|it| it.witnesses.contains(&node.get())));
        let becomes_witness = (topology.layout.groups().iter().zip(&is_witness))
            .any(|(group, is)| *is && !group.witnesses.contains(&node.get()));
        if added == member && !becomes_witness && !topology.limits_replicas() {
            return Ok(());
        }
        self.reshape_and_wait(|members, groups| {
            members.insert(node, member);
            for (group, _) in groups.iter_mut().zip(is_witness).filter(|(_, is)| *is) {
                group.witnesses.insert(node.get());
            }
        })
        .await
    }

    /// Returns the region in the configuration of a new member. `None`: it does not answer.
    async fn region_of_node(&self, node: NodeId) -> Option<String> {
        // This coordinator connects to the node when its own replica has the new member.
        let mut members = self.node.consensus().members();
        let known = async { drop(members.wait_for(|it| it.contains_key(&node)).await) };
        tokio::time::timeout(TRANSFER_TIMEOUT, known).await.ok()?;
        let state = monitor::states_of(&self.node, vec![node])
            .await
            .remove(&node)?;
        Some(state.region).filter(|it| !it.is_empty() && it != "local")
    }

    /// Returns all shards. A node joins the shard of the cluster first, and leaves it last, because it checks tokens there.
    fn cluster_shard_first(&self) -> Vec<&Shard> {
        let first = self.node.shard_of(&ShardKey::cluster());
        let mut shards = Vec::from_iter(self.node.shards());
        shards.sort_by_key(|it| it.id() != first);
        shards
    }

    /// Removes a node from all shards. No other data folder can use its number.
    ///
    /// # Errors
    /// The node does not exist or is the last voter of a shard, too few voters would be reachable
    /// without it, or a shard has no leader.
    #[boxed]
    pub async fn remove(&self, node: NodeId) -> Result<(), EngineError> {
        self.check_member(node, RemoveMember::ACTION)?;
        let topology = self.newest_topology().await;
        if let Some(change) = topology
            .change
            .as_ref()
            .filter(|it| !it.leaving.contains(&node))
        {
            return Err(in_progress(RemoveMember::ACTION, change));
        }
        if topology.change.is_some() || topology.limits_replicas() || topology.is_repairing(node) {
            return self
                .reshape_and_wait(|members, _| drop(members.remove(&node)))
                .await;
        }
        self.check_removal(node).await?;
        let members = self.node.consensus().members().borrow().clone();
        let left: std::collections::BTreeSet<_> = members
            .iter()
            .filter(|(id, _)| **id != node)
            .map(|(_, it)| it.region.as_str())
            .collect();
        // The removal of a lost region must not wait for its store.
        if self.node.is_up(node) {
            self.check_retirement(&left, false).await?;
        }
        // A reachable node first gives up leadership. An unreachable one loses it soon.
        let state = self.state_of(node);
        if state != "down" {
            self.drain(node, true).await?;
            self.wait_until_follower(node).await;
        }
        let removed = self.remove_from_shards(node).await;
        // A repair that has begun meanwhile would add the node again.
        if removed.is_ok()
            && self.newest_topology().await.folder_of(node) != topology.folder_of(node)
        {
            return self
                .reshape_and_wait(|members, _| drop(members.remove(&node)))
                .await;
        }
        // After a change, other nodes may have removed replicas that still name this node.
        // And a region stays lost without its last member, so that global runs do not wait for its store.
        let region = members.get(&node).map(|it| it.region.as_str());
        let ends_region = state == "down" && region.is_some_and(|it| !left.contains(it));
        if removed.is_ok() && (topology.has_changed() || ends_region) {
            return self.node.call(&ShardKey::cluster(), Forget { node }).await;
        }
        // The node stays a member, so it must be able to lead shards again. If an operator had drained it before,
        // it stays drained.
        if removed.is_err()
            && state == "up"
            && let Err(error) = self.drain(node, false).await
        {
            tracing::warn!(%node, %error, "cannot end the drain of a node that was not removed");
        }
        removed
    }

    async fn remove_from_shards(&self, node: NodeId) -> Result<(), EngineError> {
        for shard in self.cluster_shard_first().into_iter().rev() {
            let limit = self.node.timing().call * 3;
            let call = RemoveMember { node };
            self.node.call_shard_within(shard, call, limit).await?;
        }
        Ok(())
    }

    /// Fails if a shard would lose its last voter or its majority. A lost majority could not be
    /// restored, because without it a shard cannot commit a change of its members.
    async fn check_removal(&self, node: NodeId) -> Result<(), EngineError> {
        let (shards, leaders) = (self.node.shards(), self.node.leaders());
        if let Some(shard) = shards
            .iter()
            .find(|shard| leaders.lead(shard).voters == [node])
        {
            return Err(EngineError::BadInput {
                action: RemoveMember::ACTION,
                reason: format!("node {node} is the last voter of shard {}", shard.id()),
                remedy: "add another node first".to_owned(),
            });
        }
        let missing = self.node.missing().await;
        let danger = self.node.danger(node, Leaving::Removal, &missing);
        if danger.missing.is_empty() {
            // A removal that stopped at a shard without a leader would be half done.
            let asked = self
                .call_all_shards(&KnowsNode { node }, Coverage::Whole)
                .await;
            return asked.map(drop).map_err(|_| EngineError::Unavailable { action: RemoveMember::ACTION, reason: "some shards have no leader; if their majority is lost for good, run `mesond recover` first".to_owned() });
        }
        Err(EngineError::BadInput {
            action: RemoveMember::ACTION,
            reason: danger.message,
            remedy: "start these nodes first, or remove them instead if they are lost; if the majority is lost, use `mesond recover`".to_owned(),
        })
    }

    /// Waits until a node leads no shard, as far as this node knows. After the time limit the
    /// removal continues, and the shards elect new leaders.
    async fn wait_until_follower(&self, node: NodeId) {
        let done = async {
            for shard in self.node.shards() {
                self.node.leaders().wait_for(shard, |it| it != node).await;
            }
        };
        if tokio::time::timeout(TRANSFER_TIMEOUT, done).await.is_err() {
            tracing::warn!(%node, "removing a node that still leads some shards");
        }
    }

    /// Registers this node's number for its data directory.
    ///
    /// # Errors
    /// [`EngineError::NodeTaken`] if the number belongs to another data directory. Any other error
    /// means that this could not be checked now.
    #[boxed]
    pub async fn register(&self) -> Result<(), EngineError> {
        let consensus = self.node.consensus();
        // The topology has the later folders.
        if !consensus.folder().is_first() {
            return Ok(());
        }
        self.register_as(consensus.node_id(), consensus.incarnation().to_owned())
            .await
    }

    pub(crate) async fn register_as(
        &self,
        node: NodeId,
        incarnation: String,
    ) -> Result<(), EngineError> {
        let call = RegisterNode { node, incarnation };
        match self.node.call(&ShardKey::cluster(), call).await {
            Err(error) if error.code() == "node_taken" => {
                Err(EngineError::NodeTaken { node: node.get() })
            }
            result => result,
        }
    }
}

shard_call! {
    /// Registers a node number for the data directory with this id.
    pub(super) struct RegisterNode {
        node: NodeId,
        incarnation: String,
    };
}

impl ShardCall for RegisterNode {
    const ACTION: &'static str = "register the node";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let Self { node, incarnation } = self;
        let command = Command::RegisterNode { node, incarnation };
        match leader.propose(&command).await? {
            Response::Done => Ok(()),
            Response::NodeTaken => Err(EngineError::NodeTaken { node: node.get() }),
            other => Err(other.unexpected(Self::ACTION)),
        }
    }
}

shard_call! {
    /// Asks whether a node number was ever registered.
    pub(super) struct KnowsNode {
        node: NodeId,
    } -> bool;
}

impl ShardCall for KnowsNode {
    const ACTION: &'static str = AddVoter::ACTION;

    async fn serve(self, leader: Leader) -> Result<bool, EngineError> {
        leader.read().await?.knows_node(self.node)
    }
}

shard_call! {
    pub(super) struct RemoveMember {
        node: NodeId,
    };
}

impl ShardCall for RemoveMember {
    const ACTION: &'static str = "remove the node";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        membership_result(leader.shard.remove(self.node).await, Self::ACTION)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use meson_consensus::{ClusterId, ConsensusNode, Options};
    use meson_core::units::Timestamp;
    use meson_protocol::token::ClusterSecret;

    use super::*;
    use crate::{EngineOptions, ShardMachine};

    #[actix::test]
    async fn join_can_be_repeated_after_the_node_has_registered() {
        let dir = tempfile::TempDir::new().unwrap();
        let options = Options::single(ClusterId::new("test"), NodeId::new(1), 1);
        let consensus = ConsensusNode::open(dir.path(), options, Arc::new(ShardMachine))
            .await
            .unwrap();
        let secret = ClusterSecret::new(*b"a secret of test").unwrap();
        let options = EngineOptions::new(|| Timestamp(1), 7, secret);
        let engine = Engine::start(consensus.clone(), options);
        let node = NodeId::new(4);
        engine.register_as(node, "data".to_owned()).await.unwrap();

        // The node is asked, but it does not run.
        let error = engine.join(node, Member::at("nowhere")).await.unwrap_err();
        let text = error.to_string();
        assert!(text.contains("does not answer at \"nowhere\""), "{text}");
        engine.shutdown().await;
        consensus.shutdown().await;
    }
}
