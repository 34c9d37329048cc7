//! Reads and replaces the topology on the leader of its shard.

use crate::foundation::error::EngineError;
use crate::foundation::topology::Topology;
use crate::machine::Change;
use crate::routing::Leader;

/// The committed topology.
pub(crate) struct Committed<'l> {
    pub(crate) leader: &'l Leader,
    /// The revision of its entry.
    entry: u64,
    pub(crate) topology: Topology,
}

impl<'l> Committed<'l> {
    /// Reads the topology. Stores the copy of this node first, if that comes from the founding or from a restore.
    pub(crate) async fn read(leader: &'l Leader) -> Result<Self, EngineError> {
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
    pub(crate) async fn replace(self, mut next: Topology) -> Result<Self, EngineError> {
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
