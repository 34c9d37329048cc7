//! For the subject `consensus`: one node leaves a shard again and again, mostly erases its replica, and returns.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use meson_consensus::{Consistency, Member, NodeId, Shard, ShardId};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{sleep, timeout};

use super::node::Link;

/// The time for a change of members, or for a question to the leader.
const WITHIN: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Turnover {
    /// The node that leaves and returns.
    pub(super) guest: NodeId,
    /// Whether it returns for good.
    pub(super) is_over: Arc<AtomicBool>,
}

impl Turnover {
    /// Removes and adds the guest while this node leads the shard. Failed changes are not repeated at once.
    pub(super) async fn host(&self, shard: &Shard, member: Member, seed: u64) {
        let mut random = StdRng::seed_from_u64(seed);
        loop {
            sleep(Duration::from_millis(random.random_range(300..1_500))).await;
            if !shard.leadership().borrow().local {
                continue;
            }
            if !shard.status().voters.contains(&self.guest) {
                let _ = timeout(
                    WITHIN,
                    Box::pin(shard.add_voter(self.guest, member.clone())),
                )
                .await;
            } else if !self.is_over.load(SeqCst) && random.random_ratio(1, 3) {
                let _ = timeout(WITHIN, Box::pin(shard.remove(self.guest))).await;
            }
        }
    }

    /// Runs on the guest: gives up leadership, and erases the replica after a removal. Calls `forget` before that.
    pub(super) async fn visit(&self, shard: &Shard, link: &Arc<Link>, forget: impl Fn()) {
        let (guest, id) = (self.guest, shard.id());
        loop {
            sleep(Duration::from_millis(700)).await;
            if !self.is_over.load(SeqCst) {
                Box::pin(shard.step_down()).await;
            }
            if shard.replica_log().last.is_some()
                && let Some(leader) = leader_without(link, id, guest)
            {
                forget();
                shard
                    .erase_if(is_removed(Arc::clone(link), leader, id, guest))
                    .await;
            }
        }
    }
}

/// Returns a node that seems to lead the shard without the guest.
fn leader_without(link: &Link, shard: ShardId, guest: NodeId) -> Option<NodeId> {
    let nodes = link.directory.lock();
    nodes.running.iter().find_map(|(node, services)| {
        let shard = services.consensus.shard(shard)?;
        let leads = shard.leadership().borrow().local;
        (leads && !shard.members().contains_key(&guest)).then_some(NodeId::new(*node))
    })
}

async fn is_removed(link: Arc<Link>, leader: NodeId, shard: ShardId, guest: NodeId) -> bool {
    let question = link.ask(leader, 1, move |node| async move {
        let shard = &node.consensus.shards()[usize::from(shard.get())];
        let leads = shard.read(Consistency::Linearizable).await.is_ok();
        let is_removed = leads && !shard.members().contains_key(&guest);
        Bytes::from(vec![u8::from(is_removed)])
    });
    let answer = timeout(WITHIN, question).await;
    matches!(answer, Ok(Ok(bytes)) if bytes.starts_with(&[1]))
}
