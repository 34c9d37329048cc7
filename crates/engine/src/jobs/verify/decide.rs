//! The decisions of a verification. They are pure.

use std::collections::BTreeMap;

use meson_consensus::{NodeId, ShardId};
use meson_protocol::api::Integrity;

use crate::cluster::checks::{Range, Verdict};

/// The ranges of each replica, or why it was not compared.
pub(super) type Answers = BTreeMap<NodeId, Result<Vec<Range>, String>>;

pub(super) fn without_comparison(shard: ShardId, result: Integrity, detail: String) -> Verdict {
    Verdict {
        shard,
        result,
        detail,
        majority: Vec::new(),
        outvoted: BTreeMap::new(),
    }
}

/// Decides which replicas agree in all ranges. Only voters have ranges.
pub(super) fn judge(shard: ShardId, voters: usize, answers: &Answers) -> Verdict {
    let mut groups: BTreeMap<Vec<_>, Vec<NodeId>> = BTreeMap::new();
    let (mut details, mut outvoted) = (Vec::new(), BTreeMap::new());
    for (node, answer) in answers {
        match answer {
            Ok(ranges) => {
                let content = ranges.iter().map(|it| (&it.digest, &it.next));
                groups.entry(content.collect()).or_default().push(*node);
                outvoted.extend(ranges.first().map(|it| (*node, it.incarnation.clone())));
            }
            Err(reason) => details.push(format!("node {node} was not compared: {reason}")),
        }
    }
    let mut groups = Vec::from_iter(groups.into_values());
    groups.sort();
    let majority = groups.iter().find(|it| 2 * it.len() > voters);
    outvoted.retain(|node, _| majority.is_some_and(|it| !it.contains(node)));
    let numbers = groups
        .iter()
        .map(|group| Vec::from_iter(group.iter().map(|it| it.get())));
    let nodes = Vec::from_iter(numbers.map(|it| format!("{it:?}"))).join(" against ");
    let result = if groups.len() > 1 {
        details.insert(
            0,
            format!("the replicas of shard {shard} differ: nodes {nodes}"),
        );
        Integrity::Damaged
    } else if details.is_empty() {
        details.push(format!("nodes {nodes} agree"));
        Integrity::Intact
    } else {
        Integrity::Unknown
    };
    Verdict {
        shard,
        result,
        detail: details.join("; "),
        majority: majority.cloned().unwrap_or_default(),
        outvoted,
    }
}

/// Combines a difference with a second comparison. A fault of the memory may have passed, or a snapshot may have replaced the state.
pub(super) fn confirm(mut first: Verdict, second: Verdict) -> Verdict {
    if second.result == Integrity::Intact {
        return second;
    }
    first
        .outvoted
        .retain(|node, data| second.outvoted.get(node) == Some(&*data));
    first
}

/// Returns whether a majority of a shard's voters stays. `votes` has the shards of the nodes that stay.
pub(super) fn keeps_majority(
    shard: ShardId,
    voters: &[NodeId],
    votes: &BTreeMap<NodeId, Vec<ShardId>>,
) -> bool {
    let staying = voters.iter().filter_map(|it| votes.get(it));
    2 * staying.filter(|it| it.contains(&shard)).count() > voters.len()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use meson_protocol::api::Integrity::{Damaged, Intact, Unknown};

    use super::*;

    const SHARD: ShardId = ShardId::new(0);

    /// Each word is a voter, and each letter the digest of a range. `-` does not answer.
    fn judged(replicas: &str) -> Verdict {
        let range = |digest: char| Range {
            digest: digest.to_string(),
            next: None,
            incarnation: String::new(),
            took: Duration::ZERO,
        };
        let answers = replicas.split(' ').map(|word| match word {
            "-" => Err("down".to_owned()),
            _ => Ok(Vec::from_iter(word.chars().map(range))),
        });
        let answers: Answers = (1..).map(NodeId::new).zip(answers).collect();
        judge(SHARD, answers.len(), &answers)
    }

    fn summary(verdict: Verdict) -> (Integrity, Vec<u64>) {
        (
            verdict.result,
            verdict.outvoted.into_keys().map(NodeId::get).collect(),
        )
    }

    #[test]
    fn only_a_majority_of_all_voters_outvotes_a_replica() {
        for (replicas, result, outvoted) in [
            ("ab ab ab", Intact, vec![]),
            ("a a -", Unknown, vec![]),
            ("- - -", Unknown, vec![]),
            ("ax ab ab", Damaged, vec![1]),
            ("a x a - a", Damaged, vec![2]),
            ("a x -", Damaged, vec![]),
            ("a a x x", Damaged, vec![]),
            ("a a x - -", Damaged, vec![]),
            ("xb ax ab", Damaged, vec![]),
        ] {
            assert_eq!(summary(judged(replicas)), (result, outvoted), "{replicas}");
        }
    }

    #[test]
    fn replica_is_outvoted_only_if_it_differs_twice() {
        let after = |second| summary(confirm(judged("x a a"), judged(second)));
        assert_eq!(after("y b b"), (Damaged, vec![1]));
        assert_eq!(after("b b b"), (Intact, vec![]));
        assert_eq!(after("b y b"), (Damaged, vec![]));
        assert_eq!(after("- b b"), (Damaged, vec![]));
    }

    #[test]
    fn two_of_three_nodes_do_not_leave_together() {
        let voters = [1, 2, 3].map(NodeId::new);
        let mut votes = BTreeMap::from([(voters[1], vec![SHARD]), (voters[2], vec![SHARD])]);
        assert!(keeps_majority(SHARD, &voters, &votes));
        votes.insert(voters[1], Vec::new());
        assert!(!keeps_majority(SHARD, &voters, &votes));
    }
}
