//! The leaders of all shards.

use std::{collections::BTreeMap, time::Duration};

use meson_protocol::api::ClusterView;
use meson_protocol::survival::lacks_majority;

use super::{Directory, Http};

/// A node that needs longer to answer is skipped.
const SOON: Duration = Duration::from_millis(500);

/// The leader of each shard, as the node with the newest term sees it.
#[derive(Clone, Debug, Default)]
pub struct Leaders {
    shards: BTreeMap<u16, Led>,
}

#[derive(Clone, Debug)]
struct Led {
    leader: u64,
    term: u64,
    replicas: Vec<u64>,
}

impl Leaders {
    /// Asks every node.
    pub(crate) async fn ask(http: &Http, directory: &Directory) -> Self {
        let mut leaders = Self::default();
        for url in directory.nodes.values() {
            let answer = http.get_within(&format!("{url}/v1/cluster"), SOON).await;
            if let Some(view) = answer.and_then(|answer| answer.json()) {
                leaders.learn(view);
            }
        }
        leaders
    }

    fn learn(&mut self, view: ClusterView) {
        for shard in view.shards {
            let Some(leader) = shard.leader else { continue };
            let newer = self
                .shards
                .get(&shard.id)
                .is_none_or(|known| known.term < shard.term || known.replicas.is_empty());
            if newer {
                let led = Led {
                    leader,
                    term: shard.term,
                    replicas: shard.replicas,
                };
                self.shards.insert(shard.id, led);
            }
        }
    }

    /// Returns the number of shards that a node leads.
    #[must_use]
    pub fn led_by(&self, node: u64) -> usize {
        self.shards
            .values()
            .filter(|led| led.leader == node)
            .count()
    }

    /// Returns whether a node leads a shard.
    #[must_use]
    pub(crate) fn leads(&self, node: u64, shard: u16) -> bool {
        self.shards
            .get(&shard)
            .is_some_and(|led| led.leader == node)
    }

    /// Returns the node that leads most shards.
    #[must_use]
    pub fn busiest(&self) -> Option<u64> {
        let mut counts: BTreeMap<u64, usize> = BTreeMap::new();
        for led in self.shards.values() {
            *counts.entry(led.leader).or_default() += 1;
        }
        let (node, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        Some(node)
    }

    /// Returns whether a node has a replica of a shard. Nodes have empty replicas of other regions' shards.
    #[must_use]
    pub(crate) fn has_replica(&self, node: u64, shard: u16) -> bool {
        let led = self.shards.get(&shard);
        led.is_none_or(|led| led.replicas.contains(&node))
    }

    /// Returns the shards that have no majority without these nodes.
    pub(crate) fn lost_without(&self, nodes: &[u64]) -> Vec<u16> {
        let is_lost = |led: &Led| lacks_majority(&led.replicas, |it| nodes.contains(it));
        self.shards
            .iter()
            .filter(|(_, led)| is_lost(led))
            .map(|(shard, _)| *shard)
            .collect()
    }

    /// Returns the number of shards with a leader.
    pub(crate) fn count(&self) -> usize {
        self.shards.len()
    }

    /// Returns the number of shards whose leader differs from the earlier one.
    pub(crate) fn moved_since(&self, earlier: &Self) -> usize {
        self.shards
            .iter()
            .filter(|(shard, led)| {
                earlier
                    .shards
                    .get(shard)
                    .is_some_and(|it| it.leader != led.leader)
            })
            .count()
    }

    /// Returns whether these nodes are a majority of no shard.
    #[must_use]
    pub fn is_minority(&self, nodes: &[u64]) -> bool {
        !self.shards.is_empty()
            && self.shards.values().all(|led| {
                let here = led.replicas.iter().filter(|node| nodes.contains(node));
                here.count() * 2 <= led.replicas.len()
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use meson_protocol::api::ShardView;

    fn view(shards: &[(u16, u64, u64)]) -> ClusterView {
        ClusterView {
            stores: Vec::new(),
            groups: Vec::new(),
            change: None,
            problems: Vec::new(),
            shells: None,
            is_cut_off: false,
            version: None,
            next_version: None,
            nodes: Vec::new(),
            shards: shards
                .iter()
                .map(|(id, leader, term)| ShardView {
                    id: *id,
                    leader: Some(*leader),
                    term: *term,
                    replicas: vec![1, 2, 3],
                    commit_index: 1,
                })
                .collect(),
        }
    }

    #[test]
    fn leader_of_the_newest_term_counts() {
        let mut leaders = Leaders::default();
        leaders.learn(view(&[(0, 1, 1), (1, 1, 3)]));
        leaders.learn(view(&[(0, 2, 2), (1, 2, 2)]));
        assert_eq!((leaders.led_by(1), leaders.led_by(2)), (1, 1));
        assert!(leaders.leads(1, 1) && !leaders.leads(1, 0));
    }

    #[test]
    fn node_without_known_replicas_may_have_one() {
        let mut leaders = Leaders::default();
        assert!(leaders.has_replica(4, 0));
        leaders.learn(view(&[(0, 1, 1)]));
        assert!(leaders.has_replica(3, 0) && !leaders.has_replica(4, 0));
    }

    #[test]
    fn one_node_of_three_is_a_minority() {
        let mut leaders = Leaders::default();
        assert!(!leaders.is_minority(&[1]), "nothing is known");
        leaders.learn(view(&[(0, 1, 1)]));
        assert!(leaders.is_minority(&[1]));
        assert!(!leaders.is_minority(&[1, 3]));
    }
}
