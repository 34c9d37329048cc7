//! Decides how shards continue after nodes are lost for good.
//!
//! The survivor with the most complete log of a shard recovers it. So only commits that no survivor has are lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use meson_consensus::{NodeId, ReplicaLog, ShardId};

use super::wire::fetch_logs;
use crate::foundation::boxed;
use crate::foundation::coordinators::Coordinators;

const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// What some nodes have of each shard.
#[derive(Debug, Clone)]
pub struct Survey {
    own: NodeId,
    logs: BTreeMap<NodeId, Vec<ReplicaLog>>,
}

/// What a shard needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remedy {
    /// It has a majority.
    Nothing,
    /// It continues from the replica of this node, with these voters.
    Continue(Vec<NodeId>),
    /// Another node has more of its log.
    Elsewhere(NodeId),
    /// No survivor has a replica, so it begins empty on this node.
    BeginEmpty,
}

impl Survey {
    /// Begins with the logs of this node.
    #[must_use]
    pub fn new(own: NodeId, logs: Vec<ReplicaLog>) -> Self {
        Self {
            own,
            logs: BTreeMap::from([(own, logs)]),
        }
    }

    /// Adds the logs of other nodes. Returns the nodes that did not answer.
    #[boxed]
    pub async fn ask(&mut self, peers: &dyn Coordinators, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        let answers = join_all(nodes.iter().map(|it| fetch_logs(peers, *it, ANSWER_WITHIN))).await;
        let answers = nodes.iter().zip(answers);
        self.logs
            .extend(answers.filter_map(|(node, logs)| Some((*node, logs.ok()?))));
        nodes.retain(|node| !self.logs.contains_key(node));
        nodes
    }

    /// Returns the most complete replica of a shard. Among equal ones, that of this node.
    pub(crate) fn best(&self, shard: ShardId) -> Option<(NodeId, &ReplicaLog)> {
        let logs = self
            .logs
            .iter()
            .filter_map(|(node, logs)| Some((*node, logs.get(usize::from(shard.get()))?)));
        logs.filter(|(node, log)| log.voters.contains(node))
            .max_by_key(|(node, log)| (log.last, *node == self.own))
    }

    /// Returns what a shard needs. The survey must have all nodes that are not `lost`.
    #[must_use]
    pub fn remedy(&self, shard: ShardId, lost: &BTreeSet<NodeId>) -> Remedy {
        let Some((node, log)) = self.best(shard) else {
            return Remedy::BeginEmpty;
        };
        let left: Vec<_> = log
            .voters
            .iter()
            .filter(|it| !lost.contains(it))
            .copied()
            .collect();
        if 2 * left.len() > log.voters.len() {
            Remedy::Nothing
        } else if node == self.own {
            Remedy::Continue(left)
        } else {
            Remedy::Elsewhere(node)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(numbers: &[u64]) -> Vec<NodeId> {
        numbers.iter().copied().map(NodeId::new).collect()
    }

    /// Returns the decision of node 1. Nodes 3, 4 and 5 are lost.
    fn remedy(logs: [(&[u64], (u64, u64)); 2]) -> Remedy {
        let logs = logs.map(|(voters, last)| {
            vec![ReplicaLog {
                voters: nodes(voters),
                last: Some(last),
            }]
        });
        let survey = Survey {
            own: NodeId::new(1),
            logs: nodes(&[1, 2]).into_iter().zip(logs).collect(),
        };
        survey.remedy(ShardId::new(0), &BTreeSet::from_iter(nodes(&[3, 4, 5])))
    }

    #[test]
    fn only_the_most_complete_survivor_recovers_a_shard() {
        let (all, other) = (&[1, 2, 3, 4, 5][..], Remedy::Elsewhere(NodeId::new(2)));
        assert_eq!(
            remedy([(all, (2, 9)), (all, (2, 9))]),
            Remedy::Continue(nodes(&[1, 2]))
        );
        assert_eq!(remedy([(all, (2, 9)), (all, (3, 5))]), other);
        assert_eq!(remedy([(&[], (0, 0)), (&[2, 3, 4], (1, 1))]), other);
        assert_eq!(remedy([(&[], (0, 0)), (&[], (0, 0))]), Remedy::BeginEmpty);
    }

    #[test]
    fn shard_with_a_majority_or_after_a_recovery_needs_nothing() {
        assert_eq!(
            remedy([(&[1, 2, 3], (2, 9)), (&[1, 2, 3], (2, 9))]),
            Remedy::Nothing
        );
        assert_eq!(
            remedy([(&[1, 2, 3, 4, 5], (2, 9)), (&[1, 2], (900, 900))]),
            Remedy::Nothing
        );
    }
}
