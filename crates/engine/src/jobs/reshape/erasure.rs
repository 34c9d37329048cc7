//! Erases the replicas that this node has lost. Each node does this itself, so it also works for one that was down.

use std::time::Duration;

use meson_consensus::Shard;

use super::members::ReadReplicas;
use crate::foundation::layout::ShardKey;
use crate::routing::Node;

const LOOK_EVERY: Duration = Duration::from_secs(2);
const ASK_WITHIN: Duration = Duration::from_secs(3);

/// Runs until the engine shuts down.
pub(super) async fn run(node: Node) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        // Only a change takes a replica from a member, and changes need cluster version 4.
        if !node.topology().has_changed() {
            continue;
        }
        for shard in node.shards() {
            // The second question stops the replica, which would disturb a learner.
            if may_be_lost(&node, shard)
                && is_removed(node.clone(), shard.clone()).await
                && shard
                    .erase_if(is_removed(node.clone(), shard.clone()))
                    .await
            {
                tracing::info!(shard = %shard.id(), "erased a removed replica");
            }
        }
    }
}

/// The shard of the cluster stays, because a node without any log counts as one that has lost its data.
fn may_be_lost(node: &Node, shard: &Shard) -> bool {
    shard.id() != node.shard_of(&ShardKey::cluster())
        && shard.replica_log().last.is_some()
        && !node.leaders().has_replica(shard)
}

async fn is_removed(node: Node, shard: Shard) -> bool {
    let replicas = node
        .call_unless_lost(&shard, ReadReplicas {}, ASK_WITHIN)
        .await;
    replicas.is_ok_and(|it| !it.members.contains_key(&node.consensus().node_id()))
}
