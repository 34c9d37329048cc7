//! The topology: the groups of shards, the pools and stores, and the change of the cluster's shape that is in progress.
//!
//! It is an entry in the shard of [`ShardKey::cluster`]. The nodes and the replicas are not part of it, because Raft
//! replicates them with each shard. The configuration only founds a topology.

use std::collections::{BTreeMap, BTreeSet};

use meson_consensus::{FolderId, Member, Members, NodeId, ShardId};
use meson_core::automation::Entry;
use meson_core::ids::RunId;
use meson_core::residency::{ConfinedOwners, Residency};
use meson_core::units::Timestamp;
use meson_protocol::api::ShapeProgress;
use serde::{Deserialize, Serialize};

use super::layout::{Group, Layout, ShardKey};
use super::places::{PlaceChange, Places};

/// The voters of a shard.
pub(crate) type Voters = BTreeSet<NodeId>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// Increases with each new value. 0: it comes from the configuration, and is not stored yet.
    pub(crate) revision: u64,
    pub(crate) layout: Layout,
    /// The node that should lead each shard of the groups with `replicas`.
    pub(crate) leaders: BTreeMap<u16, NodeId>,
    /// Nodes that have left the cluster; see [`ConsensusNode::set_removed`](meson_consensus::ConsensusNode::set_removed).
    pub(crate) removed: BTreeSet<NodeId>,
    pub(crate) change: Option<Change>,
    /// The id of the last change that was finished.
    pub(crate) finished: u64,
    #[serde(default)]
    pub(crate) confined: Confined,
    /// The last repair of each node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) repairs: BTreeMap<NodeId, Repair>,
    /// Without the change that is in progress; see [`Self::present_places`].
    #[serde(default, skip_serializing_if = "Places::is_empty")]
    pub(crate) places: Box<Places>,
}

/// The replacement of a node's data folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Repair {
    /// The node with its new folder, whose number is the revision of the grant.
    pub(crate) member: Member,
    pub(crate) incarnation: String,
    pub(crate) reason: String,
    pub(crate) at: Timestamp,
    /// The shards whose replicas are not rebuilt yet.
    pub(crate) left: BTreeSet<u16>,
}

/// What must stay in its regions. It is a part of the topology, so no change can begin without seeing it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Confined {
    pub(crate) owners: ConfinedOwners,
    /// The regions that all confined runs of a group allow, by its index. They stay after the deletion of these runs, because the
    /// log and the cached results of the group still have their data.
    pub(crate) groups: BTreeMap<usize, Residency>,
}

/// The wanted shape of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change {
    pub(crate) members: Members,
    /// The nodes that were members before, and are not in `members`.
    pub(crate) leaving: BTreeSet<NodeId>,
    pub(crate) layout: Layout,
    /// By shard.
    pub(crate) voters: Vec<Voters>,
    pub(crate) leaders: BTreeMap<u16, NodeId>,
    /// Whether the nodes create the new shards. From then on, their first voters must stay the same.
    pub(crate) is_creating: bool,
    /// Its id is the revision in which it began.
    pub(crate) progress: ShapeProgress,
    /// `None`: the pools and stores stay as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) places: Option<Box<PlaceChange>>,
}

impl Entry for Topology {
    const TABLE: &'static str = "cluster/";
}

impl Topology {
    /// The name of the entry.
    pub(crate) const NAME: &str = "topology";

    /// Returns a topology that is not stored yet, and has no preferred leaders.
    #[must_use]
    pub fn of(layout: Layout) -> Self {
        Self {
            revision: 0,
            layout,
            leaders: BTreeMap::new(),
            removed: BTreeSet::new(),
            change: None,
            finished: 0,
            confined: Confined::default(),
            repairs: BTreeMap::new(),
            places: Box::default(),
        }
    }

    pub(crate) fn place_change(&self) -> Option<&PlaceChange> {
        self.change.as_ref()?.places.as_deref()
    }

    /// Returns the pools and stores that count now. So a cancelled change opens again what it has closed.
    pub(crate) fn present_places(&self) -> &Places {
        self.place_change().map_or(&*self.places, |it| &it.wanted)
    }

    /// Returns the only data folder that a node may use.
    pub(crate) fn folder_of(&self, node: NodeId) -> FolderId {
        self.repairs
            .get(&node)
            .map(|it| it.member.folder)
            .unwrap_or_default()
    }

    pub(crate) fn unfinished_repair(&self, node: NodeId) -> Option<&Repair> {
        self.repairs
            .get(&node)
            .filter(|it| !it.left.is_empty() && !self.removed.contains(&node))
    }

    #[must_use]
    pub fn is_repairing(&self, node: NodeId) -> bool {
        self.unfinished_repair(node).is_some()
    }

    /// Returns whether a change or a repair is in progress.
    pub(crate) fn is_changing(&self) -> bool {
        self.change.is_some() || self.repairs.keys().any(|it| self.is_repairing(*it))
    }

    /// Gives each member its present folder.
    pub fn set_folders(&self, members: &mut Members) {
        for (node, member) in members {
            member.folder = self.folder_of(*node);
        }
    }

    /// Returns the groups that take runs.
    #[must_use]
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    #[must_use]
    pub fn is_stored(&self) -> bool {
        self.revision > 0
    }

    pub(crate) fn limits_replicas(&self) -> bool {
        self.layout.groups().iter().any(|it| it.replicas.is_some())
    }

    /// Returns the shard that should get no runs with generated ids. All `nodes` have a replica of it, so each would pay for
    /// these runs. `None`: the other shards have as many replicas, or are too few to give each node one to lead.
    pub(crate) fn spared_shard(&self, nodes: usize) -> Option<ShardId> {
        let first = self.layout.groups().first()?;
        let is_spared = usize::from(first.replicas?) < nodes && nodes < usize::from(first.shards);
        is_spared.then(|| self.shard_of(&ShardKey::cluster()))
    }

    /// Returns whether it was replaced since the founding of the cluster.
    pub(crate) fn has_changed(&self) -> bool {
        self.revision > 1
    }

    #[must_use]
    pub fn removed(&self) -> &BTreeSet<NodeId> {
        &self.removed
    }

    /// Returns the layout with the groups that a change adds. Another node may use them before this one knows that.
    pub(crate) fn widest(&self) -> &Layout {
        self.change.as_ref().map_or(&self.layout, |it| &it.layout)
    }

    /// Returns the number of shards that a node must open.
    #[must_use]
    pub fn shards_to_open(&self) -> u16 {
        self.widest().shards()
    }

    /// Returns the number of shards that may have a log.
    #[must_use]
    pub fn created_shards(&self) -> u16 {
        let creating = self.change.as_ref().filter(|it| it.is_creating);
        creating.map_or(&self.layout, |it| &it.layout).shards()
    }

    pub(crate) fn shard_of(&self, key: &ShardKey) -> ShardId {
        match key.is_run() {
            true => self.widest().shard_of(key),
            false => self.layout.shard_of(key),
        }
    }

    /// See [`Layout::ending_of`].
    pub(crate) fn ending_of<'r>(&self, run: &'r RunId) -> &'r str {
        self.widest().ending_of(run)
    }

    pub(crate) fn group(&self, shard: ShardId) -> Option<&Group> {
        (self.layout.group(shard)).or_else(|| self.widest().group(shard))
    }
}

impl Change {
    /// Returns the wanted voters of a shard, with their records.
    pub(crate) fn members_of(&self, shard: u16) -> Members {
        let voters = self.voters.get(usize::from(shard));
        let mut members = self.members.clone();
        members.retain(|node, _| voters.is_some_and(|it| it.contains(node)));
        members
    }
}
