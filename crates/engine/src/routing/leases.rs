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

#[derive(Default)]
pub(crate) struct Leases(Mutex<State>);

#[derive(Default)]
struct State {
    /// The end of the lease that each node has from this one.
    granted: BTreeMap<NodeId, Instant>,
    /// The highest index that a leader has sent to this node.
    published: BTreeMap<ShardId, u64>,
}

impl Leases {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a node is about to get a report.
    pub(crate) fn grant(&self, node: NodeId) {
        self.state().granted.insert(node, Instant::now() + LEASE);
    }

    /// Returns the nodes with a lease, and the end of each.
    pub(super) fn holders(&self) -> BTreeMap<NodeId, Instant> {
        let (mut state, now) = (self.state(), Instant::now());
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
