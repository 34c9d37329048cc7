//! The shape of a cluster: its nodes, its groups of shards, its pools and its stores.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;

use meson_core::definition::Replication;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::Loss;

/// The body of `PUT /v1/cluster/shape`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterShape {
    /// All nodes. Empty: they stay as they are.
    #[serde(default)]
    pub members: Vec<ShapeMember>,
    /// All groups, with the existing ones first and in their order. Empty: they stay as they are.
    #[serde(default)]
    pub groups: Vec<Group>,
    /// All pools and stores. With or without it, those of a region are retired with its last member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub places: Option<ShapePlaces>,
}

/// Pools and stores, without their addresses. In a request, an empty list leaves them as they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ShapePlaces {
    /// The default pool is the one with the name `default`, or else the first one.
    #[serde(default)]
    pub pools: Vec<ShapePool>,
    /// The regions of the stores. An empty string is a `[store]` without a region. That one is the default, or else the first one.
    #[serde(default)]
    pub stores: Vec<String>,
}

impl ShapePlaces {
    /// Returns the pools whose names a request leaves out. A request without pools leaves out none.
    #[must_use]
    pub fn pools_omitted_by(&self, stated: &Self) -> Vec<ShapePool> {
        let is_stated = |name: &str| stated.pools.iter().any(|it| it.name == name);
        let mut omitted = self.pools.clone();
        omitted.retain(|it| !stated.pools.is_empty() && !is_stated(&it.name));
        omitted
    }
}

/// A pool, with the keys of `[[pool]]` that belong to the shape.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShapePool {
    #[serde(default = "default_pool")]
    pub name: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub region: String,
}

impl ShapePool {
    /// The name of a pool whose section states none.
    pub const DEFAULT: &str = "default";
}

fn default_pool() -> String {
    ShapePool::DEFAULT.to_owned()
}

impl fmt::Display for ShapePool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.region.as_str() {
            "" => write!(f, "pool {}", self.name),
            region => write!(f, "pool {} in {region}", self.name),
        }
    }
}

/// The query of `PUT /v1/cluster/shape`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct ReshapeOptions {
    /// Return the moves, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Let replicas with confined runs leave their regions, and retire a region whose store has confined files.
    #[serde(default)]
    pub unconfine: bool,
    /// Close the pools that the shape leaves out, even if active runs or deployments need them.
    #[serde(default)]
    pub close_pools: bool,
    /// The regions without a member are lost. Give up their pools and stores that the shape leaves out, and wait for no step and no copy.
    #[serde(default)]
    pub give_up: bool,
}

/// A node, with the keys of `[[cluster.member]]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ShapeMember {
    pub id: u64,
    /// The address for other nodes, as `host:port` (QUIC over UDP).
    pub addr: String,
    /// The URL of the HTTP API.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub http: String,
    #[serde(default = "local")]
    pub region: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub zone: String,
}

fn local() -> String {
    "local".to_owned()
}

/// Shards with the same home region and replication, with the keys of `[[cluster.group]]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = ShardGroup)]
pub struct Group {
    /// Nodes of this region lead the shards. Empty: any region.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub home: String,
    /// Whether the shards survive the loss of a node or of a whole region.
    pub replication: Replication,
    /// Number of shards, at least one.
    pub shards: u16,
    /// Number of replicas of each shard, with those on witnesses. `None`: each node that may have a replica has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u16>,
    /// Nodes outside the home region that have a replica of each shard of a regional group.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub witnesses: BTreeSet<u64>,
}

impl Group {
    /// Returns a group without witnesses, and without a limit on its replicas.
    #[must_use]
    pub fn new(home: &str, replication: Replication, shards: u16) -> Self {
        Self {
            home: home.to_owned(),
            replication,
            shards,
            replicas: None,
            witnesses: BTreeSet::new(),
        }
    }

    /// Returns each group with the numbers of its shards.
    pub fn numbered(groups: &[Self]) -> impl Iterator<Item = (&Self, Range<u16>)> {
        groups.iter().scan(0_u16, |next, group| {
            let first = *next;
            *next = first.saturating_add(group.shards);
            Some((group, first..*next))
        })
    }
}

/// `GET /v1/cluster/shape`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShapeView {
    pub members: Vec<ShapeMember>,
    /// Numbers of former nodes, which no new node can get.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub retired: BTreeSet<u64>,
    /// The groups that take runs.
    pub groups: Vec<Group>,
    /// `None`: no change is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<ShapeProgress>,
    /// The id of the last change that was finished. 0: there was none.
    pub finished: u64,
    /// The open pools and stores, with the defaults first. `None`: the cluster version is below 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub places: Option<ShapePlaces>,
}

/// How far a change of the shape has come.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShapeProgress {
    /// Later changes have higher ids.
    pub id: u64,
    /// Number of finished moves.
    pub done: usize,
    /// Number of all moves.
    pub moves: usize,
    /// The present move.
    pub current: String,
    /// Why the present move cannot finish. It is repeated until it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// The response to `PUT /v1/cluster/shape`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShapePlan {
    /// The id of the change. `None`: there is nothing to do, or the request was a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change: Option<u64>,
    /// The moves that are left, in their order.
    pub moves: Vec<String>,
    /// Failures that the wanted shape does not survive.
    pub warnings: Vec<String>,
    /// The pools and stores that are open afterwards. `None`: the change leaves them to the configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub places: Option<ShapePlaces>,
    /// The registered workflows with a step that can use none of these pools.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub must_move: Vec<String>,
    /// What stops without each part of the wanted shape.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<Loss>,
}

/// Returns whether a text is an address like `10.0.0.1:7071`.
#[must_use]
pub fn is_host_and_port(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}
