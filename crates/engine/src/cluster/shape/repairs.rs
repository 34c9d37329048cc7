//! Plans the repair of a node: each of its replicas is added again, in a new data folder.

use std::collections::BTreeSet;

use meson_consensus::{FolderId, Member, NodeId, ShardId};
use meson_core::units::Timestamp;

use super::{Replicas, is_eligible};
use crate::foundation::layout::ShardKey;
use crate::foundation::topology::{Repair, Topology};

impl Topology {
    /// Returns the repair of a node that is out of service, or why it must wait. `shards` has the answer of each leader that a
    /// majority has just confirmed.
    pub(crate) fn plan_repair(
        &self,
        node: NodeId,
        shards: &[Option<Replicas>],
        (incarnation, reason): (String, String),
        at: Timestamp,
    ) -> Result<Repair, String> {
        let unfinished = self.unfinished_repair(node);
        let listed = shards.iter().flatten().find_map(|it| it.members.get(&node));
        let member = listed.or(unfinished.map(|it| &it.member));
        let member = member
            .filter(|_| !self.is_leaving(node))
            .ok_or("it is leaving the cluster")?;
        let mut left = unfinished.map_or_else(BTreeSet::new, |it| it.left.clone());
        for (shard, replicas) in (0..).zip(shards) {
            let group = self.group(ShardId::new(shard));
            match replicas {
                Some(replicas) => left.extend(replicas.voters.contains(&node).then_some(shard)),
                None if self.change.is_none()
                    && group.is_some_and(|it| !is_eligible(it, node, member)) => {}
                None => return Err(format!("shard {shard} has no majority without it")),
            }
        }
        // A change may be making the former folder a voter right now.
        if let Some(change) = &self.change {
            for shard in 0..self.created_shards() {
                let voters = change.members_of(shard);
                if !voters.contains_key(&node) {
                    continue;
                }
                if shard >= self.layout.shards() && voters.len() < 3 {
                    return Err(format!("shard {shard} cannot be created without it"));
                }
                left.insert(shard);
            }
        }
        let member = Member {
            folder: FolderId::new(self.revision + 1),
            ..member.clone()
        };
        Ok(Repair {
            member,
            incarnation,
            reason,
            at,
            left,
        })
    }

    /// Returns the replicas that can be rebuilt now, with the shard of the cluster first. Shards that a change creates wait for
    /// its end.
    pub(crate) fn due_repairs(&self, is_up: impl Fn(NodeId) -> bool) -> Vec<(NodeId, u16)> {
        let mut due = Vec::new();
        for (node, repair) in &self.repairs {
            if is_up(*node) && !self.is_leaving(*node) {
                due.extend(
                    repair
                        .left
                        .range(..self.layout.shards())
                        .map(|it| (*node, *it)),
                );
            }
        }
        due.sort_by_key(|(_, shard)| *shard != self.shard_of(&ShardKey::cluster()).get());
        due
    }

    /// Keeps repairs from copying data to nodes on which only a cancelled change wanted it.
    pub(crate) fn confine_repairs(&mut self) {
        for (node, Repair { member, left, .. }) in &mut self.repairs {
            let group = |shard: &u16| self.layout.group(ShardId::new(*shard));
            left.retain(|it| group(it).is_some_and(|it| is_eligible(it, *node, member)));
        }
    }

    /// Returns the nodes whose replicas of a shard are not rebuilt yet.
    pub fn awaiting_repair(&self, shard: ShardId) -> impl Iterator<Item = NodeId> {
        let waiting = self
            .repairs
            .iter()
            .filter(move |(_, it)| it.left.contains(&shard.get()));
        waiting.map(|(node, _)| *node)
    }

    fn is_leaving(&self, node: NodeId) -> bool {
        self.removed.contains(&node)
            || self
                .change
                .as_ref()
                .is_some_and(|it| !it.members.contains_key(&node))
    }
}
