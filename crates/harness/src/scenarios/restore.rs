//! Loses all coordinators, and restores a backup that is older than the work of the steps.

use std::time::Duration;

use anyhow::{Result, ensure};
use meson_protocol::api::StoreFreed;
use tokio::time::Instant;

use super::stage::Stage;
use crate::cluster::run_id;
use crate::history::What;
use crate::waiting::repeat;

/// The output of the step `late` before and after the restore. The second one is shorter, so it cannot cover the first one.
const LINES: [&str; 2] = ["the lost execution", "the new one"];

pub(super) async fn restore(stage: &mut Stage) -> Result<()> {
    let gates = format!(
        "{}.round-{}",
        stage.cluster.directory().traces.display(),
        stage.round
    );
    let path = |end: &str| format!("{gates}.{end}");
    let limit = Duration::from_millis(stage.settings.end_ms);
    let save = async |epoch: u32| {
        std::fs::write(path(&format!("go{epoch}")), "")?;
        repeat(Instant::now() + limit, async || {
            for step in ["alone", "team"] {
                ensure!(
                    std::fs::exists(path(&format!("{step}{epoch}")))?,
                    "the step {step} does not save checkpoint {epoch}"
                );
            }
            Ok(())
        })
        .await
    };
    std::fs::write(path("star"), include_str!("restore.star"))?;
    let run = stage
        .cluster
        .mesonctl(&[
            "run",
            &path("star"),
            "--param",
            &format!("gates={gates}"),
            "--json",
        ])
        .await?;
    let run = &run_id(&run)?;
    let print = async |stage: &Stage, line: &str| {
        std::fs::write(path("line"), line)?;
        repeat(Instant::now() + limit, async || {
            stage.cluster.mesonctl(&["signal", "print"]).await
        })
        .await?;
        repeat(Instant::now() + limit, async || {
            let log = stage
                .cluster
                .mesonctl(&["logs", run, "late", "--stream", "stdout"])
                .await?;
            ensure!(
                log.trim().ends_with(line)
                    && LINES.iter().filter(|it| log.contains(**it)).count() == 1,
                "a step printed {line:?}, but its log has {log:?}"
            );
            Ok(())
        })
        .await
    };

    save(1).await?;
    stage.cluster.back_up_slowly(&path("backup")).await?;
    save(2).await?;
    save(3).await?;
    // The gang will need checkpoint 1, which only the backup keeps.
    let freed = stage
        .cluster
        .mesonctl(&["store", "free", "--yes", "--json"])
        .await?;
    ensure!(
        serde_json::from_str::<StoreFreed>(&freed)?.freed_bytes > 0,
        "checkpoint 2 was not freed"
    );
    print(stage, LINES[0]).await?;

    let nodes = stage.cluster.running();
    let text = "all nodes are lost with their data";
    stage.kill(&nodes, text).await?;
    stage.cluster.restore(&path("backup")).await?;
    stage.healed("new nodes have the data of a backup");
    for error in [print(stage, LINES[1]).await, save(4).await]
        .into_iter()
        .filter_map(Result::err)
    {
        stage.recorder.note(What::BadlyRecovered {
            text: format!("after the restore, {error:#}"),
        });
    }
    Ok(())
}
