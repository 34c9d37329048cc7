//! Begins, shows and cancels a change of the shape.

use meson_consensus::{Member, Members, NodeId};
use meson_protocol::api::{ClusterShape, ShapeMember, ShapePlan, ShapePool};
use meson_protocol::survival::{Missing, weaknesses};

use super::{Committed, members};
use crate::cluster::shape::{PlacePlanner, Present, check_members, check_moves, losses, moves};
use crate::cluster::{monitor, other_nodes};
use crate::foundation::error::EngineError;
use crate::foundation::topology::{Change, Topology};
use crate::machine::require;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Returns the error for a request that must wait for a change.
pub(crate) fn in_progress(action: &'static str, change: &Change) -> EngineError {
    EngineError::BadInput {
        action,
        reason: format!(
            "another change is in progress ({})",
            change.progress.current
        ),
        remedy: "wait for its end, or run `mesonctl cluster cancel`".to_owned(),
    }
}

fn from_shape(listed: ShapeMember) -> (NodeId, Member) {
    let member = Member {
        addr: listed.addr,
        http: listed.http,
        region: listed.region,
        zone: listed.zone,
        ..Member::default()
    };
    (NodeId::new(listed.id), member)
}

pub(crate) fn to_shape(members: Members) -> Vec<ShapeMember> {
    let listed = |(
        node,
        Member {
            addr,
            http,
            region,
            zone,
            ..
        },
    ): (NodeId, Member)| ShapeMember {
        id: node.get(),
        addr,
        http,
        region,
        zone,
    };
    members.into_iter().map(listed).collect()
}

fn place_planner(
    node: &Node,
    present: &Members,
    change: &Change,
    may_close: Option<Vec<ShapePool>>,
    give_up: bool,
) -> PlacePlanner {
    let configured = |id: &NodeId| Some((*id, *node.reported_state(*id)?.places?));
    // A coordinator that was founded alone has its region only in its configuration.
    let region = |id: &NodeId| match present.get(id)? {
        member if member.addr.is_empty() => Some(node.reported_state(*id)?.region),
        member => Some(member.region.clone()),
    };
    PlacePlanner {
        file: node.configured(),
        nodes: present.keys().filter_map(configured).collect(),
        staying: change
            .members
            .values()
            .map(|it| it.region.clone())
            .collect(),
        leaving: change.leaving.iter().filter_map(region).collect(),
        may_close,
        give_up,
    }
}

shard_call! {
    /// Plans a change, and begins it. A repetition returns the moves that are left.
    pub(crate) struct Reshape {
        pub(crate) shape: ClusterShape,
        pub(crate) dry_run: bool,
        pub(crate) unconfine: bool,
        /// Whether the pools and stores stay as they are, even if the last member of their region leaves.
        pub(crate) keeps_places: bool,
        /// See [`PlacePlanner::may_close`].
        pub(crate) may_close: Option<Vec<ShapePool>>,
        /// See [`PlacePlanner::give_up`].
        #[serde(default)]
        pub(crate) give_up: bool,
    } -> ShapePlan;
}

impl ShardCall for Reshape {
    const ACTION: &'static str = "change the shape of the cluster";

    async fn serve(self, leader: Leader) -> Result<ShapePlan, EngineError> {
        let node = &leader.node;
        // New shards begin with the newest version.
        require(&leader.shard, node.options().newest_version).await?;
        let committed = Committed::read(&leader).await?;
        let (topology, shards) = (&committed.topology, &members::of_all_shards(node).await?);
        let present = Present { topology, shards };
        let ClusterShape {
            members,
            mut groups,
            places: stated,
        } = self.shape;
        let mut members = match &topology.change {
            Some(change) if members.is_empty() => change.members.clone(),
            // The only node of a cluster may have no address.
            _ if members.is_empty() || members == to_shape(present.members()) => present.members(),
            _ => check_members(members.into_iter().map(from_shape))?,
        };
        topology.set_folders(&mut members);
        if groups.is_empty() {
            groups = topology.widest().groups().to_vec();
        }
        let mut change = match &topology.change {
            Some(same)
                if to_shape(same.members.clone()) == to_shape(members.clone())
                    && same.layout.groups() == groups =>
            {
                same.clone()
            }
            Some(other) => return Err(in_progress(Self::ACTION, other)),
            None => {
                let mut up = monitor::states_of(node, other_nodes(node)).await;
                up.insert(node.consensus().node_id(), node.own_state());
                let before = present.members();
                check_moves(&members, &before, |it| match &up.get(&it)?.moved_to {
                    Some(moved) => Some(moved.addr.clone()),
                    None => Some(before.get(&it)?.addr.clone()),
                })?;
                let is_up = |it| up.contains_key(&it) || node.is_up(it);
                let topology = &Topology {
                    removed: node.retired(topology, &before),
                    ..topology.clone()
                };
                Present { topology, shards }
                    .plan(members, groups, is_up, node.now(), || node.random())?
            }
        };
        let problem = topology.confined.problem(&change.layout, &change.members);
        if let Some(reason) = problem.filter(|_| !self.unconfine && topology.change.is_none()) {
            let remedy = "keep its replicas there; if this data may leave, add `--unconfine` to `mesonctl cluster apply`".to_owned();
            return Err(EngineError::BadInput {
                action: Self::ACTION,
                reason,
                remedy,
            });
        }
        let (mut notes, mut recorded) = (Vec::new(), topology.places.clone());
        let has_places = !self.keeps_places && !node.options().is_drill;
        if has_places {
            let planner = place_planner(
                node,
                &present.members(),
                &change,
                self.may_close,
                self.give_up,
            );
            let (mut places, more) =
                planner.plan(topology.present_places(), &stated.unwrap_or_default())?;
            notes.extend(more);
            if topology.change.is_none() {
                // A cancelled change returns to these.
                *recorded = topology.places.with(&planner.file);
                places.unconfine = self.unconfine;
                change.places = Some(Box::new(places));
            } else if change.places.is_some() && !places.left.is_empty() {
                return Err(in_progress(Self::ACTION, &change));
            }
        }
        let left = moves(present, &change, |it| node.is_up(it));
        let wanted = change.places.as_ref().map(|it| it.wanted.open.clone());
        let open =
            (wanted.clone()).unwrap_or_else(|| topology.places.with(&node.configured()).open);
        let losses = losses(
            &change.layout,
            &change.members,
            &change.voters,
            open,
            node.options().pool_addresses.clone(),
            Missing::default(),
        );
        // A change without a move left still keeps the next one out, until the driver has ended it.
        let is_open = !left.is_empty() || topology.change.is_some();
        let plan = ShapePlan {
            change: (!self.dry_run && is_open).then_some(change.progress.id),
            moves: left.iter().map(ToString::to_string).collect(),
            warnings: [weaknesses(&losses), notes].concat(),
            losses,
            places: wanted,
            must_move: Vec::new(),
        };
        if self.dry_run || topology.change.is_some() {
            return Ok(plan);
        }
        let mut next = topology.clone();
        if plan.change.is_some() {
            change.progress.moves = left.len();
            change.progress.current.clone_from(&plan.moves[0]);
            (next.change, next.places) = (Some(change), recorded);
        } else if let Some(places) = change.places {
            // The nodes use them already, so this needs no move.
            *next.places = places.wanted;
        }
        if next != *topology {
            committed.replace(next).await?;
        }
        Ok(plan)
    }
}

shard_call! {
    /// Returns the topology and the members, with each change that was committed before.
    pub(crate) struct ReadShape {} -> (Topology, Members);
}

impl ShardCall for ReadShape {
    const ACTION: &'static str = "read the shape of the cluster";

    async fn serve(self, leader: Leader) -> Result<Self::Reply, EngineError> {
        let stored = Topology::stored(&leader.read().await?)?;
        let own = Topology::clone(&leader.node.topology());
        let topology = stored
            .map(|it| it.1)
            .filter(|it| it.revision > own.revision)
            .unwrap_or(own);
        let mut members = leader.node.consensus().members().borrow().clone();
        members.extend(leader.shard.members());
        members.retain(|node, _| !topology.removed.contains(node));
        Ok((topology, members))
    }
}

shard_call! {
    /// Ends a change. Its finished moves stay. Pools and stores open again, unless their retirement is complete.
    pub(crate) struct CancelReshape {};
}

impl ShardCall for CancelReshape {
    const ACTION: &'static str = "cancel the change";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let committed = Committed::read(&leader).await?;
        let mut next = committed.topology.clone();
        match next.change.take() {
            None => Ok(()),
            Some(change) if change.is_creating => Err(EngineError::BadInput {
                action: Self::ACTION,
                reason: "the nodes are creating new shards".to_owned(),
                remedy: "start the nodes that are down, and the change ends by itself".to_owned(),
            }),
            Some(change) => {
                // Those that have left the shard of the cluster have left all shards.
                let members = leader.shard.members();
                next.removed
                    .extend(change.leaving.iter().filter(|it| !members.contains_key(it)));
                if let Some(places) = change.places.filter(|it| it.left.is_empty()) {
                    *next.places = places.wanted;
                }
                next.confine_repairs();
                committed.replace(next).await.map(drop)
            }
        }
    }
}

shard_call! {
    /// Records that a node has left all shards.
    pub(crate) struct Forget {
        pub(crate) node: NodeId,
    };
}

impl ShardCall for Forget {
    const ACTION: &'static str = "record the removal of the node";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let committed = Committed::read(&leader).await?;
        let mut next = committed.topology.clone();
        next.removed.insert(self.node);
        committed.replace(next).await.map(drop)
    }
}
