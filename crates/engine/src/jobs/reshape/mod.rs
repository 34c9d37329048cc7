//! Changes the shape of the cluster. [`shape`](crate::cluster::shape) plans the moves.
//!
//! ```text
//!   operator ──► requests ──► Change in the topology ──► driver ──► one move after the other ──► leaders of shards
//!                                       ▲                  │
//!                                       └──── progress ────┘
//! ```
//!
//! Requests and driver run on the leader of the shard with the topology. The driver keeps nothing that the next leader cannot
//! derive from the change and the present replicas.
//!
//! * [`requests`]: begins, shows and cancels a change.
//! * [`driver`]: carries it out. [`members`]: the calls to the leaders of shards.
//! * [`repairs`]: gives a node that has lost its data new replicas. The driver does this before a change.
//! * [`retirement`]: waits for closed pools, and copies closed stores.
//! * [`erasure`]: deletes the data of the replicas that this node has lost.

mod driver;
mod erasure;
pub(crate) mod members;
mod repairs;
pub(crate) mod requests;
mod retirement;

use crate::catalog::topology::Committed;
use crate::foundation::layout::ShardKey;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::routing::Node;

/// Starts the jobs. They run until the engine shuts down.
pub(crate) fn start(jobs: &Jobs, node: &Node) {
    jobs.start("erase replicas", AtLimit::Rest, node.clone(), erasure::run);
    if let Some(shard) = node.shard_at(&ShardKey::cluster()) {
        let input = (node.clone(), shard.clone());
        jobs.start(
            "grant repairs",
            AtLimit::Rest,
            input,
            |(node, shard)| async move {
                node.while_leading(&shard, repairs::grant_all).await;
            },
        );
        let (name, input) = ("change the shape of the cluster", (node.clone(), shard));
        jobs.start(name, AtLimit::Rest, input, |(node, shard)| async move {
            node.while_leading(&shard, driver::lead).await;
        });
    }
}
