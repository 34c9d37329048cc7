//! Stalled and slow disks.

use std::time::Duration;

use anyhow::Result;

use super::stage::Stage;
use crate::availability::Loss;
use crate::history::{FaultKind, What};

/// A node with such syncs counts as stalled.
const SLOW: Duration = Duration::from_secs(5);
/// All nodes have noticed their slow disks after this time.
const NOTICED: Duration = Duration::from_secs(10);

pub(super) async fn disk_stall(stage: &mut Stage) -> Result<()> {
    one_disk(stage, Duration::MAX, "do not return").await
}

/// Slows down one disk, and every other time all of them.
pub(super) async fn disk_slow(stage: &mut Stage) -> Result<()> {
    if !stage.turn.is_multiple_of(2) {
        return one_disk(stage, SLOW, "take 5 s").await;
    }
    let nodes = stage.others(&[]);
    stage.fault(FaultKind::Disk, &nodes, "the syncs of all nodes take 5 s");
    nodes
        .iter()
        .try_for_each(|it| stage.cluster.delay_syncs(*it, SLOW))?;
    stage.pass(NOTICED).await?;
    let (mut last, mut moves) = (stage.cluster.leaders().await, 0);
    for _ in 0..20 {
        stage.pass(Duration::from_secs(1)).await?;
        let now = stage.cluster.leaders().await;
        moves += now.moved_since(&std::mem::replace(&mut last, now.clone()));
    }
    let (node, operation) = (nodes[0], "steady leaders".to_owned());
    let text = format!("leaders changed {moves} times in 20 s, while all disks were slow");
    stage
        .recorder
        .note(match moves > stage.settings.all_shards().into() {
            true => What::Unavailable {
                node,
                operation,
                text,
            },
            false => What::Measured { text },
        });
    nodes
        .iter()
        .try_for_each(|it| stage.cluster.delay_syncs(*it, Duration::ZERO))?;
    stage.healed("all disks are fast again");
    Ok(())
}

async fn one_disk(stage: &mut Stage, delay: Duration, how: &str) -> Result<()> {
    let node = stage.leader().await;
    stage.fault(
        FaultKind::Disk,
        &[node],
        format!("the syncs of node {node} {how}"),
    );
    stage.cluster.delay_syncs(node, delay)?;
    stage
        .hold_without(&Loss {
            is_stall: true,
            ..Loss::of(&[node])
        })
        .await?;
    stage.cluster.delay_syncs(node, Duration::ZERO)?;
    stage.healed(format!("the disk of node {node} is fast again"));
    Ok(())
}
