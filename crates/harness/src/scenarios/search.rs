//! Kills the leader of a search, once for each batch of trials.

use std::time::Duration;

use anyhow::{Context, Result};
use rand::RngExt;
use tokio::time::Instant;

use super::stage::Stage;
use crate::{
    history::{
        What,
        training::{Report, beside},
    },
    load::{BATCH, SEARCH},
};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(super) async fn search(stage: &mut Stage) -> Result<()> {
    if stage.round == 1 {
        stage.start_followed(SEARCH).await?;
    }
    // Trials wait for their batch. Otherwise a fast machine would finish the search before the last fault.
    let (traces, batch) = (stage.cluster.directory().traces, stage.round - 1);
    let gate = beside(&traces, &format!("batch-{batch}"));
    std::fs::write(&gate, "").with_context(|| format!("write {}", gate.display()))?;
    let trial = batch * BATCH + stage.random.random_range(BATCH / 5..BATCH * 4 / 5);
    let deadline = Instant::now() + Duration::from_millis(stage.settings.recover_ms);
    while !Report::read(&traces)?
        .iter()
        .any(|it| it.trial >= Some(trial))
    {
        if Instant::now() > deadline {
            let text = format!("the search does not reach trial {trial}");
            stage.recorder.note(What::NotRecovered { text });
            return Ok(());
        }
        stage.pass(CHECK_INTERVAL).await?;
    }
    let node = stage.leader_of(SEARCH).await?;
    let text = format!("SIGKILL for node {node}, which leads the search, at trial {trial}");
    stage.kill(&[node], text).await?;
    stage.hold().await?;
    stage.start_again(node)
}
