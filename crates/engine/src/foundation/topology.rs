//! The topology: the groups of shards, and the change of the cluster's shape that is in progress.
//!
//! It is an entry in the shard of [`ShardKey::cluster`]. The nodes and the replicas are not part of it, because Raft
//! replicates them with each shard. The configuration only founds a topology.

use std::collections::{BTreeMap, BTreeSet};

use meson_consensus::{Members, NodeId, ShardId};
use meson_core::automation::Entry;
use meson_core::ids::RunId;
use meson_core::residency::{ConfinedOwners, Residency};
use meson_protocol::api::ShapeProgress;
use serde::{Deserialize, Serialize};

use super::layout::{Group, Layout, ShardKey};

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
