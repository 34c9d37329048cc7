//! Decides whether a replica is *current*: it has each change whose command has returned.
//!
//! Coordinators fetch each other's reports once a second. A leader's report has its commit index, and is a read lease
//! until it expires. After a change, the leader sends the new index to each node with a lease. If a node does not
//! confirm it, the leader waits until that lease has ended. So a replica is current if its node has a lease, and it has
//! applied both indexes. Idle shards need no further messages.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use meson_consensus::{NodeId, ShardId};
use tokio::time::Instant;

/// A report can take a second to arrive, and the peer table keeps it for three.
pub(super) const LEASE: Duration = Duration::from_secs(4);

pub(crate) struct Leases {
    /// Until then, each node may have a lease from before the start of this one.
    forgotten_until: Instant,
    state: Mutex<State>,
}

impl Default for Leases {
    fn default() -> Self {
        Self {
            forgotten_until: Instant::now() + LEASE,
            state: Mutex::default(),
        }
    }
}

#[derive(Default)]
struct State {
    /// The end of the lease that each node has from this one.
    granted: BTreeMap<NodeId, Instant>,
    /// The highest index that a leader has sent to this node.
    published: BTreeMap<ShardId, u64>,
}

impl Leases {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a node is about to get a report.
    pub(crate) fn grant(&self, node: NodeId) {
        self.state().granted.insert(node, Instant::now() + LEASE);
    }

    /// Returns the nodes that may have a lease, and the end of each.
    pub(super) fn holders(&self, members: &[NodeId]) -> BTreeMap<NodeId, Instant> {
        let (mut state, now) = (self.state(), Instant::now());
        for node in members {
            state.granted.entry(*node).or_insert(self.forgotten_until);
        }
        state.granted.retain(|_, end| *end > now);
        state.granted.clone()
    }

    /// Records that reads of a shard need this index. Returns the highest such index.
    pub(super) fn require(&self, shard: ShardId, index: u64) -> u64 {
        let mut state = self.state();
        let known = state.published.entry(shard).or_default();
        *known = index.max(*known);
        *known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn restarted_node_waits_for_the_leases_that_it_forgot() {
        let (leases, members) = (Leases::default(), [2, 3].map(NodeId::new));
        assert!(leases.holders(&members).into_keys().eq(members));
        tokio::time::advance(LEASE / 2).await;
        leases.grant(members[1]);
        tokio::time::advance(LEASE / 2).await;
        assert!(leases.holders(&members).into_keys().eq([members[1]]));
    }
}
