//! Fetches the state of the other coordinators, and transfers leadership of shards that another
//! node should lead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meson_consensus::{MembershipError, NodeId, Shard};
use meson_core::units;
use meson_core::version::ClusterVersion;
use tokio::time::{Instant, MissedTickBehavior};

use super::peer_table::NodeState;
use super::placement::{Voter, position_of, successor};
use super::stall::{self, DiskState};
use super::topology::{self, LOOK_DURING_CHANGE};
use super::wire::fetch_state;
use super::{Cluster, other_nodes, time};
use crate::machine;

const FETCH_INTERVAL: Duration = Duration::from_secs(1);
/// The same while the disks may reach their reserve within a second, or this node waits for the time of the others.
const FETCH_URGENTLY: Duration = Duration::from_millis(100);
/// A node gets leadership when it has been up for this time.
const STABLE_AFTER: Duration = Duration::from_secs(3);
/// A node gets leadership only if it replies within this time.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);
/// Interval between transfers of leadership. It prevents that a failing transfer is repeated too fast.
const BALANCE_INTERVAL: Duration = Duration::from_secs(5);
/// The same while draining, because a person is waiting.
const DRAIN_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which a single node looks for its version after its start. Its first steps need it to get workers.
const FIRST_VERSION_INTERVAL: Duration = Duration::from_millis(25);
/// A replica that waits for a stalled disk answers nothing. That must not keep this node from giving up its other shards.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the engine shuts down.
pub(crate) async fn run(cluster: Cluster) {
    tokio::select! {
        biased;
        () = follow_peers(cluster.clone()) => {}
        () = stall::watch(&cluster) => {}
        () = topology::follow(&cluster) => {}
        () = time::keep(&cluster) => {}
    }
}

async fn follow_peers(cluster: Cluster) {
    let mut disk = cluster.peer_table().disk.subscribe();
    let mut fetch = tokio::time::interval(FETCH_INTERVAL);
    fetch.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut draining = cluster.peer_table().draining.subscribe();
    let mut balance_at = Instant::now() + BALANCE_INTERVAL;
    loop {
        tokio::select! {
            _ = fetch.tick() => {
                fetch_states(&cluster).await;
                cluster.leaders().observe(cluster.shards());
                let _ = tokio::time::timeout(REPLICA_TIMEOUT, update_versions(&cluster)).await;
                if cluster.peer_table().version().is_none() && other_nodes(&cluster).is_empty() {
                    fetch.reset_after(FIRST_VERSION_INTERVAL);
                } else if cluster.is_near_reserve() || cluster.doubtful_clock().is_some() {
                    fetch.reset_after(FETCH_URGENTLY);
                } else if cluster.topology().is_changing() {
                    fetch.reset_after(LOOK_DURING_CHANGE);
                }
            }
            Ok(()) = draining.changed() => balance_at = Instant::now(),
            Ok(()) = disk.changed() => balance_at = Instant::now(),
            () = tokio::time::sleep_until(balance_at) => {
                let drains = *draining.borrow();
                let _ = tokio::time::timeout(REPLICA_TIMEOUT, balance(&cluster, drains)).await;
                let is_urgent = drains || cluster.peer_table().is_stalled();
                balance_at = Instant::now() + if is_urgent { DRAIN_INTERVAL } else { BALANCE_INTERVAL };
            }
        }
    }
}

/// Returns this node, and those of the `nodes` that reply now.
pub(crate) async fn reachable_among(cluster: &Cluster, mut nodes: Vec<NodeId>) -> BTreeSet<NodeId> {
    let own = cluster.consensus().node_id();
    nodes.retain(|it| *it != own);
    states_of(cluster, nodes)
        .await
        .into_keys()
        .chain([own])
        .collect()
}

/// Returns the states of all other nodes that reply now.
pub(super) async fn current_states(cluster: &Cluster) -> BTreeMap<NodeId, NodeState> {
    states_of(cluster, other_nodes(cluster)).await
}

pub(crate) async fn states_of(
    cluster: &Cluster,
    nodes: Vec<NodeId>,
) -> BTreeMap<NodeId, NodeState> {
    let replies = nodes.into_iter().map(|node| async move {
        let state = fetch_state(cluster.peers(), node, FETCH_INTERVAL).await;
        state.ok().map(|state| (node, state))
    });
    let states = futures::future::join_all(replies).await;
    states.into_iter().flatten().collect()
}

async fn fetch_states(cluster: &Cluster) {
    let fetched = other_nodes(cluster).into_iter().map(|node| async move {
        let (sent_at, asked) = (cluster.machine_time(), Instant::now());
        // A node without a reply expires in the table.
        if let Ok(state) = fetch_state(cluster.peers(), node, FETCH_INTERVAL).await {
            let clock = cluster.options().cluster_clock.as_ref();
            if let Some((clock, reading)) = clock.zip(time::reading(&state, asked)) {
                clock.hear(node, reading, &cluster.consensus().members().borrow());
            }
            // The other node read its clock after about half of the round trip.
            let half = units::Duration(cluster.machine_time().since(sent_at).0 / 2);
            let table = cluster.peer_table();
            table.update(node, state, sent_at.after(half));
        } else if let Some(left) = FETCH_INTERVAL
            .checked_sub(asked.elapsed())
            .filter(|it| !it.is_zero())
            && let Ok(history) = cluster.peers().history(node, left).await
        {
            cluster.peer_table().update_absence(node, &history);
        }
    });
    futures::future::join_all(fetched).await;
    if let Some(clock) = &cluster.options().cluster_clock {
        clock.steer(&cluster.consensus().members().borrow());
    }
}

/// Reads the cluster version, and [sets](machine::begin) it in the shards that this node leads. A node without a
/// cluster also finishes the upgrade, because no other release has to read its commands.
async fn update_versions(cluster: &Cluster) {
    let is_alone = cluster.consensus().members().borrow().len() == 1;
    let newest = cluster.options().newest_version;
    let mut lowest: Option<ClusterVersion> = None;
    for shard in cluster.consensus().shards() {
        let leadership = *shard.leadership().borrow();
        let version = if leadership.local {
            machine::begin(shard, leadership.term, newest, is_alone)
                .await
                .map(Some)
        } else if cluster.leaders().has_replica(shard) {
            machine::stored_version(shard).await
        } else {
            Ok(None)
        };
        match version {
            Ok(Some(version)) => {
                lowest = Some(lowest.map_or(version, |lowest| lowest.min(version)));
            }
            Ok(None) => {}
            Err(error) => {
                tracing::debug!(shard = %shard.id(), %error, "cannot read the cluster version");
            }
        }
    }
    cluster.peer_table().set_version(lowest);
}

async fn balance(cluster: &Cluster, drains: bool) {
    let (own, is_stalled) = (
        cluster.consensus().node_id(),
        cluster.peer_table().is_stalled(),
    );
    let led = cluster.consensus().shards().iter().filter(|shard| {
        let now = *shard.leadership().borrow();
        // A stalled node may have won an election, and never applied its first entry.
        now.local || (is_stalled && now.leader == Some(own))
    });
    futures::future::join_all(led.map(|shard| balance_shard(cluster, shard, drains))).await;
}

async fn balance_shard(cluster: &Cluster, shard: &Shard, drains: bool) {
    let (own, all) = (cluster.consensus().node_id(), shard.status().voters);
    let yields = cluster.is_stalled_among(&all) || cluster.stand_in_for(own, &all).is_some();
    // The election would wait for slow disks too, and a snapshot on its way would begin again.
    if (cluster.peer_table().is_stalled() || shard.fills_replica()) && !yields && !drains {
        return;
    }
    let mut voters = voters(cluster, shard, drains, yields);
    let drains = drains || yields;
    let home = cluster.leading_region(shard.id());
    let (number, home) = (shard.id().get(), home.as_deref());
    let planned = cluster.topology().leaders.get(&number).copied();
    let position = planned.and_then(|it| position_of(it, home, &voters));
    while let Some(next) = successor(position.unwrap_or(number), home, own, drains, &voters) {
        // If the next leader is down, the shard has no leader until the next election. So check it
        // first.
        if fetch_state(cluster.peers(), next, CHECK_TIMEOUT)
            .await
            .is_err()
        {
            return;
        }
        let Err(error) = shard.transfer(next).await else {
            tracing::info!(shard = %shard.id(), to = %next, drains, "transferring leadership");
            return;
        };
        tracing::debug!(shard = %shard.id(), %error, "cannot transfer leadership");
        if !matches!(error, MembershipError::Behind { .. }) {
            return;
        }
        for voter in &mut voters {
            voter.can_lead &= voter.node != next;
        }
    }
}

fn voters(cluster: &Cluster, shard: &Shard, drains: bool, yields: bool) -> Vec<Voter> {
    let own = cluster.consensus().node_id();
    let (members, all) = (shard.members(), shard.status().voters);
    let can_lead = |voter: NodeId| {
        if voter == own {
            return !drains && !yields;
        }
        cluster.peer_table().get(voter).is_some_and(|peer| {
            // A draining leader accepts any node that makes progress.
            let is_fit = match peer.state.disk {
                DiskState::Well => drains || yields || peer.up_for >= STABLE_AFTER,
                DiskState::Slow => drains,
                DiskState::Stalled => false,
            };
            // The leader of a shard needs the stores, for example to reuse results.
            is_fit && !peer.state.draining && cluster.stand_in_for(voter, &all).is_none()
        })
    };
    all.iter()
        .copied()
        .map(|voter| Voter {
            node: voter,
            region: members
                .get(&voter)
                .map(|member| member.region.clone())
                .unwrap_or_default(),
            can_lead: can_lead(voter),
        })
        .collect()
}
