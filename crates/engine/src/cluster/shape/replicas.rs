//! Selects the voters and the preferred leader of each shard.
//!
//! In a group with `replicas`, these goals count in this order: a replica in the home region, different regions, different
//! zones, and an equal number of replicas on each node. A replica moves only if that serves one of them.
//!
//! A node that is down keeps its replicas. It gets another one only if no other node can, because the copy would wait for it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use meson_consensus::{Member, Members, NodeId};
use meson_core::definition::Replication;

use crate::foundation::layout::{Group, Layout, ShardKey};
use crate::foundation::topology::Voters;

/// Returns whether a node may have replicas of a group.
pub(crate) fn is_eligible(group: &Group, node: NodeId, member: &Member) -> bool {
    group.replication == Replication::Global
        || member.region == group.home
        || group.witnesses.contains(&node.get())
}

pub(super) fn eligible(group: &Group, members: &Members) -> Voters {
    let may = |(node, member): &(&NodeId, &Member)| is_eligible(group, **node, member);
    members.iter().filter(may).map(|(node, _)| *node).collect()
}

/// A shard that has replicas on only some of its eligible nodes.
struct Choice<'a> {
    shard: usize,
    group: &'a Group,
    members: &'a Members,
    replicas: usize,
    /// The eligible nodes, without the witnesses.
    free: Vec<NodeId>,
    /// The nodes that are down, and have no replica of this shard.
    avoided: Voters,
}

/// The number of replicas, or of led shards, on each node.
#[derive(Default)]
struct Load(BTreeMap<NodeId, usize>);

impl Load {
    fn of(&self, node: NodeId) -> usize {
        self.0.get(&node).copied().unwrap_or_default()
    }

    fn add(&mut self, node: NodeId) {
        *self.0.entry(node).or_default() += 1;
    }

    fn take(&mut self, node: NodeId) {
        self.0.entry(node).and_modify(|it| *it -= 1);
    }
}

impl Choice<'_> {
    /// Returns how badly these voters are spread, if `leaves` is replaced by `joins`. Lower is better.
    fn crowding(
        &self,
        voters: &Voters,
        leaves: Option<NodeId>,
        joins: Option<NodeId>,
    ) -> (bool, usize, usize, usize) {
        let nodes = voters
            .iter()
            .filter(|it| Some(**it) != leaves)
            .chain(&joins);
        let waiting = nodes.clone().filter(|it| self.avoided.contains(it)).count();
        let members = Vec::from_iter(nodes.filter_map(|it| self.members.get(it)));
        let (mut regions, mut zones) = (0, 0);
        for (index, one) in members.iter().enumerate() {
            for other in members[..index].iter().filter(|it| it.region == one.region) {
                regions += 1;
                zones += usize::from(other.zone == one.zone);
            }
        }
        let home = &self.group.home;
        let is_away = !home.is_empty() && members.iter().all(|it| it.region != *home);
        (is_away, waiting, regions, zones)
    }

    /// Returns the free nodes with a replica, and those without one.
    fn split(&self, voters: &Voters) -> (Vec<NodeId>, Vec<NodeId>) {
        self.free.iter().partition(|it| voters.contains(it))
    }

    /// Adds, removes or replaces one replica. Returns false if none of these is better.
    fn improve(&self, voters: &mut Voters, load: &mut Load) -> bool {
        let (with, without) = self.split(voters);
        let crowding = |leaves, joins| self.crowding(voters, leaves, joins);
        let (leaves, joins) = if voters.len() < self.replicas {
            let rank = |it: &NodeId| (crowding(None, Some(*it)), load.of(*it));
            (None, without.into_iter().min_by_key(rank))
        } else if voters.len() > self.replicas {
            let rank = |it: &NodeId| (crowding(Some(*it), None), Reverse(load.of(*it)));
            (with.into_iter().min_by_key(rank), None)
        } else {
            let pairs = with
                .iter()
                .flat_map(|a| without.iter().map(move |b| (*a, *b)));
            // A move from a node with n replicas is a gain if the other node has fewer than n - 1.
            let rank = |(leaves, joins): &(NodeId, NodeId)| {
                let surplus = load.of(*leaves).saturating_sub(load.of(*joins) + 1);
                (crowding(Some(*leaves), Some(*joins)), Reverse(surplus))
            };
            let present = (crowding(None, None), Reverse(0));
            pairs
                .min_by_key(rank)
                .filter(|it| rank(it) < present)
                .unzip()
        };
        if let Some(node) = leaves {
            voters.remove(&node);
            load.take(node);
        }
        if let Some(node) = joins {
            voters.insert(node);
            load.add(node);
        }
        leaves.or(joins).is_some()
    }
}

/// Returns the voters of each shard. `voters` has the present ones, and lacks new shards.
///
/// Each eligible node has a replica of the shard of [`ShardKey::cluster`], because it checks tokens and permissions there.
pub(super) fn place(
    layout: &Layout,
    members: &Members,
    mut voters: Vec<Voters>,
    down: &Voters,
) -> Vec<Voters> {
    let everywhere = layout.shard_of(&ShardKey::cluster()).get();
    voters.resize(layout.shards().into(), Voters::new());
    let (mut choices, mut load) = (Vec::new(), Load::default());
    for (group, shards) in Group::numbered(layout.groups()) {
        let eligible = eligible(group, members);
        let is_witness = |node: &NodeId| group.witnesses.contains(&node.get());
        let (witnesses, free): (Vec<_>, Vec<_>) = eligible.iter().copied().partition(is_witness);
        for shard in shards {
            let voters = &mut voters[usize::from(shard)];
            match group.replicas.filter(|_| shard != everywhere) {
                None => voters.clone_from(&eligible),
                Some(replicas) => {
                    // A new shard waits for all nodes anyway.
                    let avoided = if voters.is_empty() {
                        Voters::new()
                    } else {
                        down - voters
                    };
                    voters.retain(|it| eligible.contains(it));
                    voters.extend(&witnesses);
                    choices.push(Choice {
                        shard: shard.into(),
                        group,
                        members,
                        replicas: replicas.into(),
                        free: free.clone(),
                        avoided,
                    });
                }
            }
            voters.iter().for_each(|node| load.add(*node));
        }
    }
    for choice in &choices {
        let voters = &mut voters[choice.shard];
        while voters.len() != choice.replicas && choice.improve(voters, &mut load) {}
    }
    // Each replacement spreads its shard better, or evens out the load and spreads it as well as before. So this ends.
    let mut has_moved = true;
    while std::mem::take(&mut has_moved) {
        for choice in &choices {
            has_moved |= choice.improve(&mut voters[choice.shard], &mut load);
        }
    }
    voters
}

/// Returns the preferred leader of each shard in a group with `replicas`. The nodes get about equal numbers.
pub(super) fn leaders(
    layout: &Layout,
    members: &Members,
    voters: &[Voters],
) -> BTreeMap<u16, NodeId> {
    let mut candidates = Vec::new();
    let groups = Group::numbered(layout.groups()).filter(|(group, _)| group.replicas.is_some());
    for (group, shards) in groups {
        let is_at_home = |node: &NodeId| {
            group.home.is_empty() || members.get(node).is_some_and(|it| it.region == group.home)
        };
        for shard in shards {
            let at_home = voters[usize::from(shard)]
                .iter()
                .copied()
                .filter(is_at_home);
            candidates.push((shard, Vec::from_iter(at_home)));
        }
    }
    let (mut leaders, mut load, mut has_moved) = (BTreeMap::new(), Load::default(), true);
    while std::mem::take(&mut has_moved) {
        for (shard, nodes) in &candidates {
            let Some(best) = nodes.iter().copied().min_by_key(|it| load.of(*it)) else {
                continue;
            };
            let present = leaders.get(shard).copied();
            if present.is_none_or(|it| load.of(it) > load.of(best) + 1) {
                present.into_iter().for_each(|it| load.take(it));
                load.add(best);
                leaders.insert(*shard, best);
                has_moved = true;
            }
        }
    }
    leaders
}
