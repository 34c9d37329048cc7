//! Refuses a shape that the cluster cannot have, and names the weaknesses of one that it can have.

use std::collections::{BTreeMap, BTreeSet};

use meson_consensus::{Members, NodeId};
use meson_core::definition::Replication;
use meson_protocol::api::is_host_and_port;

use super::replicas::eligible;
use crate::foundation::error::listed;
use crate::foundation::layout::{Group, Layout};
use crate::foundation::topology::Change;

/// Checks the wanted nodes against the present ones.
pub(super) fn members(
    wanted: &Members,
    present: &Members,
    removed: &BTreeSet<NodeId>,
) -> Result<(), String> {
    let mut addresses = BTreeMap::new();
    for (node, member) in wanted {
        let (addr, before) = (&member.addr, present.get(node).map(|it| &it.addr));
        if node.get() == 0 || removed.contains(node) {
            return Err(format!(
                "the node number {node} cannot be used; give the node a number from 1 that the cluster never had"
            ));
        }
        // A cluster of one node has no address.
        if !is_host_and_port(addr) && (before != Some(addr) || wanted.len() > 1) {
            return Err(format!(
                "invalid address {addr:?} of node {node}; write host:port"
            ));
        }
        if let Some(before) = before.filter(|it| !it.is_empty() && *it != addr) {
            return Err(format!(
                "node {node} has the address {before}, which cannot change to {addr}; add a node with a new number instead"
            ));
        }
        if let Some(other) = addresses.insert(addr, node) {
            return Err(format!(
                "nodes {other} and {node} have the same address {addr}; correct one of them"
            ));
        }
    }
    Ok(())
}

/// Checks the wanted groups against the wanted nodes.
pub(super) fn groups(groups: &[Group], members: &Members) -> Result<(), String> {
    if groups
        .first()
        .is_some_and(|it| it.replication != Replication::Global)
    {
        return Err(
            "the first group has the data that all nodes need; set its `replication` to \"global\""
                .to_owned(),
        );
    }
    let regions: BTreeSet<&str> = members.values().map(|it| it.region.as_str()).collect();
    for (number, group) in (1..).zip(groups) {
        let is_regional = group.replication == Replication::Regional;
        let mut unknown = group.witnesses.iter().copied().map(NodeId::new);
        let problem = if is_regional && group.home.is_empty() {
            Err("a regional group needs a `home`; name its region".to_owned())
        } else if !group.home.is_empty() && !regions.contains(group.home.as_str()) {
            Err(format!(
                "no node is in its home region {:?}; set `home` to one of: {}",
                group.home,
                listed(&regions)
            ))
        } else if !is_regional && !group.witnesses.is_empty() {
            Err("a global group has no witnesses; remove them".to_owned())
        } else if let Some(node) = unknown.find(|it| !members.contains_key(it)) {
            Err(format!(
                "its witness {node} is not a member; name another node in `witnesses`"
            ))
        } else {
            check_replicas(group, members)
        };
        problem.map_err(|problem| format!("group {number}: {problem}"))?;
    }
    Ok(())
}

/// Checks that these nodes can have the replicas of a group.
///
/// # Errors
/// The problem and its remedy.
pub fn check_replicas(group: &Group, members: &Members) -> Result<(), String> {
    let (nodes, witnesses) = (eligible(group, members).len(), group.witnesses.len());
    match group.replicas.map(usize::from) {
        Some(replicas) if replicas > nodes => Err(format!(
            "{replicas} replicas need {replicas} nodes, but the group can use only {nodes}; add nodes, or lower `replicas`"
        )),
        Some(replicas) if replicas <= witnesses => Err(format!(
            "{replicas} replicas leave none for its own nodes; set `replicas` to at least {}",
            witnesses + 1
        )),
        _ => Ok(()),
    }
}

/// Returns the losses that a group should survive, but would not after this change.
pub(crate) fn warnings(change: &Change) -> Vec<String> {
    let region = |node: &NodeId| change.members.get(node).map(|it| it.region.as_str());
    let regions: BTreeSet<&str> = change.members.keys().filter_map(region).collect();
    let mut warnings = Vec::new();
    for (number, (group, shards)) in (1..).zip(Group::numbered(change.layout.groups())) {
        let shards = &change.voters[usize::from(shards.start)..usize::from(shards.end)];
        let is_needed = |name: &&&str| {
            shards.iter().any(|voters| {
                2 * voters
                    .iter()
                    .filter(|it| region(it) == Some(**name))
                    .count()
                    >= voters.len()
            })
        };
        let needed = Vec::from_iter(regions.iter().filter(is_needed));
        if change.members.len() > 1 && shards.iter().any(|voters| voters.len() < 3) {
            warnings.push(format!(
                "group {number} has fewer than three replicas, so the loss of one node stops it"
            ));
        } else if group.replication == Replication::Global
            && regions.len() > 1
            && !needed.is_empty()
        {
            warnings.push(format!(
                "group {number} is global, but it stops without one of these regions: {}",
                listed(needed)
            ));
        }
    }
    warnings
}

/// Returns a problem for each group with fewer replicas than it should have, and the number of its shards that lack some.
///
/// `voters` has the number of voters of each shard. 0: it is not known.
pub(crate) fn lacking(
    layout: &Layout,
    members: &Members,
    voters: &[usize],
) -> Vec<(String, usize)> {
    let mut problems = Vec::new();
    for (number, (group, shards)) in (1..).zip(Group::numbered(layout.groups())) {
        let gone = group.witnesses.iter().copied().map(NodeId::new);
        let gone = gone.filter(|it| !members.contains_key(it)).count();
        let all = eligible(group, members).len() + gone;
        let wanted = group.replicas.map_or(all, usize::from);
        let lacks = |shard: &u16| {
            let has = voters.get(usize::from(*shard));
            has.is_some_and(|it| (1..wanted).contains(it))
        };
        let shards = Vec::from_iter(shards.filter(lacks));
        if !shards.is_empty() {
            let problem = format!(
                "shards {} of group {number} have fewer than {wanted} replicas; state their nodes and witnesses with `mesonctl cluster apply`",
                listed(&shards)
            );
            problems.push((problem, shards.len()));
        }
    }
    problems
}
