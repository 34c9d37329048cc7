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
//! * [`erasure`]: deletes the data of the replicas that this node has lost.
//!
//! May import [`runs`](crate::runs) and the layers below it.

mod driver;
mod erasure;
pub(crate) mod members;
pub(crate) mod requests;

use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::topology::Topology;
use crate::machine::Change;
use crate::runs::{Leader, Node};

/// Starts the driver and the erasure. They run until the engine shuts down.
pub(crate) fn start(node: &Node) {
    node.supervise("erase removed replicas", erasure::run);
    if let Some(shard) = node.shard_at(&ShardKey::cluster()) {
        node.supervise("change the shape of the cluster", move |node| {
            let shard = shard.clone();
            async move { node.while_leading(&shard, driver::lead).await }
        });
    }
}

/// The committed topology.
struct Committed<'l> {
    leader: &'l Leader,
    /// The revision of its entry.
    entry: u64,
    topology: Topology,
}

impl<'l> Committed<'l> {
    /// Reads the topology. Stores the copy of this node first, if that comes from the founding or from a restore.
    async fn read(leader: &'l Leader) -> Result<Self, EngineError> {
        loop {
            // Before the entry, so that a change at the same time cannot make the copy look newer.
            let own = leader.node.topology();
            let stored = Topology::stored(&leader.read().await?)?;
            let entry = stored.as_ref().map_or(0, |(entry, _)| *entry);
            if let Some((_, topology)) = stored.filter(|(_, it)| it.revision >= own.revision) {
                leader.node.adopt(topology.clone()).await?;
                return Ok(Self {
                    leader,
                    entry,
                    topology,
                });
            }
            let topology = Topology {
                revision: own.revision.max(1),
                ..Topology::clone(&own)
            };
            leader
                .write(vec![Change::put(Topology::NAME, entry, &topology)?])
                .await?;
        }
    }

    /// Commits the next revision, unless another one came first.
    async fn replace(self, mut next: Topology) -> Result<Self, EngineError> {
        next.revision = self.topology.revision + 1;
        let change = Change::put(Topology::NAME, self.entry, &next)?;
        if self.leader.write(vec![change]).await? {
            let now = Self::read(self.leader).await?;
            if now.topology == next {
                return Ok(now);
            }
        }
        Err(EngineError::Unavailable {
            action: "change the shape of the cluster",
            reason: "another request has changed it at the same time".to_owned(),
        })
    }
}
