//! Large runs fill the disks of all coordinators together.

use std::time::Duration;

use anyhow::{Context, Result};
use meson_protocol::api::SubmitRun;
use rand::{RngExt, distr::Alphanumeric};
use reqwest::Method;
use serde_json::Value;
use tokio::time::Instant;

use super::stage::Stage;
use crate::{
    cluster::Reading,
    history::{FaultKind, What},
    load::BALLAST,
};

/// The size of the parameter of each run.
const RUN_BYTES: usize = 60_000;
/// How long a node may take to answer.
const ANSWER: Duration = Duration::from_secs(20);
/// The limit for one submission, for one deletion, and for the return of the space.
const LIMIT: Duration = Duration::from_secs(300);
const PAUSE: Duration = Duration::from_millis(200);

pub(super) async fn disks_fill(stage: &mut Stage) -> Result<()> {
    stage.fault(
        FaultKind::Disk,
        &stage.others(&[]),
        "large runs fill all disks",
    );
    let is_exit = |what: &What| {
        matches!(
            what,
            What::Down {
                by_itself: true,
                ..
            }
        )
    };
    let exits = stage.recorder.count(is_exit);
    let problem = fill_and_delete(stage).await?;
    if stage.recorder.count(is_exit) > exits {
        let text = "a coordinator has exited while the disks filled".to_owned();
        stage.recorder.note(What::BadlyRecovered { text });
    } else if let Some(text) = problem {
        stage.recorder.note(What::NotRecovered { text });
    }
    stage.healed("no more large runs are submitted");
    Ok(())
}

/// Returns what the cluster has failed to do.
async fn fill_and_delete(stage: &mut Stage) -> Result<Option<String>> {
    let (submitter, node) = (stage.submitter.clone(), stage.any_node());
    let url = submitter.directory.nodes.get(&node).context("no node")?;
    let (http, url) = (&submitter.http, format!("{url}/v1/runs"));
    let definition = submitter.workload.definitions().get(BALLAST);
    let definition = definition.context("no workflow for large runs")?;
    let empty = free(stage).await?;

    let (mut runs, mut began) = (Vec::new(), Instant::now());
    loop {
        let run = format!("{BALLAST}-{}-{}", stage.round, runs.len());
        let text = (0..RUN_BYTES).map(|_| char::from(stage.random.sample::<u8, _>(Alphanumeric)));
        let text = Value::String(text.collect());
        let request = SubmitRun {
            id: Some(run.parse()?),
            params: [("traces".to_owned(), text)].into(),
            ..SubmitRun::new(definition.clone())
        };
        let answer = http.post(&url, serde_json::to_vec(&request)?, ANSWER).await;
        match answer.map_or(0, |it| it.status) {
            507 => break,
            // 409: an earlier try has arrived.
            200..300 | 409 => {
                runs.push(run);
                began = Instant::now();
            }
            _ => stage.pass(PAUSE).await?,
        }
        if began.elapsed() > LIMIT {
            return Ok(Some(format!(
                "no refusal for lack of space after {} large runs",
                runs.len()
            )));
        }
    }
    let full = free(stage).await?;
    stage.hold().await?;

    for run in &runs {
        let began = Instant::now();
        // An election may be in progress.
        while submitter.state(run).await.is_none() {
            if began.elapsed() > ANSWER {
                return Ok(Some(format!("cannot read {run} while the disks are full")));
            }
            stage.pass(PAUSE).await?;
        }
        let url = format!("{url}/{run}");
        loop {
            let answer = http.send(Method::DELETE, &url, Vec::new(), ANSWER).await;
            if answer.is_ok_and(|it| matches!(it.status, 200 | 404)) {
                break;
            }
            if began.elapsed() > LIMIT {
                return Ok(Some(format!(
                    "cannot delete {run} while the disks are full"
                )));
            }
            stage.pass(PAUSE).await?;
        }
    }

    // The other load continues, and keeps its runs.
    let (wanted, began) = (full + 0.75 * (empty - full), Instant::now());
    while !free(stage).await.is_ok_and(|it| it >= wanted) {
        if began.elapsed() > LIMIT {
            return Ok(Some(
                "the deleted runs did not give their space back".to_owned(),
            ));
        }
        stage.pass(PAUSE).await?;
    }
    let text = format!(
        "{} large runs filled the disks; three quarters of their space were free {} s after their deletion",
        runs.len(),
        began.elapsed().as_secs()
    );
    stage.recorder.note(What::Measured { text });
    Ok(None)
}

/// Returns the free bytes of all disks together.
async fn free(stage: &Stage) -> Result<f64> {
    let urls = stage.submitter.directory.nodes.values();
    let reading = Reading::take(&stage.submitter.http, urls).await?;
    Ok(reading.sum("meson_disk_free_bytes", ""))
}
