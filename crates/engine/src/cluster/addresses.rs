//! Notices nodes whose configuration has another address than the cluster.

use meson_consensus::NodeId;

use super::{Cluster, other_nodes};
use crate::foundation::options::Addresses;

impl Cluster {
    /// Returns the addresses in the configuration of this node, if one of its shards has another `addr` for it.
    pub(super) fn own_move(&self) -> Option<Addresses> {
        let (own, node) = (
            self.options().addresses.as_ref()?,
            self.consensus().node_id(),
        );
        let mut shards = self.shards().iter();
        let has_moved = shards.any(|shard| {
            let known = shard.members().remove(&node).unwrap_or_default().addr;
            !known.is_empty() && known != own.addr && self.leaders().has_replica(shard)
        });
        has_moved.then(|| own.clone())
    }

    /// Returns the other nodes that have moved, with their new addresses.
    pub(crate) fn moved_peers(&self) -> Vec<(NodeId, Addresses)> {
        let moved = |node| Some((node, *self.peer_table().get(node)?.state.moved_to?));
        other_nodes(self).into_iter().filter_map(moved).collect()
    }

    pub(super) fn address_problems(&self) -> Vec<String> {
        let own = self.own_move().map(|it| (self.consensus().node_id(), it));
        let members = self.consensus().members().borrow().clone();
        let problem = |(node, moved): (NodeId, Addresses)| {
            let known = &members.get(&node).filter(|it| it.addr != moved.addr)?.addr;
            Some(format!(
                "node {node} has the `addr` {} in its configuration, but the cluster knows it at {known}; correct that file, or run `mesonctl cluster apply` with it",
                moved.addr
            ))
        };
        let all = own.into_iter().chain(self.moved_peers());
        all.filter_map(problem).collect()
    }
}
