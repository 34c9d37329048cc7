//! Kills the object store, coordinators and executors in turn, while the retention deletes unused files.

use std::time::Duration;

use anyhow::{Context, Result};
use reqwest::Method;
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use super::processes::leader_kill;
use super::resources::executor_kill;
use super::stage::Stage;
use crate::cluster::Http;
use crate::history::{FaultKind, What};

/// The retention needs two to three minutes for a file. With this many rounds, the last one waits for it.
const ROUNDS_WITH_DELETION: u32 = 6;
const DELETED_WITHIN: Duration = Duration::from_secs(300);
const UNUSED: &[u8] = b"no run uses this file";

pub(super) async fn store(stage: &mut Stage) -> Result<()> {
    let (http, node) = (Http::new()?, stage.any_node());
    let url = stage.cluster.directory().nodes[&node].clone();
    let unused = format!(
        "{url}/v1/files/sha256:{}",
        hex::encode(Sha256::digest(UNUSED))
    );
    if stage.round == 1 {
        let url = format!("{unused}?bytes={}", UNUSED.len());
        http.send(Method::PUT, &url, UNUSED.to_vec(), DELETED_WITHIN)
            .await?;
        let stored = http.get(&unused).await.filter(|it| it.status == 200);
        stored.context("cannot store a file")?;
    }
    if stage.last && stage.round >= ROUNDS_WITH_DELETION {
        let deadline = Instant::now() + DELETED_WITHIN;
        while http.get(&unused).await.is_none_or(|it| it.status != 404) {
            if Instant::now() > deadline {
                let text = "the retention has not deleted an unused file".to_owned();
                stage.recorder.note(What::NotRecovered { text });
                break;
            }
            stage.pass(Duration::from_secs(2)).await?;
        }
    }
    match stage.round % 3 {
        1 => store_kill(stage).await,
        2 => leader_kill(stage).await,
        _ => executor_kill(stage).await,
    }
}

async fn store_kill(stage: &mut Stage) -> Result<()> {
    stage.fault(FaultKind::Store, &[], "SIGKILL for the object store");
    stage
        .cluster
        .store()
        .context("there is no object store")?
        .kill();
    stage
        .pass(Duration::from_millis(stage.settings.fault_ms))
        .await?;
    stage
        .cluster
        .store()
        .context("there is no object store")?
        .restart();
    stage.healed("the object store was started again");
    Ok(())
}
