//! Plans a change of the cluster's shape. Everything here is pure.
//!
//! ```text
//!   wanted nodes and groups ──► check ──► replicas ──► Change ──► moves ──► reshape, which carries them out
//!                                            ▲                      ▲
//!                                            └── present replicas ──┘
//! ```
//!
//! * [`check`]: refuses a shape that the cluster cannot have. [`mod@losses`]: what stops without each of its parts.
//! * [`replicas`]: selects the voters and the leader of each shard. [`repairs`]: the replicas of a node that has lost its data.
//! * [`mod@moves`]: lists what is left to do. [`residency`]: finds confined data that would leave its regions.
//! * [`places`]: opens and closes pools and stores.

mod check;
mod losses;
mod moves;
mod places;
mod repairs;
mod replicas;
mod residency;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use meson_consensus::{Members, NodeId, ShardId};
use meson_core::units::Timestamp;
use meson_protocol::api::ShapeProgress;
use serde::{Deserialize, Serialize};

pub use self::check::{check_groups, check_members};
pub(crate) use self::check::{check_moves, lacking};
pub use self::losses::losses;
pub(crate) use self::moves::{Move, moves};
pub(crate) use self::places::{PlacePlanner, must_move, needs_pool, targets};
pub(crate) use self::replicas::is_eligible;
pub(crate) use self::residency::outsider;
use crate::foundation::layout::{Group, Layout, ShardKey};
use crate::foundation::shape_error::ShapeError;
use crate::foundation::topology::{Change, Topology, Voters};

/// The present membership of a shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replicas {
    pub(crate) voters: Voters,
    /// Voters and learners.
    pub(crate) members: Members,
}

/// The present state of a cluster.
#[derive(Clone, Copy)]
pub(crate) struct Present<'a> {
    pub(crate) topology: &'a Topology,
    /// By shard, for the groups that take runs.
    pub(crate) shards: &'a [Replicas],
}

impl Present<'_> {
    /// Returns the voters of all shards. The shard of the cluster has the newest records.
    ///
    /// A cancelled change can leave a learner, perhaps with a wrong address. It never was a member, so its number stays free.
    pub(crate) fn members(self) -> Members {
        let own = self.shards.get(usize::from(self.cluster_shard()));
        let all = self.shards.iter().chain(own);
        let voters = all.flat_map(|it| {
            it.members
                .iter()
                .filter(|(node, _)| it.voters.contains(node))
        });
        // A node may vote in no shard for a moment of its repair.
        let repairs = self.topology.repairs.iter();
        let repairs = repairs.filter(|(node, _)| self.topology.is_repairing(**node));
        repairs
            .map(|(node, it)| (node, &it.member))
            .chain(voters)
            .map(|(node, member)| (*node, member.clone()))
            .collect()
    }

    fn cluster_shard(self) -> u16 {
        self.topology.shard_of(&ShardKey::cluster()).get()
    }

    /// Returns the change that leads to these nodes and groups. The nodes must have passed [`check_members`].
    pub(crate) fn plan(
        self,
        members: Members,
        groups: Vec<Group>,
        is_up: impl Fn(NodeId) -> bool,
        now: Timestamp,
        random: impl FnMut() -> u32,
    ) -> Result<Change, ShapeError> {
        let layout = self.topology.layout.next(groups, now, random)?;
        let before = self.members();
        check::succession(&members, &self.topology.removed)?;
        check::first_group(layout.groups())?;
        check_groups(layout.groups(), Some(&members))?;
        // A new node answers only after it was added.
        let down = before.keys().copied().filter(|it| !is_up(*it)).collect();
        let present = self.shards.iter().map(|it| it.voters.clone());
        let voters = replicas::place(&layout, &members, present.collect(), &down);
        let leaving = before.into_keys().filter(|it| !members.contains_key(it));
        Ok(Change {
            leaving: leaving.collect(),
            leaders: replicas::leaders(&layout, &members, &voters),
            members,
            layout,
            voters,
            is_creating: false,
            places: None,
            progress: ShapeProgress {
                id: self.topology.revision + 1,
                ..ShapeProgress::default()
            },
        })
    }
}

impl Topology {
    /// Returns the topology of a new cluster with these nodes, and the first voters of its shards.
    #[must_use]
    pub fn found(layout: Layout, members: &Members) -> (Self, BTreeMap<ShardId, BTreeSet<NodeId>>) {
        let voters = replicas::place(&layout, members, Vec::new(), &Voters::new());
        let topology = Self {
            leaders: replicas::leaders(&layout, members, &voters),
            ..Self::of(layout)
        };
        (topology, (0..).map(ShardId::new).zip(voters).collect())
    }

    /// Returns the topology of a cluster that continues from a backup with this one. `configured` comes from the configuration
    /// of the new cluster. All its nodes get the same result.
    ///
    /// # Errors
    /// The configuration has other numbers of groups or shards.
    pub fn restored(&self, configured: &Self, taken_at: Timestamp) -> Result<Self, ShapeError> {
        let (groups, has) = (configured.layout.groups(), self.layout.groups().len());
        if groups.len() != has {
            let cause = format!(
                "the backup has {has} groups of shards, but the configuration has {}",
                groups.len()
            );
            return Err(ShapeError::new(
                "cluster.group",
                cause,
                "use the groups of the backup",
            ));
        }
        Ok(Self {
            revision: self.revision + 1,
            layout: self.layout.next(groups.to_vec(), taken_at, || 0)?,
            confined: self.confined.clone(),
            places: Box::new(self.places.restored()),
            ..configured.clone()
        })
    }

    /// Returns the topology after its change is finished.
    pub(crate) fn after(&self, change: &Change, now: Timestamp) -> Self {
        let mut layout = change.layout.clone();
        layout.begin(self.layout.generation(), now);
        // Only a change with `unconfine` releases a group.
        let mut confined = self.confined.clone();
        confined.release(&layout, &change.members);
        let mut repairs = self.repairs.clone();
        for (node, repair) in &mut repairs {
            repair
                .left
                .retain(|it| change.members_of(*it).contains_key(node));
        }
        let places = change
            .places
            .as_ref()
            .map_or(&*self.places, |it| &it.wanted);
        Self {
            places: Box::new(places.clone()),
            confined,
            repairs,
            revision: self.revision,
            layout,
            leaders: change.leaders.clone(),
            removed: &self.removed | &change.leaving,
            change: None,
            finished: change.progress.id,
        }
    }
}
