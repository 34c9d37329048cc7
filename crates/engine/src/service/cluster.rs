//! Shows the nodes and shards of the cluster, and changes leaders and the cluster version.

use std::time::Duration;

use meson_consensus::{Member, NodeId, Shard, ShardId};
use meson_core::version::ClusterVersion;
use meson_protocol::api::{ClusterView, Loss, NodeView, PartKind, RepairView, ShardView};
use meson_protocol::survival::Leaving;

use super::Engine;
use crate::cluster::monitor::reachable_among;
use crate::cluster::shape::losses;
use crate::cluster::stall::{DiskState, STALLED};
use crate::cluster::{other_nodes, upgrade, wire};
use crate::foundation::boxed;
use crate::foundation::error::{EngineError, listed};
use crate::foundation::options::DRILL;
use crate::jobs::migration::RaiseVersion;
use crate::jobs::reshape::members::membership_result;
use crate::routing::{Leader, ShardCall, shard_call};

/// Time limit for a transfer of leadership.
pub(super) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);

impl Engine {
    /// Returns the nodes and shards that this coordinator knows.
    #[must_use]
    pub fn cluster(&self) -> ClusterView {
        let (shards, leaders) = (self.node.shards(), self.node.leaders());
        let view = |(shard, leader): (&Shard, Option<NodeId>)| {
            let (status, lead) = (shard.status(), leaders.lead(shard));
            let replicas = if leaders.has_replica(shard) {
                status.replicas
            } else {
                lead.voters
            };
            ShardView {
                id: shard.id().get(),
                leader: leader.map(NodeId::get),
                term: lead.term,
                replicas: replicas.into_iter().map(NodeId::get).collect(),
                commit_index: status.commit_index.map_or(0, |index| index.get()),
            }
        };
        let topology = self.node.topology();
        let drill = self.node.options().is_drill.then(|| DRILL.to_owned());
        let is_cut_off = self.node.is_cut_off();
        let cut_off = is_cut_off.then(|| {
            format!(
                "this coordinator, node {}, sees no majority of replicas; the others are down, or they work without it; \
                 ask another coordinator",
                self.node.consensus().node_id()
            )
        });
        ClusterView {
            is_cut_off,
            groups: topology.layout.groups().to_vec(),
            change: topology.change.as_ref().map(|it| it.progress.clone()),
            problems: cut_off
                .into_iter()
                .chain(self.node.shape_problems())
                .chain(self.repair_problems())
                .chain(self.verifier.problems())
                .chain(self.node.reserve_problem())
                .chain(self.own_warnings())
                .chain(self.node.missing_copies().problems_with_names())
                .chain(drill)
                .collect(),
            stores: self.store_views(),
            shells: None,
            nodes: self.node_views(),
            version: self.node.peer_table().version().map(|version| version.0),
            next_version: self.next_version().map(|version| version.0),
            shards: shards
                .iter()
                .zip(leaders.working(shards))
                .map(view)
                .collect(),
        }
    }

    /// Returns what stops without each part of the cluster, together with the replicas that are missing now.
    #[boxed]
    pub async fn losses(&self) -> Vec<Loss> {
        let missing = self.node.missing().await;
        let ClusterView { nodes, shards, .. } = self.cluster();
        let member = |node: &NodeView| Member {
            region: node.region.clone(),
            zone: node.zone.clone(),
            ..Member::default()
        };
        let members = nodes.iter().map(|it| (NodeId::new(it.id), member(it)));
        let voters = |shard: ShardView| shard.replicas.into_iter().map(NodeId::new).collect();
        let voters = Vec::from_iter(shards.into_iter().map(voters));
        let topology = self.node.topology();
        let places = topology.present_places().with(&self.node.configured()).open;
        let mut losses = losses(
            &topology.layout,
            &members.collect(),
            &voters,
            places,
            self.node.options().pool_addresses.clone(),
            missing.clone(),
        );
        for loss in losses.iter_mut().filter(|it| it.kind == PartKind::Node) {
            let danger = |node: &u64| {
                self.node
                    .danger(NodeId::new(*node), Leaving::Stop, &missing)
            };
            loss.danger = loss.nodes.first().map(danger);
        }
        losses
    }

    /// Returns the warnings about the stores and certificates of this node, with its number.
    fn own_warnings(&self) -> Vec<String> {
        let node = self.node.consensus().node_id();
        let sources = self.node.options().warnings.iter();
        sources
            .flat_map(|it| it.borrow().to_vec())
            .filter(|it| it.as_str() != DRILL)
            .map(|it| format!("node {node}: {it}"))
            .collect()
    }

    /// Returns the cluster version to which an operator can raise the cluster now.
    fn next_version(&self) -> Option<ClusterVersion> {
        let next = self.node.options().newest_version;
        let has = self.node.peer_table().version()?;
        (has < next && upgrade::is_possible(&self.node, next)).then_some(next)
    }

    fn node_views(&self) -> Vec<NodeView> {
        let (own, options) = (self.node.consensus().node_id(), self.node.options());
        let mut members = self.node.consensus().members().borrow().clone();
        // The committed data about this node may be outdated.
        let this = members.entry(own).or_default();
        this.region.clone_from(&options.region);
        this.http.clone_from(&options.http_addr);
        let links = self.node.leaders().links();
        members
            .into_iter()
            .map(|(node, member)| {
                let link = links.iter().find(|link| link.node == node);
                let round_trip = link.and_then(|link| link.round_trip);
                let stalled = self
                    .node
                    .reported_state(node)
                    .filter(|it| it.disk == DiskState::Stalled);
                NodeView {
                    id: node.get(),
                    region: member.region,
                    zone: member.zone,
                    addr: member.http,
                    state: self.state_of(node).to_owned(),
                    version: self.node.reported_state(node).map(|state| state.version),
                    clock_ahead_ms: (node != own)
                        .then(|| self.node.peer_table().get(node))
                        .flatten()
                        .map(|peer| peer.clock_ahead_ms),
                    last_repair: self
                        .node
                        .topology()
                        .repairs
                        .get(&node)
                        .map(|it| RepairView {
                            at: it.at.to_rfc3339(),
                            reason: it.reason.clone(),
                        }),
                    rtt_ms: round_trip.map(|time| time.as_secs_f64() * 1e3),
                    problem: link
                        .and_then(|link| link.problem.clone())
                        .or(stalled.map(|_| STALLED.to_owned())),
                }
            })
            .collect()
    }

    /// Raises the cluster version to the newest one that this release supports, and returns it.
    /// After that no coordinator can go back to the previous release.
    ///
    /// # Errors
    /// A coordinator is down, or its release does not support the version.
    #[boxed]
    pub async fn upgrade(&self) -> Result<ClusterVersion, EngineError> {
        let to = self.node.options().newest_version;
        upgrade::check(&self.node, to).await?;
        for shard in self.node.shards() {
            self.node.call_shard(shard, RaiseVersion { to }).await?;
        }
        tracing::info!(version = %to, "cluster version raised");
        self.node.peer_table().set_version(Some(to));
        Ok(to)
    }

    pub(super) fn state_of(&self, node: NodeId) -> &'static str {
        match self.node.reported_state(node) {
            Some(state) if state.draining => "draining",
            Some(_) => "up",
            None => "down",
        }
    }

    /// Transfers leadership of a shard to one of its voters, and waits until this is done.
    ///
    /// # Errors
    /// The shard does not exist, the node is down or not a voter, or the transfer failed.
    #[boxed]
    pub async fn transfer(&self, shard: u16, to: NodeId) -> Result<(), EngineError> {
        let action = TransferLeadership::ACTION;
        let shard = self.shard(shard, action)?;
        // On an idle shard, a voter that is down has the whole log. The leader would step down for it in vain.
        let is_member = self.check_member(to, action).is_ok();
        if is_member && !reachable_among(&self.node, vec![to]).await.contains(&to) {
            let reason = format!("node {to} does not answer; start it, or choose another node");
            return Err(EngineError::Unavailable { action, reason });
        }
        let call = TransferLeadership { to };
        self.node.call_shard(&shard, call).await?;
        let transferred = self.node.leaders().wait_for(&shard, |it| it == to);
        let transferred = tokio::time::timeout(TRANSFER_TIMEOUT, transferred).await;
        transferred.map(drop).map_err(|_| EngineError::Unavailable {
            action,
            reason: format!("node {to} did not become the leader; it may be down or behind"),
        })
    }

    /// Starts or ends drain mode of a node. A draining node leads no shard, but keeps its replicas.
    /// Drain mode ends when the node restarts.
    ///
    /// # Errors
    /// The node does not exist or is unreachable.
    #[boxed]
    pub async fn drain(&self, node: NodeId, on: bool) -> Result<(), EngineError> {
        if node == self.node.consensus().node_id() {
            self.node.drain(on);
            return Ok(());
        }
        self.check_member(node, "drain the node")?;
        wire::drain(self.node.peers(), node, on, self.node.timing().call).await
    }

    /// Drains this node before it shuts down. Waits until it leads no shard, or until `limit` is over.
    #[boxed]
    pub async fn leave(&self, limit: Duration) {
        let is_known = |node| self.node.peer_table().get(node).is_some();
        if !other_nodes(&self.node).into_iter().any(is_known) {
            return;
        }
        self.node.drain(true);
        let empty = async {
            for shard in self.node.consensus().shards() {
                let _ = shard.leadership().wait_for(|now| !now.local).await;
            }
        };
        if tokio::time::timeout(limit, empty).await.is_err() {
            let left = self.node.led_shards();
            tracing::warn!(
                shards = ?left,
                "cannot transfer leadership of all shards in time; their voters will elect new leaders"
            );
        }
    }

    pub(super) fn shard(&self, shard: u16, action: &'static str) -> Result<Shard, EngineError> {
        let consensus = self.node.consensus();
        consensus
            .shard(ShardId::new(shard))
            .ok_or_else(|| EngineError::BadInput {
                action,
                reason: format!("shard {shard} does not exist"),
                remedy: format!("use a number from 0 to {}", consensus.shards().len() - 1),
            })
    }

    pub(super) fn check_member(
        &self,
        node: NodeId,
        action: &'static str,
    ) -> Result<(), EngineError> {
        let members = self.node.consensus().members();
        let members = members.borrow();
        if members.contains_key(&node) {
            return Ok(());
        }
        Err(EngineError::BadInput {
            action,
            reason: format!("node {node} does not exist"),
            remedy: format!("the nodes of the cluster are {}", listed(members.keys())),
        })
    }
}

shard_call! {
    pub(super) struct TransferLeadership as Transfer {
        to: NodeId,
    };
}

impl ShardCall for TransferLeadership {
    const ACTION: &'static str = "transfer leadership";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        membership_result(leader.shard.transfer(self.to).await, Self::ACTION)
    }
}
