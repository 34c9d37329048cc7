//! Kills and stops coordinators.

use std::time::Duration;

use anyhow::Result;
use nix::sys::signal::Signal;
use rand::{RngExt, seq::SliceRandom};

use super::stage::Stage;
use crate::availability::Loss;
use crate::history::FaultKind;

/// Changes of a clock in seconds, from negligible to most of a day. Certificates limit the way back: they are
/// only slightly older than the cluster.
const JUMPS: [i64; 6] = [-3_000, -600, -20, 20, 7_200, 72_000];

/// One of this many restarts is killed again while it opens its data.
const AGAIN: u32 = 3;

/// Kills the leader.
pub(super) async fn leader_kill(stage: &mut Stage) -> Result<()> {
    let node = stage.leader().await;
    kill(stage, node).await
}

/// Kills a random node.
pub(super) async fn random_kill(stage: &mut Stage) -> Result<()> {
    let node = stage.any_node();
    kill(stage, node).await?;
    if stage.random.random_ratio(1, AGAIN) {
        stage.a_while(1_000).await?;
        kill(stage, node).await?;
    }
    Ok(())
}

async fn kill(stage: &mut Stage, node: u64) -> Result<()> {
    stage.has_work(node).await?;
    let leads = stage.cluster.leaders().await.led_by(node);
    let text = format!("SIGKILL for node {node}, which leads {leads} shards");
    stage.kill(&[node], text).await?;
    stage.hold_without(&Loss::of(&[node])).await?;
    stage.start_again(node)
}

/// Cuts the power of the leader.
pub(super) async fn power_cut(stage: &mut Stage) -> Result<()> {
    let node = stage.leader().await;
    stage.has_work(node).await?;
    stage.fault(
        FaultKind::Kill,
        &[node],
        format!("node {node} loses its power"),
    );
    let sockets = stage.cluster.cut_power(node).await?;
    stage.hold_without(&Loss::of(&[node])).await?;
    drop(sockets);
    stage.start_again(node)
}

/// Kills all nodes.
pub(super) async fn kill_all(stage: &mut Stage) -> Result<()> {
    let nodes = stage.cluster.running();
    stage.kill(&nodes, "SIGKILL for all nodes").await?;
    stage.a_while(1_000).await?;
    for node in &nodes {
        stage.cluster.start_node(*node)?;
    }
    stage.healed("all nodes were started again");
    Ok(())
}

/// Kills a majority of the nodes.
pub(super) async fn majority_kill(stage: &mut Stage) -> Result<()> {
    let mut nodes = stage.others(&[]);
    nodes.shuffle(&mut stage.random);
    nodes.truncate(nodes.len() / 2 + 1);
    nodes.sort_unstable();
    let text = format!("SIGKILL for a majority: nodes {nodes:?}");
    stage.kill(&nodes, text).await?;
    stage.hold_without(&Loss::of(&nodes)).await?;
    for node in &nodes {
        stage.cluster.start_node(*node)?;
    }
    stage.healed("the nodes were started again");
    Ok(())
}

/// Stops the leader for a while.
pub(super) async fn pause(stage: &mut Stage) -> Result<()> {
    let node = stage.leader().await;
    stage.fault(
        FaultKind::Pause,
        &[node],
        format!("SIGSTOP for node {node}"),
    );
    stage.cluster.signal_node(node, Signal::SIGSTOP)?;
    stage.hold_without(&Loss::of(&[node])).await?;
    stage.cluster.signal_node(node, Signal::SIGCONT)?;
    stage.healed(format!("SIGCONT for node {node}"));
    // The node now acts on its old state. This must happen before the checks.
    stage.pass(Duration::from_millis(500)).await
}

/// Sets the clock of the leader or another node, and corrects it later.
pub(super) async fn clock_jump(stage: &mut Stage) -> Result<()> {
    let node = if stage.random.random_ratio(2, 3) {
        stage.leader().await
    } else {
        stage.any_node()
    };
    let seconds = JUMPS[stage.random.random_range(0..JUMPS.len())];
    stage.fault(
        FaultKind::Clock,
        &[node],
        format!("the clock of node {node} is changed by {seconds:+} s"),
    );
    stage.cluster.set_clock(node, seconds)?;
    stage.hold().await?;
    stage.cluster.set_clock(node, 0)?;
    stage.healed(format!("the clock of node {node} is correct again"));
    Ok(())
}
