//! Describes a shape to [`meson_protocol::survival`].

use std::collections::{BTreeMap, BTreeSet};

use meson_consensus::{Member, Members, NodeId};
use meson_protocol::api::{Loss, ShapeMember, ShapePlaces, ShapePool};
use meson_protocol::serving::Address;
use meson_protocol::survival::{Cluster, Missing};

use crate::foundation::layout::{Layout, ShardKey};

/// Returns what stops without each part of a cluster. `voters` is by shard. The `missing` replicas count as lost with each part.
pub fn losses<'a>(
    layout: &Layout,
    members: &Members,
    voters: impl IntoIterator<Item = &'a BTreeSet<NodeId>>,
    places: ShapePlaces,
    addresses: BTreeMap<String, Address>,
    missing: Missing,
) -> Vec<Loss> {
    let member = |(node, member): (&NodeId, &Member)| ShapeMember {
        id: node.get(),
        addr: String::new(),
        http: String::new(),
        region: member.region.clone(),
        zone: member.zone.clone(),
    };
    let with_broker = |pool: ShapePool| {
        let shard = layout.shard_of(&ShardKey::pool(&pool.name, &pool.region));
        (pool, shard.get())
    };
    let numbers = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|it| it.get()).collect();
    let cluster = Cluster {
        members: members.iter().map(member).collect(),
        missing,
        groups: layout.groups().to_vec(),
        voters: voters.into_iter().map(numbers).collect(),
        pools: places.pools.into_iter().map(with_broker).collect(),
        addresses,
        stores: places.stores,
    };
    cluster.losses()
}
