//! Collects the present facts for [`Missing::danger`].

use meson_consensus::NodeId;
use meson_protocol::api::Danger;
use meson_protocol::survival::{Leaving, Missing, lacks_majority};

use super::shape::is_eligible;
use super::stall::DiskState;
use super::{Cluster, monitor, topology};
use crate::foundation::layout::ShardKey;

impl Cluster {
    /// Asks these nodes which of their replicas count. Their last reports are too old, because a node may have just stopped.
    pub(crate) async fn missing_among(&self, nodes: Vec<NodeId>) -> Missing {
        let own = self.consensus().node_id();
        let others = nodes.iter().copied().filter(|it| *it != own);
        let mut states = monitor::states_of(self, others.collect()).await;
        // A node that has begun its repair answers before the others have fetched that news.
        let revisions = states.iter().map(|(node, it)| (it.topology, *node));
        if let Err(error) = topology::fetch_later(self, revisions.collect()).await {
            tracing::warn!(%error, "cannot update the topology");
        }
        let topology = self.topology();
        states.retain(|_, it| it.topology <= topology.revision);
        states.extend(self.reported_state(own).map(|it| (own, it)));

        let mut missing = Missing::default();
        // If all disks are slow, each node is as good as the others.
        let has_quick_disk = states.values().any(|it| it.disk != DiskState::Stalled);
        for node in nodes {
            match states.get(&node).map(|it| it.disk) {
                None => missing.unreachable.extend([node.get()]),
                Some(DiskState::Stalled) if has_quick_disk => missing.stalled.extend([node.get()]),
                Some(_) => {}
            }
        }
        let drained = states.iter().filter(|(_, it)| it.draining);
        missing.drained = drained.map(|(node, _)| node.get()).collect();
        for shard in self.shards() {
            let nodes = topology.awaiting_repair(shard.id()).map(NodeId::get);
            missing.repairing.insert(shard.id().get(), nodes.collect());
        }
        missing
    }

    /// Does the same for all nodes.
    pub(crate) async fn missing(&self) -> Missing {
        let mut nodes = super::other_nodes(self);
        nodes.push(self.consensus().node_id());
        self.missing_among(nodes).await
    }

    /// Returns the shards that need a node now.
    pub(crate) fn danger(&self, node: NodeId, leaving: Leaving, missing: &Missing) -> Danger {
        let topology = self.topology();
        let member = self.consensus().members().borrow().get(&node).cloned();
        let shards = self.shards().iter().filter_map(|shard| {
            let voters = self.leaders().lead(shard).voters;
            let place = topology.group(shard.id()).zip(member.as_ref());
            let may_vote = place.is_none_or(|(group, it)| is_eligible(group, node, it));
            let voters = Vec::from_iter(voters.into_iter().map(NodeId::get));
            (may_vote || !voters.is_empty()).then_some((shard.id().get(), voters))
        });
        let mut danger = missing.danger(node.get(), leaving, shards);
        // A change may add replicas.
        danger.is_lasting &= topology.change.is_none();
        danger
    }

    /// Returns whether this node reaches neither the leader nor a majority of the cluster's shard.
    pub(crate) fn is_cut_off(&self) -> bool {
        let Some(shard) = self.shard_at(&ShardKey::cluster()) else {
            return false;
        };
        let voters = self.leaders().lead(&shard).voters;
        let voters = Vec::from_iter(voters.into_iter().map(NodeId::get));
        let is_down = |it: &u64| self.reported_state(NodeId::new(*it)).is_none();
        // Without a replica, the voters are unknown during each election.
        let lacks = match voters.is_empty() {
            true => self.leaders().is_lost(&shard),
            false => lacks_majority(&voters, is_down),
        };
        lacks && self.leaders().working(&[shard]) == [None]
    }
}
