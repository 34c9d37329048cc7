//! One of two agents cannot start executors, while the other one is full.

use std::time::Duration;

use anyhow::{Result, ensure};
use meson_protocol::api::{PoolView, RunDetail};
use tokio::time::Instant;

use super::stage::Stage;
use crate::{history::FaultKind, load::CROWD};

/// The time for all steps of the run, one after the other.
const LIMIT: Duration = Duration::from_secs(600);

pub(super) async fn broken_agent(stage: &mut Stage) -> Result<()> {
    stage.fault(FaultKind::Agent, &[], "agent 1 cannot create sandboxes");
    let obstacle = stage.cluster.break_agent(1).await?;
    let run = format!("{CROWD}-{}", stage.round);
    stage.submit(&run, CROWD).await?;
    let (deadline, mut is_named) = (Instant::now() + LIMIT, false);
    let ended = loop {
        ensure!(Instant::now() < deadline, "the run {run} does not end");
        stage.pass(Duration::from_millis(500)).await?;
        let pools: Vec<PoolView> = stage.get(1, "/v1/pools").await.unwrap_or_default();
        is_named |= pools
            .iter()
            .any(|it| it.remarks.concat().contains("agent-1 is set aside"));
        let detail: Option<RunDetail> = stage.get(1, &format!("/v1/runs/{run}")).await.ok();
        if let Some(detail) = detail.filter(|it| it.run.finished_at.is_some()) {
            break detail.run;
        }
    };
    ensure!(
        ended.state == "succeeded",
        "the run {run} has failed: {}",
        ended.error.unwrap_or_default()
    );
    ensure!(is_named, "the pool does not name its broken agent");
    std::fs::remove_file(obstacle)?;
    stage.healed("agent 1 can create sandboxes again");
    Ok(())
}
