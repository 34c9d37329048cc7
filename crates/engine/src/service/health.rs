//! The health of this node, for load balancers and users.

use std::collections::BTreeMap;

use meson_consensus::{NodeId, Shard, ShardId};
use meson_protocol::api::{JobState, JobView};
use serde::Serialize;

use super::Engine;
use crate::cluster::stall::STALLED;
use crate::foundation::coordinators::PeerLink;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Health {
    /// Whether this node works and reaches the leaders of the first group of shards.
    pub ready: bool,
    /// Includes problems with other shards. They do not make the node unready, because all nodes have them.
    pub problems: Vec<String>,
    pub jobs: Vec<JobView>,
}

impl Engine {
    /// Returns whether the disk of this node is stalled, while the other nodes can work without it.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        let members: Vec<_> = self
            .node
            .consensus()
            .members()
            .borrow()
            .keys()
            .copied()
            .collect();
        self.node.is_stalled_among(&members)
    }

    #[must_use]
    pub fn health(&self) -> Health {
        self.health_for(self.node.shared_shards())
    }

    /// Returns whether this node works, and reaches the leaders of the regional groups of its region.
    #[must_use]
    pub fn serves_its_region(&self) -> bool {
        let own = self.node.regional_shards();
        !own.is_empty() && self.health_for(&own).ready
    }

    fn health_for(&self, needed: &[Shard]) -> Health {
        let consensus = self.node.consensus();
        let status = consensus.status();
        let (leaders, mut links) = (self.node.leaders(), self.node.leaders().links());
        let is_lost = |node: &NodeId| {
            links
                .iter()
                .any(|it| it.node == *node && it.problem.is_some())
        };
        let shards = self.node.shards();
        let shards = shards.iter().zip(leaders.working(shards));
        let shards = shards.map(|(shard, working)| ShardLeader {
            id: shard.id(),
            leader: working.or_else(|| leaders.of(shard).filter(is_lost)),
            is_needed: needed.iter().any(|it| it.id() == shard.id()),
        });
        let shards = Vec::from_iter(shards);
        // A configuration can name nodes that have left, or have not joined yet.
        let members = consensus.members().borrow().clone();
        links.retain(|link| {
            members.contains_key(&link.node)
                || shards
                    .iter()
                    .any(|it| it.leader.is_none_or(|it| it == link.node))
        });
        let mut health = check_leaders(shards.into_iter(), &links);
        if self.node.peer_table().is_stalled() {
            // If all disks are slow, a load balancer must keep all nodes.
            health.ready &= !self.is_stalled();
            health.problems.push(STALLED.to_owned());
        }
        // Its lists would lack the runs of the new shards.
        health.ready &=
            usize::from(self.node.topology().layout.shards()) <= consensus.shards().len();
        health.problems.extend(self.node.shape_problems());
        // One shard for each node is enough.
        let forks = BTreeMap::from_iter(status.forks.iter().rev().map(|it| (it.node, it)));
        health
            .problems
            .extend(forks.values().map(ToString::to_string));
        health.problems.extend(self.repair_problems());
        let failed = status.failure.map(|failure| failure.to_string());
        let crashed = self.failures().borrow().as_deref().map(str::to_owned);
        for problem in failed.into_iter().chain(crashed) {
            health.ready = false;
            health.problems.push(problem);
        }
        if let Some(excess) = self.node.load().excess() {
            let problem = format!("this node refuses new runs: it has {excess}");
            health.problems.push(problem);
        }
        for warnings in &self.node.options().warnings {
            health.problems.extend(warnings.borrow().iter().cloned());
        }
        health.problems.extend(self.node.disk_problem());
        health.problems.extend(self.node.peer_disk_problem());
        health.problems.extend(self.verifier.problems());
        health
            .problems
            .extend(self.node.missing_copies().problems());
        health.jobs = self.jobs.views();
        for JobView { name, state, .. } in &health.jobs {
            if matches!(state, JobState::Restarting | JobState::Failed) {
                let problem = format!("cannot {name}: the job has crashed; the log has the cause");
                health.problems.push(problem);
            }
        }
        health
    }
}

/// A shard and its leader, as far as this node knows it.
struct ShardLeader {
    id: ShardId,
    leader: Option<NodeId>,
    /// Whether the node is unready without it.
    is_needed: bool,
}

/// Checks that this node has a connection to the leader of each shard. A follower that is
/// disconnected, or was removed, still knows its old leader.
fn check_leaders(shards: impl Iterator<Item = ShardLeader>, links: &[PeerLink]) -> Health {
    let lost: BTreeMap<NodeId, &str> = links
        .iter()
        .filter_map(|link| Some((link.node, link.problem.as_deref()?)))
        .collect();
    let mut health = Health {
        ready: true,
        problems: Vec::new(),
        jobs: Vec::new(),
    };
    let mut led_by_lost: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    for shard in shards {
        match shard.leader {
            None => {
                let problem = format!("shard {} has no leader", shard.id);
                health.problems.push(problem);
            }
            Some(leader) if lost.contains_key(&leader) => {
                let shards = led_by_lost.entry(leader).or_default();
                shards.push(shard.id.to_string());
            }
            Some(_) => continue,
        }
        health.ready &= !shard.is_needed;
    }
    for (node, problem) in lost {
        let leads = match led_by_lost.get(&node) {
            Some(shards) => format!(", the last known leader of shards {}", shards.join(", ")),
            None => String::new(),
        };
        let problem = format!("no connection to node {node}{leads}: {problem}");
        health.problems.push(problem);
    }
    health
}

#[cfg(test)]
mod tests {
    use super::*;

    fn links(lost: &[u64]) -> Vec<PeerLink> {
        let link = |node| PeerLink {
            node: NodeId::new(node),
            round_trip: None,
            problem: lost.contains(&node).then(|| "refused".to_owned()),
        };
        [2, 3].map(link).to_vec()
    }

    fn health(shards: &[(Option<u64>, bool)], lost: &[u64]) -> Health {
        let shards = (0..)
            .zip(shards)
            .map(|(id, (leader, is_needed))| ShardLeader {
                id: ShardId::new(id),
                leader: leader.map(NodeId::new),
                is_needed: *is_needed,
            });
        check_leaders(shards, &links(lost))
    }

    #[test]
    fn node_is_ready_if_it_reaches_the_shared_shards() {
        for (shards, lost, ready, problems) in [
            (vec![(Some(1), true), (Some(2), true)], vec![], true, 0),
            (vec![(Some(2), true)], vec![3], true, 1),
            (vec![(Some(2), true)], vec![2], false, 1),
            (vec![(None, true), (Some(2), true)], vec![], false, 1),
            (vec![(None, true), (Some(2), true)], vec![3], false, 2),
            // Shards of other groups.
            (vec![(Some(1), true), (Some(2), false)], vec![2], true, 1),
            (vec![(Some(1), true), (None, false)], vec![], true, 1),
        ] {
            let health = health(&shards, &lost);
            assert_eq!(
                (health.ready, health.problems.len()),
                (ready, problems),
                "{shards:?} without {lost:?}: {health:?}"
            );
        }
    }

    #[test]
    fn unreachable_node_is_listed_once_with_its_shards() {
        let health = health(&[(Some(2), true), (Some(2), true), (Some(1), true)], &[2]);
        let expected = "no connection to node 2, the last known leader of shards 0, 1: refused";
        assert_eq!(health.problems, [expected]);
    }
}
