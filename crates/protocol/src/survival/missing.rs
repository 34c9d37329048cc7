//! Decides whether the cluster can do without a node now. Drains, removals and the status use this one rule.

use std::collections::{BTreeMap, BTreeSet};

use super::lacks_majority;
use crate::api::Danger;

/// The replicas that do not count for a majority now.
#[derive(Debug, Clone, Default)]
pub struct Missing {
    pub unreachable: BTreeSet<u64>,
    /// Nodes whose disks hold up commits.
    pub stalled: BTreeSet<u64>,
    /// For each shard, the nodes whose replicas are not rebuilt yet. They may be no voters at the moment.
    pub repairing: BTreeMap<u16, BTreeSet<u64>>,
    /// They count only against the stop of another node, because their operators may stop them at any time.
    pub drained: BTreeSet<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leaving {
    /// The node stays a voter.
    Stop,
    /// The other voters need a majority among themselves.
    Removal,
}

impl Missing {
    fn cause(&self, shard: u16, node: u64) -> Option<&'static str> {
        if self.unreachable.contains(&node) {
            Some("is down, unreachable or out of service")
        } else if self
            .repairing
            .get(&shard)
            .is_some_and(|it| it.contains(&node))
        {
            Some("is under repair")
        } else {
            self.stalled.contains(&node).then_some("has a stalled disk")
        }
    }

    /// Returns whether the replica of a shard on a node works.
    #[must_use]
    pub fn counts(&self, shard: u16, node: u64) -> bool {
        self.cause(shard, node).is_none()
    }

    /// Returns whether a shard has no majority if it also loses these nodes.
    pub(super) fn stops(&self, shard: u16, voters: &[u64], lost: &[u64]) -> bool {
        lacks_majority(voters, |it| lost.contains(it) || !self.counts(shard, *it))
    }

    /// Returns which of these shards need a node. Each comes with its voters. None: they are unknown, which counts as a danger.
    pub fn danger(
        &self,
        node: u64,
        leaving: Leaving,
        shards: impl IntoIterator<Item = (u16, Vec<u64>)>,
    ) -> Danger {
        let mut danger = Danger::default();
        let (mut missing, mut causes) = (BTreeSet::new(), BTreeSet::new());
        for (shard, mut voters) in shards {
            if voters.is_empty() {
                danger.shards.push(shard);
                causes.insert("no leader is known".to_owned());
            }
            if !voters.contains(&node) {
                continue;
            }
            voters.retain(|it| leaving == Leaving::Stop || *it != node);
            let cause = |other: &u64| {
                let may_stop = leaving == Leaving::Stop && self.drained.contains(other);
                self.cause(shard, *other)
                    .or(may_stop.then_some("is drained"))
            };
            if !lacks_majority(&voters, |it| *it == node || cause(it).is_some()) {
                continue;
            }
            danger.shards.push(shard);
            let mut all = self.repairing.get(&shard).cloned().unwrap_or_default();
            all.extend(voters);
            for other in all.iter().filter(|it| **it != node) {
                if let Some(cause) = cause(other) {
                    missing.insert(*other);
                    causes.insert(format!("node {other} {cause}"));
                }
            }
            if lacks_majority(&Vec::from_iter(all), |it| *it == node) {
                danger.is_lasting = true;
                causes.insert("there are too few replicas".to_owned());
            }
        }
        let numbers = Vec::from_iter(danger.shards.iter().map(u16::to_string));
        let shards = match &numbers[..] {
            [] => return danger,
            [one] => format!("shard {one} would lose its"),
            many => format!("shards {} would lose their", many.join(", ")),
        };
        let causes = Vec::from_iter(causes).join(", and ");
        Danger {
            message: format!("without node {node}, {shards} majority, because {causes}"),
            missing: missing.into_iter().collect(),
            ..danger
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Leaving::{Removal, Stop};
    use super::*;

    #[test]
    fn node_cannot_leave_if_a_majority_needs_it() {
        for (voters, node, leaving, down, expected) in [
            (&[1, 2, 3][..], 3, Removal, &[][..], None),
            (&[1, 2, 3], 3, Removal, &[3], None),
            (&[1, 2, 3], 3, Stop, &[3], None),
            (&[1, 2, 3], 2, Removal, &[3], Some(&[3][..])),
            (&[1, 2, 3], 2, Stop, &[3], Some(&[3])),
            (&[1, 2, 3, 4], 2, Removal, &[4], None),
            (&[1, 2, 3, 4], 2, Stop, &[4], Some(&[4])),
            (&[1, 2, 3, 4, 5], 2, Removal, &[5], None),
            (&[1, 2, 3, 4, 5], 5, Removal, &[4, 5], None),
            (&[1, 2, 3, 4, 5], 3, Removal, &[4, 5], Some(&[4, 5])),
            // It is no voter.
            (&[1, 2], 3, Removal, &[2, 3], None),
            (&[1, 2], 2, Removal, &[], None),
            (&[1, 2], 2, Stop, &[], Some(&[])),
            (&[1], 1, Removal, &[], Some(&[])),
            (&[], 1, Stop, &[], Some(&[])),
        ] {
            let missing = Missing {
                unreachable: down.iter().copied().collect(),
                ..Missing::default()
            };
            let danger = missing.danger(node, leaving, [(0, voters.to_vec())]);
            let found = (danger.shards == [0]).then_some(&danger.missing[..]);
            assert_eq!(
                found, expected,
                "{leaving:?} of {node} from {voters:?} without {down:?}"
            );
            assert_eq!(
                danger.is_lasting,
                expected == Some(&[]) && !voters.is_empty()
            );
        }
    }

    #[test]
    fn only_one_of_three_nodes_can_be_drained_for_a_stop() {
        let missing = Missing {
            drained: [2].into(),
            ..Missing::default()
        };
        let needs = |node, leaving| missing.danger(node, leaving, [(0, vec![1, 2, 3])]).missing;
        assert_eq!(needs(3, Stop), [2]);
        assert!(needs(2, Stop).is_empty() && needs(3, Removal).is_empty());
    }

    #[test]
    fn replica_under_repair_counts_as_lost() {
        let missing = Missing {
            repairing: [1, 2].map(|shard| (shard, [3].into())).into(),
            ..Missing::default()
        };
        // Shard 0 is repaired, 1 has the former replica, and 2 fills the new one.
        let shards = [(0, vec![1, 2, 3]), (1, vec![1, 2, 3]), (2, vec![1, 2])];
        let danger = missing.danger(2, Stop, shards.clone());
        assert_eq!(
            danger.message,
            "without node 2, shards 1, 2 would lose their majority, because node 3 is under repair"
        );
        assert!(!danger.is_lasting);
        assert_eq!(missing.danger(3, Stop, shards), Danger::default());
    }
}
