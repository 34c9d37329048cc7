//! Planned work of operators: drains and rolling restarts.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::Instant;

use super::stage::Stage;
use crate::availability::Loss;
use crate::history::{FaultKind, What};
use crate::waiting::repeat;

/// A shard with a single voter stays on a drained node.
const DRAINED_WITHIN: Duration = Duration::from_secs(5);

/// Drains one node after the other, so that each shard and each broker moves.
pub(super) async fn drain(stage: &mut Stage) -> Result<()> {
    let nodes = stage.others(&[]);
    let node = nodes[(stage.turn as usize - 1) % nodes.len()];
    stage.fault(FaultKind::Drain, &[node], format!("node {node} is drained"));
    let url = format!(
        "{}/v1/cluster/nodes/{node}/drain",
        stage.submitter.directory.nodes[&node]
    );
    let answer = stage
        .submitter
        .http
        .post(
            &url,
            br#"{"on": true}"#.to_vec(),
            Duration::from_millis(stage.settings.recover_ms),
        )
        .await?;
    ensure!(
        answer.status < 300,
        "cannot drain node {node}: {}",
        answer.text()
    );
    let _ = repeat(Instant::now() + DRAINED_WITHIN, async || {
        ensure!(
            stage.cluster.leaders().await.led_by(node) == 0,
            "it still leads"
        );
        Ok(())
    })
    .await;
    stage.hold_without(&Loss::default()).await?;
    stage.cluster.operate("drain", node, &["--off"]).await?;
    stage.healed(format!("node {node} takes shards again"));
    Ok(())
}

pub(super) async fn rolling_restart(stage: &mut Stage) -> Result<()> {
    let (nodes, limit) = (
        stage.others(&[]),
        Duration::from_millis(stage.settings.recover_ms),
    );
    for node in nodes.iter().copied() {
        stage.fault(
            FaultKind::Drain,
            &[node],
            format!("rolling restart: SIGTERM for node {node}"),
        );
        if !stage.cluster.stop_node(node).await? {
            stage.recorder.note(What::NotRecovered {
                text: format!("node {node} did not end after SIGTERM"),
            });
        }
        // All other nodes have been restarted by then.
        if nodes.last() == Some(&node) {
            stage.hold_without(&Loss::of(&[node])).await?;
        }
        stage.start_again(node)?;
        // The check after the round reports an unhealthy node.
        if stage.cluster.wait_healthy(node, limit).await.is_err() {
            break;
        }
    }
    Ok(())
}
