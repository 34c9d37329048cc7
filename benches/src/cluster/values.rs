//! The memory of three coordinators and the time of a run, for large values and for a tenth of them. The leader of the run is killed.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, bail};
use meson_harness::settings::Settings;
use meson_launcher::run;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::rig::Rig;
use super::{Plan, growth};
use crate::figures::Table;

const WORKFLOWS: &str = include_str!("values.py");
const SHARING_ITERATIONS: u32 = 10_000;
const SHARED_BYTES: u32 = 10_000_000;
/// Their results have 1 GB.
const GATHERED_ITERATIONS: u32 = 9_300;
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) async fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let iterations = plan.amount(SHARING_ITERATIONS);
    let mut pair = Vec::new();
    for size in [SHARED_BYTES / 10, SHARED_BYTES] {
        let size = format!("--param=size={size}");
        pair.push(one(plan, "sharing", iterations, &[size]).await?);
    }
    add(
        table,
        &format!("{iterations} iterations that share 10 MB"),
        &pair,
    );

    let iterations = plan.amount(GATHERED_ITERATIONS);
    let mut pair = Vec::new();
    for count in [iterations / 10, iterations] {
        pair.push(one(plan, "gathering", count, &[]).await?);
    }
    add(
        table,
        &format!("a step that reads {iterations} results of 100 B to 1 MB"),
        &pair,
    );
    Ok(())
}

fn add(table: &mut Table, work: &str, pair: &[[f64; 2]]) {
    for (at, what, unit, goal) in [
        (0, "peak memory", "MB", "1.5, and < 512 MB"),
        (1, "time", "s", "12"),
    ] {
        let (tenth, all) = (pair[0][at], pair[1][at]);
        table.add(
            format!("{work}: {what}, times that for a tenth of the data"),
            format!("{:.2} ({all:.0} {unit} / {tenth:.0} {unit})", all / tenth),
            goal,
        );
    }
}

/// Runs a workflow on a new cluster. Returns the peak memory of a coordinator in MB, and the seconds.
async fn one(
    plan: &Plan,
    workflow: &str,
    iterations: u32,
    flags: &[String],
) -> anyhow::Result<[f64; 2]> {
    let settings = Settings {
        agents: 1,
        workers: true,
        ..growth::settings(3)
    };
    let (mut rig, folder) = (Rig::start(plan, &settings, 1).await?, tempfile::tempdir()?);
    std::fs::write(folder.path().join("values.py"), WORKFLOWS)?;
    let mut submit = Command::new(plan.bin.join("mesonctl"));
    submit
        .current_dir(folder.path())
        .env("MESON_URL", rig.url()?);
    let numbers = Value::from_iter(0..iterations);
    submit.args([
        "run",
        &format!("values.py:{workflow}"),
        &format!("--param=iterations={numbers}"),
    ]);
    let start = Instant::now();
    let path = format!("/v1/runs/{}", run(submit.args(flags))?.trim());
    let (mut peak, mut has_killed) = (0.0_f64, false);
    loop {
        sleep(CHECK_INTERVAL).await;
        peak = peak.max(rig.memory(meson_procfs::peak_memory)?);
        // No coordinator answers during the election.
        let Ok(run) = rig.get::<Value>(&path).await else {
            continue;
        };
        match run["state"].as_str() {
            Some("succeeded") if has_killed => break,
            Some("running") | None => {}
            Some(state) => bail!("the run is {state}: {}", run["error"]),
        }
        let steps = run["steps"].as_array().into_iter().flatten();
        let done = steps
            .filter_map(|it| it["iterations"]["succeeded"].as_u64())
            .max();
        if !has_killed && done > Some(u64::from(iterations / 2)) {
            let shards = rig.view(0).await?.shards;
            let shard = shards.iter().find(|it| run["shard"] == it.id);
            let leader = shard
                .and_then(|it| it.leader)
                .context("the run has no leader")?;
            rig.kill(leader).await?;
            rig.restart(leader).await?;
            has_killed = true;
        }
    }
    let seconds = start.elapsed().as_secs_f64();
    peak = peak.max(rig.memory(meson_procfs::peak_memory)?);
    rig.stop().await;
    Ok([peak, seconds])
}
