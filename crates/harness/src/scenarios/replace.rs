//! Replaces the first coordinators, one after the other.

use std::time::Duration;

use anyhow::Result;

use super::stage::Stage;
use crate::history::FaultKind;

/// Executors ask for the members every ten seconds, which is less than two such pauses.
const BOTH_RUN: Duration = Duration::from_secs(6);

pub(super) async fn replace(stage: &mut Stage) -> Result<()> {
    let old = u64::from(stage.round);
    let new = old + stage.settings.founders();
    if new > stage.settings.nodes {
        return Ok(());
    }
    stage.fault(
        FaultKind::Kill,
        &[old],
        format!("node {new} replaces node {old}"),
    );
    stage.cluster.add_node(new).await?;
    stage.pass(BOTH_RUN).await?;
    stage.cluster.remove_node(old).await?;
    stage.healed(format!("node {old} was removed"));
    Ok(())
}
