//! Answers "which node leads this shard?", with or without a replica on this node.
//!
//! There are two sources: the local replica, and the reports in the [`PeerTable`]. The later term wins, because a replica
//! that is stalled or was removed still names its last leader.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use meson_consensus::{NodeId, Shard, ShardId};
use tokio::time::Instant;

use super::peer_table::{Lead, PeerTable};
use crate::foundation::coordinators::{Coordinators, PeerLink};
use crate::foundation::lock;

/// Reports expire without a notice, so a wait for news ends after this time.
const NEWS_WITHIN: Duration = Duration::from_millis(500);
/// A shard counts as lost after this time without a leader. Elections are shorter.
const LOST_AFTER: Duration = Duration::from_secs(6);

pub(crate) struct Leaders {
    own: NodeId,
    peers: Arc<dyn Coordinators>,
    pub(super) table: PeerTable,
    leaderless_since: Mutex<BTreeMap<ShardId, Instant>>,
}

impl Leaders {
    pub(super) fn new(own: NodeId, peers: Arc<dyn Coordinators>) -> Self {
        Self {
            own,
            peers,
            table: PeerTable::default(),
            leaderless_since: Mutex::default(),
        }
    }

    /// Returns the connections to the other nodes. A node that is out of service counts as unreachable.
    pub(crate) fn links(&self) -> Vec<PeerLink> {
        let (mut links, outages) = (self.peers.links(), self.table.outages());
        for link in links.iter_mut().filter(|it| outages.contains_key(&it.node)) {
            link.problem = Some("it is out of service".to_owned());
        }
        links
    }

    /// Returns the last known leader. It may be down.
    pub(crate) fn of(&self, shard: &Shard) -> Option<NodeId> {
        let local = *shard.leadership().borrow();
        match (local.leader, self.table.leader_of(shard.id())) {
            (Some(leader), Some((_, lead))) if lead.term <= local.term.get() => Some(leader),
            (leader, reported) => reported.map(|(node, _)| node).or(leader),
        }
    }

    /// Returns the term and the voters of a shard. The list is empty if neither a replica nor a leader is reachable.
    pub(crate) fn lead(&self, shard: &Shard) -> Lead {
        let local = Lead::of(shard);
        let reported = self.table.leader_of(shard.id()).map(|(_, lead)| lead);
        let is_stale = |it: &Lead| {
            // The replica of a node that was down has not seen its removal.
            let is_removed = it.term == local.term && !it.voters.contains(&self.own);
            it.term > local.term || is_removed || !local.voters.contains(&self.own)
        };
        reported.filter(is_stale).unwrap_or(local)
    }

    /// Returns whether this node is a voter of a shard. A removed replica has old data until it is erased.
    pub(crate) fn has_replica(&self, shard: &Shard) -> bool {
        self.lead(shard).voters.contains(&self.own)
    }

    /// Returns the leader of each shard, if this node has a connection to it and it has a majority.
    pub(crate) fn working(&self, shards: &[Shard]) -> Vec<Option<NodeId>> {
        let links = self.links();
        let works = |shard, leader: &NodeId| match *leader == self.own {
            true => has_majority(&Lead::of(shard).voters, &links),
            false => !is_lost(*leader, &links) && !self.table.lacks_majority(*leader, shard.id()),
        };
        shards
            .iter()
            .map(|shard| self.of(shard).filter(|it| works(shard, it)))
            .collect()
    }

    /// Waits until the last known leader satisfies `wanted`, and returns it.
    pub(crate) async fn wait_for(&self, shard: &Shard, wanted: impl Fn(NodeId) -> bool) -> NodeId {
        let (mut local, mut reports) = (shard.leadership(), self.table.leader_changes.subscribe());
        loop {
            if let Some(leader) = self.of(shard).filter(|it| wanted(*it)) {
                return leader;
            }
            tokio::select! {
                biased;
                Ok(()) = local.changed() => {}
                _ = tokio::time::timeout(NEWS_WITHIN, reports.changed()) => {}
            }
        }
    }

    /// Notes which shards have no leader now.
    pub(super) fn observe(&self, shards: &[Shard]) {
        let working = self.working(shards);
        let mut since = lock(&self.leaderless_since);
        for (shard, leader) in shards.iter().zip(working) {
            if leader.is_some() {
                since.remove(&shard.id());
            } else {
                since.entry(shard.id()).or_insert_with(Instant::now);
            }
        }
    }

    /// Returns whether a request that can do without this shard should not wait for it.
    pub(crate) fn is_lost(&self, shard: &Shard) -> bool {
        let since = lock(&self.leaderless_since).get(&shard.id()).copied();
        since.is_some_and(|it| it.elapsed() > LOST_AFTER)
            && self.working(std::slice::from_ref(shard)) == [None]
    }
}

fn is_lost(node: NodeId, links: &[PeerLink]) -> bool {
    links
        .iter()
        .any(|link| link.node == node && link.problem.is_some())
}

/// Returns whether this node has connections to a majority of the voters.
pub(super) fn has_majority(voters: &[NodeId], links: &[PeerLink]) -> bool {
    2 * voters.iter().filter(|it| is_lost(**it, links)).count() < voters.len()
}
