//! Replaces coordinators by those of another release.

use std::time::Duration;

use anyhow::{Result, ensure};
use rand::{RngExt, seq::SliceRandom};

use super::{processes::leader_kill, stage::Stage};
use crate::history::FaultKind;

/// One of this many coordinators is killed once more while both releases are in the cluster.
const KILLED: u32 = 3;

/// Replaces the release of all coordinators, one after the other. Odd rounds install the current release,
/// even rounds the previous one. If the last round is odd, the upgrade is finished, and there is no way back.
pub(super) async fn upgrade(stage: &mut Stage) -> Result<()> {
    let previous = stage.round.is_multiple_of(2);
    let release = if previous { "previous" } else { "current" };
    let mut nodes = stage.others(&[]);
    nodes.shuffle(&mut stage.random);
    let limit = Duration::from_millis(stage.settings.recover_ms);
    for node in nodes {
        stage.fault(
            FaultKind::Upgrade,
            &[node],
            format!("node {node} gets the {release} release"),
        );
        let has_ended = stage.cluster.stop_node(node).await?;
        ensure!(has_ended, "node {node} did not end after SIGTERM");
        stage.cluster.install(node, previous);
        stage.cluster.start_node(node)?;
        stage.cluster.wait_healthy(node, limit).await?;
        if stage.random.random_ratio(1, KILLED) {
            stage.cluster.kill_node(node).await?;
            stage.cluster.start_node(node)?;
            stage.cluster.wait_healthy(node, limit).await?;
        }
        stage.healed(format!("node {node} runs the {release} release"));
        // Both releases lead shards and follow leaders of the other release.
        stage.hold().await?;
    }
    if stage.last && !previous {
        stage.cluster.finish_upgrade().await?;
        stage.healed("the upgrade is finished");
        // The next leaders continue from data that both cluster versions have written.
        stage.hold().await?;
        leader_kill(stage).await?;
    }
    Ok(())
}
