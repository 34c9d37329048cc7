//! Both sides of the [leases](super::leases): waits for replicas after a change, and finds out whether the local one is current.

use std::time::Duration;

use futures::future::join_all;
use meson_consensus::{NodeId, Shard, ShardId};
use tokio::time::{Instant, sleep, sleep_until};

use super::declare::shard_call;
use super::leader::Leader;
use super::leases::LEASE;
use super::node::Node;
use super::send::ShardCall;
use crate::cluster::{other_nodes, wire};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::Reader;

/// A change waits this long for a connected replica. After that, its node asks the leader until it has caught up.
const APPLY_WITHIN: Duration = Duration::from_secs(1);
/// A read waits this long, because a report can overtake the commit that it names.
const CATCH_UP_WITHIN: Duration = Duration::from_millis(200);
const CHECK_EVERY: Duration = Duration::from_millis(5);

impl Node {
    /// Calls a leader, and publishes the change.
    pub(crate) async fn call_and_publish<C: ShardCall>(
        &self,
        key: &ShardKey,
        call: C,
    ) -> Result<C::Reply, EngineError> {
        let reply = self.call(key, call).await?;
        self.publish(key).await;
        Ok(reply)
    }

    /// Waits until the commits of a shard count on each connected node. Takes at most [`LEASE`].
    pub(crate) async fn publish(&self, key: &ShardKey) {
        let (Some(shard), true) = (self.shard_at(key), self.reads_replicas()) else {
            return;
        };
        let end = Instant::now() + LEASE;
        if self
            .call_shard_within(&shard, Publish {}, LEASE)
            .await
            .is_err()
        {
            sleep_until(end).await;
        }
    }

    /// Serves a [`PeerCall::Published`](wire::PeerCall::Published).
    pub(crate) async fn follow_published(&self, shard: ShardId, index: u64) {
        self.leases().require(shard, index);
        if let Some(shard) = self.consensus().shard(shard)
            && self.has_whole_replica(&shard)
            && !self.peer_table().is_stalled()
        {
            applied(&shard, index, APPLY_WITHIN).await;
        }
    }

    /// Reads the local replica. `None`: it may lack a published change.
    pub(super) async fn current_replica(&self, shard: &Shard) -> Option<Reader> {
        let local = *shard.leadership().borrow();
        let reported = match self.peer_table().leader_of(shard.id()) {
            // The others may have replaced it.
            Some((leader, _)) if self.peer_table().lacks_majority(leader, shard.id()) => {
                return None;
            }
            Some((_, lead)) if lead.term >= local.term.get() => lead.committed?,
            _ if local.local && self.reaches_majority(shard) => 0,
            _ => return None,
        };
        let index = self.leases().require(shard.id(), reported);
        applied(shard, index, CATCH_UP_WITHIN).await
    }

    pub(super) fn reaches_majority(&self, shard: &Shard) -> bool {
        let voters = self.leaders().lead(shard).voters;
        2 * voters.iter().filter(|it| self.is_up(**it)).count() > voters.len()
    }

    /// Returns whether this node is a voter, and does not rebuild the replica.
    pub(super) fn has_whole_replica(&self, shard: &Shard) -> bool {
        let topology = self.topology();
        let repair = topology.unfinished_repair(self.consensus().node_id());
        self.leaders().has_replica(shard)
            && repair.is_none_or(|it| !it.left.contains(&shard.id().get()))
    }
}

/// Reads the local replica once it has applied an index. `None`: not within `limit`.
async fn applied(shard: &Shard, index: u64, limit: Duration) -> Option<Reader> {
    let end = Instant::now() + limit;
    loop {
        let reader = Some(Reader::local(shard).await.ok()?).filter(|it| it.applied() >= index);
        if reader.is_some() || Instant::now() >= end {
            return reader;
        }
        sleep(CHECK_EVERY).await;
    }
}

shard_call! {
    /// Sends the index of the newest commit to each node with a lease.
    struct Publish {};
}

impl ShardCall for Publish {
    const ACTION: &'static str = "publish a change";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let index = leader.read().await?.applied();
        let (node, shard) = (&leader.node, leader.shard.id().get());
        let send = |(holder, end): (NodeId, Instant)| async move {
            let left = end.saturating_duration_since(Instant::now());
            if wire::publish(node.peers(), holder, shard, index, left)
                .await
                .is_err()
            {
                sleep_until(end).await;
            }
        };
        let holders = node.leases().holders(&other_nodes(node));
        join_all(Vec::from_iter(holders.into_iter().map(send))).await;
        Ok(())
    }
}
