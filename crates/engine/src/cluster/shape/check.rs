//! Refuses a shape that the cluster cannot have, and finds groups that lack replicas.

use std::collections::BTreeSet;

use meson_consensus::{Member, Members, NodeId};
use meson_core::definition::Replication;
use meson_protocol::api::is_host_and_port;

use super::replicas::eligible;
use crate::foundation::error::listed;
use crate::foundation::layout::{Group, Layout};
use crate::foundation::shape_error::ShapeError;

const ID: &str = "cluster.member.id";
const ADDR: &str = "cluster.member.addr";
const HOME: &str = "cluster.group.home";
const WITNESSES: &str = "cluster.group.witnesses";
const REPLICAS: &str = "cluster.group.replicas";

/// Checks a list of nodes, and returns them by their numbers.
///
/// # Errors
/// A number, an address or a URL is invalid, or two nodes share a number or an address.
pub fn check_members(
    listed: impl IntoIterator<Item = (NodeId, Member)>,
) -> Result<Members, ShapeError> {
    let mut members = Members::new();
    for (node, member) in listed {
        check_member(node, &member)?;
        if members.contains_key(&node) {
            let cause = format!("there are two members with number {node}");
            return Err(ShapeError::new(ID, cause, "correct one of them"));
        }
        let addr = &member.addr;
        if let Some((other, _)) = members.iter().find(|(_, it)| it.addr == *addr) {
            let cause = format!("nodes {other} and {node} have the same address {addr}");
            return Err(ShapeError::new(ADDR, cause, "correct one of them"));
        }
        members.insert(node, member);
    }
    Ok(members)
}

fn check_member(node: NodeId, Member { addr, http, .. }: &Member) -> Result<(), ShapeError> {
    if node.get() == 0 {
        return Err(ShapeError::new(
            ID,
            "invalid node number 0",
            "node numbers start at 1",
        ));
    }
    if !is_host_and_port(addr) {
        let cause = format!("invalid address {addr:?} of node {node}");
        return Err(ShapeError::new(
            ADDR,
            cause,
            "write host:port, like \"10.0.0.1:7071\"",
        ));
    }
    let is_url =
        matches!(http.split_once("://"), Some(("http" | "https", host)) if !host.is_empty());
    if !(http.is_empty() || is_url) {
        let cause = format!("invalid URL {http:?} of node {node}");
        return Err(ShapeError::new(
            "cluster.member.http",
            cause,
            "write it like \"https://10.0.0.1:7070\"",
        ));
    }
    Ok(())
}

/// Checks the wanted nodes against those that have left.
pub(super) fn succession(wanted: &Members, retired: &BTreeSet<NodeId>) -> Result<(), ShapeError> {
    match wanted.keys().find(|it| retired.contains(it)) {
        Some(node) => Err(ShapeError::new(
            ID,
            format!("the node number {node} cannot be used"),
            "give the node a number from 1 that the cluster never had",
        )),
        None => Ok(()),
    }
}

/// Refuses a new address for a node that runs elsewhere, so that an old file cannot cut off a majority. `runs_at` returns
/// `None` for a node that does not answer.
pub(crate) fn check_moves(
    wanted: &Members,
    present: &Members,
    runs_at: impl Fn(NodeId) -> Option<String>,
) -> Result<(), ShapeError> {
    for (node, Member { addr, .. }) in wanted {
        let moves = present
            .get(node)
            .is_some_and(|it| !it.addr.is_empty() && it.addr != *addr);
        if let Some(now) = runs_at(*node).filter(|it| moves && it != addr) {
            return Err(ShapeError::new(
                ADDR,
                format!("node {node} runs at {now}, so its address cannot change to {addr}"),
                "drain and stop that node first, or restart it with the new address",
            ));
        }
    }
    Ok(())
}

pub(super) fn first_group(groups: &[Group]) -> Result<(), ShapeError> {
    match groups.first().map(|it| it.replication) {
        Some(Replication::Regional) => Err(ShapeError::new(
            "cluster.group.replication",
            "the first group has the data that all nodes need",
            "set its `replication` to \"global\"",
        )),
        _ => Ok(()),
    }
}

/// Checks groups, and that these nodes can have their replicas. `None`: the nodes are not known.
///
/// # Errors
/// The first problem, with the number of its group.
pub fn check_groups(groups: &[Group], members: Option<&Members>) -> Result<(), ShapeError> {
    (1..).zip(groups).try_for_each(|(number, group)| {
        let checked = match group.replication {
            Replication::Regional if group.home.is_empty() => Err(ShapeError::new(
                HOME,
                "a regional group needs a `home`",
                "name its region",
            )),
            Replication::Global if !group.witnesses.is_empty() => Err(ShapeError::new(
                WITNESSES,
                "a global group has no witnesses",
                "remove them",
            )),
            _ => members.map_or(Ok(()), |it| check_nodes_of(group, it)),
        };
        checked.map_err(|error| ShapeError {
            cause: format!("group {number}: {}", error.cause),
            ..error
        })
    })
}

fn check_nodes_of(group: &Group, members: &Members) -> Result<(), ShapeError> {
    let regions: BTreeSet<&str> = members.values().map(|it| it.region.as_str()).collect();
    if !group.home.is_empty() && !regions.contains(group.home.as_str()) {
        let cause = format!("no node is in its home region {:?}", group.home);
        return Err(ShapeError::new(
            HOME,
            cause,
            format!("set `home` to one of: {}", listed(&regions)),
        ));
    }
    let mut witnesses = group.witnesses.iter().copied().map(NodeId::new);
    if let Some(node) = witnesses.find(|it| !members.contains_key(it)) {
        let cause = format!("its witness {node} is not a member");
        return Err(ShapeError::new(
            WITNESSES,
            cause,
            "name another node in `witnesses`",
        ));
    }
    let (nodes, witnesses) = (eligible(group, members).len(), group.witnesses.len());
    match group.replicas.map(usize::from) {
        Some(replicas) if replicas > nodes => Err(ShapeError::new(
            REPLICAS,
            format!(
                "{replicas} replicas need {replicas} nodes, but the group can use only {nodes}"
            ),
            "add nodes, or lower `replicas`",
        )),
        Some(replicas) if replicas <= witnesses => Err(ShapeError::new(
            REPLICAS,
            format!("{replicas} replicas leave none for its own nodes"),
            format!("set `replicas` to at least {}", witnesses + 1),
        )),
        _ => Ok(()),
    }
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
