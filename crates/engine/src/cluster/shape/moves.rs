//! Lists the moves that are left of a change. The list follows from the present replicas, so a new driver needs no memory.

use std::fmt;
use std::ops::Range;

use meson_consensus::NodeId;
use serde::{Deserialize, Serialize};

use super::Present;
use crate::foundation::places::PlaceMove;
use crate::foundation::topology::Change;

/// A move in a shard with a leader is safe to repeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Move {
    /// Corrects the record of a node in a shard.
    Describe {
        shard: u16,
        node: NodeId,
    },
    Add {
        shard: u16,
        node: NodeId,
    },
    Remove {
        shard: u16,
        node: NodeId,
    },
    /// Waits until all nodes have opened these shards. They then also know the tags of the new groups.
    Open(Range<u16>),
    /// Lets the first voters create these shards, and waits for their leaders.
    Create(Range<u16>),
    /// Lets new runs and brokers use the wanted groups.
    Switch,
    Place(PlaceMove),
}

fn named(shards: &Range<u16>) -> String {
    match shards.len() {
        1 => format!("shard {}", shards.start),
        _ => format!("shards {} to {}", shards.start, shards.end - 1),
    }
}

impl fmt::Display for Move {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Describe { shard, node } => {
                write!(
                    f,
                    "shard {shard}: update the addresses and the place of node {node}"
                )
            }
            Self::Add { shard, node } => write!(f, "shard {shard}: add a replica on node {node}"),
            Self::Remove { shard, node } => {
                write!(f, "shard {shard}: remove the replica on node {node}")
            }
            Self::Open(new) => write!(f, "open {} on each node", named(new)),
            Self::Create(new) => write!(f, "create {}", named(new)),
            Self::Switch => f.write_str("use the new shape"),
            Self::Place(step) => write!(f, "{step}"),
        }
    }
}

/// Returns the moves in their order. It is empty if the cluster has the wanted shape.
///
/// A shard gets its new replicas before it loses one, and it loses those on nodes that are down first. So it keeps its
/// majority. A node joins the shard of the cluster first and leaves it last, so all nodes accept its connections meanwhile.
pub(crate) fn moves(
    present: Present<'_>,
    change: &Change,
    is_up: impl Fn(NodeId) -> bool,
) -> Vec<Move> {
    let (mut first, mut middle, mut last) = (Vec::new(), Vec::new(), Vec::new());
    // A change cannot be cancelled while it creates shards, so a node that is lost by then must not stop it.
    for (shard, replicas) in (0..).zip(present.shards).filter(|_| !change.is_creating) {
        let wanted = change.members_of(shard);
        let mut gains = Vec::new();
        for (node, member) in &wanted {
            if replicas.members.get(node).is_some_and(|it| it != member) {
                gains.push(Move::Describe { shard, node: *node });
            }
        }
        let missing = wanted.keys().filter(|it| !replicas.voters.contains(it));
        gains.extend(missing.map(|node| Move::Add { shard, node: *node }));
        let mut surplus = Vec::from_iter(replicas.members.keys().copied());
        surplus.retain(|it| !wanted.contains_key(it));
        surplus.sort_by_key(|node| is_up(*node));
        let losses = surplus.into_iter().map(|node| Move::Remove { shard, node });
        if shard == present.cluster_shard() {
            first = gains;
            last.extend(losses);
        } else {
            middle.extend(gains.into_iter().chain(losses));
        }
    }
    // The attempts in a region may need its coordinators, so these leave later.
    let places = change.places.iter().flat_map(|it| &it.left);
    let places = Vec::from_iter(places.cloned().map(Move::Place));
    let mut all = [places, first, middle, last].concat();
    let topology = present.topology;
    let new = topology.layout.shards()..change.layout.shards();
    if !new.is_empty() {
        all.extend((!change.is_creating).then(|| Move::Open(new.clone())));
        all.push(Move::Create(new));
    }
    let is_same = topology.layout == change.layout && topology.leaders == change.leaders;
    if !(all.is_empty() && is_same && change.leaving.is_empty()) {
        all.push(Move::Switch);
    }
    all
}
