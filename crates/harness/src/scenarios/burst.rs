//! One owner overloads the cluster, and then the node of the broker fails.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use meson_protocol::api::{PoolView, SubmitRun};
use tokio::time::Instant;

use super::stage::Stage;
use crate::{cluster::Answer, load::compile_text, settings::Settings};

const MAX_LOAD: usize = 5_000;
/// The burst ends after this number of refused runs.
const REFUSALS: usize = 50;
/// Small runs in each phase of a round.
const SMALL_RUNS: usize = 4;
const PAUSE: Duration = Duration::from_millis(100);
const ANSWER: Duration = Duration::from_secs(15);

/// No agent has room for its steps.
const CROWD: &str = r#"
fit = command(run = "true", resources = {"cpus": 64})
workflow(name = "crowd", owner = "crowd", flow = for_each(over = {"i": range(200)}, do = fit))
"#;

pub(super) fn prepare(settings: &mut Settings) {
    settings.max_load = Some(MAX_LOAD);
    settings.load.automation = false;
    settings.recover_ms = settings.recover_ms.max(60_000);
}

pub(super) async fn burst(stage: &mut Stage) -> Result<()> {
    let crowd = overload(stage).await?;
    small_runs_succeed(stage, "before").await?;
    let node = node_of_broker(stage).await?;
    let text = format!(
        "SIGKILL for node {node} with the broker, while {} sweeps wait",
        crowd.len()
    );
    stage.kill(&[node], text).await?;
    small_runs_succeed(stage, "during").await?;
    stage.cluster.start_node(node)?;
    small_runs_succeed(stage, "after").await?;
    // The checks expect that all runs succeed. A cancellation also proves that the run was not lost.
    for path in &crowd {
        request(stage, "POST", &format!("{path}/cancel"), b"{}", &[200]).await?;
    }
    for path in &crowd {
        request(stage, "DELETE", path, b"", &[200, 404]).await?;
    }
    stage.healed(format!(
        "node {node} was started again, and the sweeps were deleted"
    ));
    Ok(())
}

/// Submits sweeps until enough are refused. Returns the paths of the accepted ones.
async fn overload(stage: &mut Stage) -> Result<Vec<String>> {
    let definition = compile_text(CROWD)?;
    let (mut accepted, mut refused) = (Vec::new(), 0);
    while refused < REFUSALS {
        ensure!(
            accepted.len() <= MAX_LOAD * stage.others(&[]).len(),
            "the cluster accepts runs above its limit"
        );
        let run = format!("crowd-{}-{}", stage.round, accepted.len() + refused);
        let body = serde_json::to_vec(&SubmitRun {
            id: Some(run.parse()?),
            ..SubmitRun::new(definition.clone())
        })?;
        let answer = request(stage, "POST", "/v1/runs", &body, &[201, 429]).await?;
        let path = format!("/v1/runs/{run}");
        if answer.status == 201 {
            accepted.push(path);
        } else {
            request(stage, "GET", &path, b"", &[404]).await?;
            refused += 1;
        }
    }
    Ok(accepted)
}

async fn small_runs_succeed(stage: &mut Stage, phase: &str) -> Result<()> {
    let deadline = deadline(stage);
    for number in 0..SMALL_RUNS {
        let run = format!("pair-{}-{phase}-{number}", stage.round);
        stage.submit(&run, "pair").await?;
        while stage.submitter.state(&run).await.as_deref() != Some("succeeded") {
            ensure!(
                Instant::now() < deadline,
                "the run {run} does not succeed while the queue is long"
            );
            stage.pass(PAUSE).await?;
        }
    }
    Ok(())
}

async fn node_of_broker(stage: &mut Stage) -> Result<u64> {
    let answer = request(stage, "GET", "/v1/pools", b"", &[200]).await?;
    let pools: Vec<PoolView> = answer.json().context("invalid list of pools")?;
    let shard = pools
        .iter()
        .find_map(|it| it.shard)
        .context("no pool has a shard")?;
    let deadline = deadline(stage);
    loop {
        let (leaders, nodes) = (stage.cluster.leaders().await, stage.others(&[]));
        if let Some(node) = nodes.into_iter().find(|it| leaders.leads(*it, shard)) {
            return Ok(node);
        }
        ensure!(Instant::now() < deadline, "shard {shard} has no leader");
        stage.pass(PAUSE).await?;
    }
}

/// Repeats a request at random nodes, until the response has one of these statuses.
async fn request(
    stage: &mut Stage,
    method: &str,
    path: &str,
    body: &[u8],
    statuses: &[u16],
) -> Result<Answer> {
    let (http, deadline) = (stage.submitter.http.clone(), deadline(stage));
    loop {
        let node = stage.any_node();
        let url = format!("{}{path}", stage.submitter.directory.nodes[&node]);
        let sent = http.send(method.parse()?, &url, body.to_vec(), ANSWER);
        let problem = match sent.await {
            Ok(answer) if statuses.contains(&answer.status) => return Ok(answer),
            Ok(answer) => answer.text(),
            Err(error) => format!("{error:#}"),
        };
        ensure!(
            Instant::now() < deadline,
            "{method} {path} must return one of {statuses:?}: {problem}"
        );
        stage.pass(PAUSE).await?;
    }
}

fn deadline(stage: &Stage) -> Instant {
    Instant::now() + Duration::from_millis(stage.settings.recover_ms)
}
