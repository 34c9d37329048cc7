//! Faults of the network between coordinators.

use std::time::Duration;

use anyhow::Result;
use rand::seq::SliceRandom;

use super::stage::Stage;
use crate::{availability::Loss, history::FaultKind, proxy::Shape};

/// Cuts off a minority.
pub(super) async fn partition_halves(stage: &mut Stage) -> Result<()> {
    let mut nodes = stage.others(&[]);
    nodes.shuffle(&mut stage.random);
    nodes.truncate((nodes.len() - 1) / 2);
    cut_off(stage, &nodes).await
}

/// Cuts off the leader.
pub(super) async fn isolate_leader(stage: &mut Stage) -> Result<()> {
    let leader = stage.leader().await;
    cut_off(stage, &[leader]).await
}

async fn cut_off(stage: &mut Stage, nodes: &[u64]) -> Result<()> {
    stage.fault(
        FaultKind::Partition,
        nodes,
        format!("nodes {nodes:?} are cut off from the others"),
    );
    stage.cluster.network().split(&[nodes]);
    stage.probe(nodes, 'a').await;
    stage.hold_without(&Loss::of(nodes)).await?;
    // Asks again, because successors have been elected by now.
    stage.probe(nodes, 'b').await;
    heal(stage)
}

pub(super) fn heal(stage: &mut Stage) -> Result<()> {
    stage.cluster.network().heal();
    stage.healed("all nodes are connected again");
    Ok(())
}

/// Cuts one direction of a connection.
pub(super) async fn one_way(stage: &mut Stage) -> Result<()> {
    let leader = stage.leader().await;
    let others = stage.others(&[leader]);
    let Some(one) = stage.one_of(&others) else {
        return Ok(());
    };
    let (pairs, text): (Vec<(u64, u64)>, String) = match stage.round % 3 {
        0 => (
            others.iter().map(|other| (*other, leader)).collect(),
            format!("node {leader} receives nothing, but can send"),
        ),
        1 => (
            others.iter().map(|other| (leader, *other)).collect(),
            format!("node {leader} receives everything, but cannot send"),
        ),
        _ => (
            vec![(leader, one)],
            format!("node {one} receives nothing from node {leader}, but can send to it"),
        ),
    };
    stage.fault(FaultKind::Partition, &[leader], text);
    for (from, to) in pairs {
        stage.cluster.network().cut(from, to);
    }
    stage.hold().await?;
    heal(stage)
}

/// Makes a node reachable only at times.
pub(super) async fn flapping(stage: &mut Stage) -> Result<()> {
    let node = stage.any_node();
    stage.fault(
        FaultKind::Network,
        &[node],
        format!("node {node} is reachable only at times"),
    );
    let election = stage.settings.timing.election_max_ms;
    // Longer than an election, so that the node starts an election each time.
    let (down, up) = (election * 3 / 2, election * 2);
    stage
        .cluster
        .network()
        .flap(node, Duration::from_millis(down), Duration::from_millis(up));
    stage.hold().await?;
    stage.hold().await?;
    heal(stage)
}

/// Loses, duplicates, delays and reorders packets.
pub(super) async fn lossy(stage: &mut Stage) -> Result<()> {
    let shape = Shape {
        loss: 0.05,
        duplicate: 0.05,
        reorder: 0.1,
        delay_ms: 2,
        jitter_ms: 10,
        ..Shape::default()
    };
    stage.fault(
        FaultKind::Network,
        &[],
        "of all packets, 5 % are lost, 5 % duplicated, 10 % reordered; all are delayed by 2 to 12 ms",
    );
    stage.cluster.network().shape_all(shape);
    stage.hold_without(&Loss::default()).await?;
    stage.hold().await?;
    heal(stage)
}
