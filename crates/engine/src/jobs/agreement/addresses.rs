//! Commits the new address of a node. That needs its own configuration to have the address, and this node to reach it there.

use futures::future::join_all;
use meson_consensus::{Member, NodeId};

use super::LOOK_EVERY;
use crate::foundation::error::EngineError;
use crate::foundation::options::Addresses;
use crate::jobs::reshape::members::membership_result;
use crate::routing::{Leader, Node, ShardCall, shard_call};

pub(super) async fn run(node: Node) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        for (moved, to) in node.moved_peers() {
            if node.peers().reached_at(moved).as_ref() != Some(&to.addr) {
                continue;
            }
            let calls = node.shards().iter().map(|shard| {
                let call = MoveMember {
                    node: moved,
                    to: to.clone(),
                };
                node.call_unless_lost(shard, call, node.timing().call)
            });
            if let Some(error) = join_all(calls).await.into_iter().find_map(Result::err) {
                tracing::debug!(node = %moved, %error, "cannot commit the new address yet");
            }
        }
    }
}

shard_call! {
    struct MoveMember {
        node: NodeId,
        to: Addresses,
    };
}

impl ShardCall for MoveMember {
    const ACTION: &'static str = "change the address of a node";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let Addresses { addr, http } = self.to;
        let Some(known) = leader
            .shard
            .members()
            .remove(&self.node)
            .filter(|it| it.addr != addr)
        else {
            return Ok(());
        };
        tracing::info!(node = %self.node, shard = %leader.shard.id(), addr, "a node has a new address");
        let member = Member {
            addr,
            http,
            ..known
        };
        membership_result(leader.shard.describe(self.node, member).await, Self::ACTION)
    }
}
