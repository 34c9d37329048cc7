//! Kills processes while the windows of workers are full.

use std::time::Duration;

use anyhow::Result;
use tokio::time::Instant;

use super::{
    processes::{kill_all, leader_kill},
    resources::{agent_kill, executor_kill},
    stage::Stage,
};
use crate::{history::Effect, load::BURST};

/// After this many starts and ends, the broker knows that the steps are short.
const WARM_UP: usize = 160;

pub(super) async fn workers(stage: &mut Stage) -> Result<()> {
    // A copy has the resources and workflows of its operator.
    if !stage.settings.is_copy() {
        fill_windows(stage).await?;
    }
    match stage.round % 4 {
        1 => leader_kill(stage).await,
        2 => executor_kill(stage).await,
        3 => agent_kill(stage).await,
        _ => kill_all(stage).await,
    }
}

async fn fill_windows(stage: &mut Stage) -> Result<()> {
    let run = format!("{BURST}-{}", stage.round);
    stage.submit(&run, BURST).await?;
    let traces = stage.cluster.directory().traces;
    let deadline = Instant::now() + Duration::from_millis(stage.settings.recover_ms);
    while Instant::now() < deadline
        && Effect::read(&traces)?
            .iter()
            .filter(|it| it.run == run)
            .count()
            < WARM_UP
    {
        stage.pass(Duration::from_millis(50)).await?;
    }
    Ok(())
}
