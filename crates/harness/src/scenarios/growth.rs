//! Grows one node of the previous release to three regions, and retires the first one. Follows `docs/operations/shape.md`.

use std::{ops::RangeInclusive, time::Duration};

use anyhow::{Context, Result, ensure};
use meson_core::definition::Replication::{Global, Regional};
use meson_protocol::api::{RunAccepted, ShapeProgress, ShapeView};
use serde_json::json;
use tokio::time::Instant;

use super::{
    processes::leader_kill,
    stage::Stage,
    training::{kill_steps, progressing},
};
use crate::{
    history::{FaultKind, What, training::Report},
    load::TRAININGS,
    settings::{Group, Settings},
    waiting::repeat,
};

/// The region of each node.
const REGIONS: [&str; 6] = ["eu", "eu", "eu", "us", "us", "ap"];
const FIRST_SHARDS: u16 = 2;
const TRAINING: &str = TRAININGS[0].0;
/// The workflow of the runs with keys. It has an artifact.
const KEYED: &str = "model";
/// The most kills during one change.
const KILLS: u32 = 2;
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const ANSWER: Duration = Duration::from_secs(10);

pub(super) fn prepare(settings: &mut Settings) {
    settings.nodes = REGIONS.len() as u64;
    settings.spares = settings.nodes - 1;
    settings.regions = REGIONS.map(str::to_owned).to_vec();
    settings.shards = FIRST_SHARDS;
    settings.groups.clear();
    settings.begins_alone = true;
    settings.direct = true;
    settings.load.runs_per_second = settings.load.runs_per_second.min(0.5);
    settings.load.most_open = settings.load.most_open.min(8);
    settings.recover_ms = settings.recover_ms.max(120_000);
    settings.end_ms = settings.end_ms.max(300_000);
}

pub(super) async fn growth(stage: &mut Stage) -> Result<()> {
    if stage.round == 1 {
        stage.start_followed(TRAINING).await?;
        work_goes_on(stage).await?;
    }
    let first = Group::new("", Global, FIRST_SHARDS);
    let regional = |home, witnesses: &[u64]| Group {
        witnesses: witnesses.to_vec(),
        ..Group::new(home, Regional, 1)
    };
    let (eu, us, ap) = (
        regional("eu", &[]),
        regional("us", &[6]),
        Group::new("ap", Global, 1),
    );
    match stage.round {
        1 => upgrade(stage).await?,
        2 => reshape(stage, "three nodes", 1..=3, vec![first, eu]).await?,
        3 => {
            reshape(
                stage,
                "a second region",
                1..=5,
                vec![first, eu, regional("us", &[3])],
            )
            .await?
        }
        4 => reshape(stage, "a third region", 1..=6, vec![first, eu, us, ap]).await?,
        5 => {
            reshape(
                stage,
                "no first region",
                4..=6,
                vec![first, us.clone(), us, ap],
            )
            .await?
        }
        _ => leader_kill(stage).await?,
    }
    work_goes_on(stage).await
}

fn limit(stage: &Stage) -> Duration {
    Duration::from_millis(stage.settings.recover_ms)
}

/// A node without a cluster raises its cluster version by itself.
async fn upgrade(stage: &mut Stage) -> Result<()> {
    stage.fault(FaultKind::Upgrade, &[1], "node 1 gets the current release");
    stage.cluster.install(1, false);
    restart(stage, 1).await?;
    stage.healed("node 1 runs the current release");
    Ok(())
}

async fn restart(stage: &mut Stage, node: u64) -> Result<()> {
    let has_ended = stage.cluster.stop_node(node).await?;
    ensure!(has_ended, "node {node} did not end after SIGTERM");
    stage.cluster.start_node(node)?;
    stage.cluster.wait_ready(node, limit(stage)).await
}

async fn reshape(
    stage: &mut Stage,
    name: &str,
    nodes: RangeInclusive<u64>,
    groups: Vec<Group>,
) -> Result<()> {
    let (before, began) = (stage.others(&[]), Instant::now());
    stage
        .recorder
        .progress(&format!("the wanted shape has {name}: nodes {nodes:?}"));
    stage.settings.groups.clone_from(&groups);
    let file = stage.cluster.configure(nodes.clone().collect(), groups)?;
    if let [alone] = before[..] {
        stage.fault(
            FaultKind::Drain,
            &before,
            format!("node {alone} restarts with [cluster]"),
        );
        restart(stage, alone).await?;
        stage.healed(format!("node {alone} is back"));
    }
    for node in nodes.filter(|it| !before.contains(it)) {
        stage.cluster.start_node(node)?;
    }
    let apply = async || {
        stage
            .cluster
            .mesonctl(&["cluster", "apply", &file, "--no-wait"])
            .await
    };
    repeat(Instant::now() + limit(stage), apply).await?;
    let kills = disturb(stage, &before).await?;
    stage.cluster.adopt_configured().await?;
    let text = format!(
        "the change to {name} took {} s, with {kills} kills",
        began.elapsed().as_secs()
    );
    stage.recorder.note(What::Measured { text });
    Ok(())
}

/// Kills nodes during the change, until it has ended. Returns the number of kills.
async fn disturb(stage: &mut Stage, before: &[u64]) -> Result<u32> {
    let deadline = Instant::now() + Duration::from_millis(stage.settings.end_ms);
    let (mut kills, mut killed_at) = (0, None);
    while let Some(change) = progress(stage).await? {
        ensure!(
            Instant::now() < deadline,
            "the change does not end: {change:?}"
        );
        if kills < KILLS && killed_at < Some(change.done) {
            // Only the first nodes can drive the change at its beginning.
            let nodes = if kills == 0 {
                before.to_vec()
            } else {
                stage.cluster.running()
            };
            let node = stage.one_of(&nodes).context("no node runs")?;
            let text = format!("SIGKILL for node {node} during \"{}\"", change.current);
            stage.kill(&[node], text).await?;
            stage.hold().await?;
            stage.start_again(node)?;
            (kills, killed_at) = (kills + 1, Some(change.done));
        }
        stage.pass(CHECK_INTERVAL).await?;
    }
    Ok(kills)
}

/// Returns the change that is in progress. Asks the newest node first, because the oldest ones leave.
async fn progress(stage: &Stage) -> Result<Option<ShapeProgress>> {
    let ask = async || {
        for node in stage.cluster.present().iter().rev() {
            if let Ok(view) = stage.get::<ShapeView>(*node, "/v1/cluster/shape").await {
                return Ok(view.change);
            }
        }
        anyhow::bail!("no node returns the shape of the cluster")
    };
    repeat(Instant::now() + limit(stage), ask).await
}

/// Waits for a checkpoint of the training. Then uses a new key for each region, and all earlier ones again.
async fn work_goes_on(stage: &mut Stage) -> Result<()> {
    let before = Report::read(&stage.cluster.directory().traces)?.len();
    let task = progressing(stage, TRAINING, before).await?;
    // The attempt that has survived all changes is replaced, so that a checkpoint is read.
    if stage.last {
        kill_steps(stage, task.as_slice()).await;
    }
    for round in 1..=stage.round {
        for region in ["eu", "us", "ap"] {
            let key = format!("{region}-{round}");
            let node = stage.one_of(&stage.others(&[])).context("no node runs")?;
            let run = submit_keyed(stage, node, region, &key).await?;
            stage.recorder.note(What::Keyed { key, run });
        }
    }
    Ok(())
}

async fn submit_keyed(stage: &Stage, node: u64, region: &str, key: &str) -> Result<String> {
    let submitter = &stage.submitter;
    let mut definition = submitter.workload.definitions()[KEYED].clone();
    region.clone_into(&mut definition.region);
    let params = json!({ "traces": submitter.directory.traces });
    let body =
        serde_json::to_vec(&json!({ "definition": definition, "key": key, "params": params }))?;
    let url = format!("{}/v1/runs", submitter.directory.nodes[&node]);
    let submit = async || {
        let answer = submitter.http.post(&url, body.clone(), ANSWER).await?;
        answer.json().with_context(|| {
            format!(
                "node {node} does not accept the key {key}: {}",
                answer.text()
            )
        })
    };
    let RunAccepted { id } = repeat(Instant::now() + limit(stage), submit).await?;
    Ok(id.to_string())
}
