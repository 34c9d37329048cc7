//! Measures whether process steps with logs and files in one region wait for other regions.
//!
//! Only the packets between coordinators are delayed. So the bench also checks that no other store gets the files of a run.

use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;

use anyhow::ensure;
use meson_core::definition::Replication::{Global, Regional};
use meson_harness::load::compile_text;
use meson_harness::settings::{Distance, Group, Settings, Timing};
use tokio::{process::Command, time::Instant};

use super::{Plan, rig::Rig};
use crate::figures::{Table, quantile};
use crate::usage::bytes_below;

const STEPS: u32 = 50;
/// The goal of the chain with cache and secrets is for this length, so `--work` does not change it.
const CACHED_STEPS: usize = 20;
/// Each file of the chain is larger.
const FILE_BYTES: u64 = 100_000;
const ROUND_TRIP_MS: u64 = 120;
/// Runs in each cluster, for each round.
const RUNS: u32 = 3;

fn one_region() -> Settings {
    Settings {
        agents: 1,
        pool_per_region: true,
        stores: vec!["eu".to_owned()],
        groups: vec![Group::new("eu", Global, 1), Group::new("eu", Regional, 1)],
        timing: Timing::REGIONS,
        log: "warn".to_owned(),
        ..Settings::default()
    }
}

/// Another region leads the shard that all regions share.
fn three_regions() -> Settings {
    let distance = |between: [&str; 2]| Distance {
        between: between.map(str::to_owned),
        one_way_ms: ROUND_TRIP_MS / 2,
        jitter_ms: 0,
    };
    Settings {
        nodes: 7,
        regions: ["eu", "eu", "eu", "us", "us", "ap", "ap"]
            .map(str::to_owned)
            .to_vec(),
        stores: ["eu", "us", "ap"].map(str::to_owned).to_vec(),
        groups: vec![Group::new("us", Global, 1), Group::new("eu", Regional, 1)],
        distances: [["eu", "us"], ["eu", "ap"], ["us", "ap"]]
            .map(distance)
            .to_vec(),
        ..one_region()
    }
}

pub(crate) async fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let near = Rig::start(plan, &one_region(), 1).await?;
    let far = Rig::start(plan, &three_regions(), 2).await?;
    far.led_from_home(&three_regions()).await?;
    let steps = plan.amount(STEPS);
    for (is_reusable, files, goal) in [
        ("False", "files", "at most 1.1"),
        ("True", "reusable artifacts", ""),
    ] {
        let chain = compile_text(&format!(
            "STEPS = {steps}\nIS_REUSABLE = {is_reusable}\n{}",
            include_str!("distance.star")
        ))?;
        let mut times: [Vec<Duration>; 2] = Default::default();
        // The clusters take turns, so that other load on the machine affects both.
        for _ in 0..=plan.rounds * RUNS {
            for (rig, times) in [&near, &far].into_iter().zip(&mut times) {
                times.push(rig.time_of(&chain).await?);
            }
        }
        // All regions can name a reusable artifact, so it gets a second copy.
        if is_reusable == "False" {
            check_other_stores(&far)?;
        }
        // The first run starts the executor.
        let [near, far] =
            times.map(|mut it| quantile(&mut it[1..], 0.5).as_secs_f64() * 1e3 / f64::from(steps));
        table.add(
            format!("processes with logs and {files}, {ROUND_TRIP_MS} ms from other regions, beside one region"),
            format!("{:.2} times: {far:.1} and {near:.1} ms for a step", far / near),
            goal,
        );
    }
    near.stop().await;
    Box::pin(cached_chain(table, plan, &far)).await?;
    far.stop().await;
    Ok(())
}

fn check_other_stores(far: &Rig) -> anyhow::Result<()> {
    for region in [None, Some("us"), Some("ap")] {
        let store = far.cluster.store_folder(region);
        let bytes = bytes_below(&store)?;
        ensure!(
            bytes < FILE_BYTES,
            "{} has {bytes} bytes of a run in another region",
            store.display()
        );
    }
    Ok(())
}

/// Measures from the start of `mesonctl run`, which uploads new code, to the end of the run.
async fn cached_chain(table: &mut Table, plan: &Plan, far: &Rig) -> anyhow::Result<()> {
    let without_delay = Settings {
        distances: Vec::new(),
        ..three_regions()
    };
    let near = Rig::start(plan, &without_delay, 3).await?;
    let folder = tempfile::tempdir()?;
    let (workflow, secret) = (
        folder.path().join("regional.star"),
        folder.path().join("secret"),
    );
    fs::write(
        &workflow,
        format!("STEPS = {CACHED_STEPS}\n{}", include_str!("regional.star")),
    )?;
    fs::write(&secret, "only-for-the-benchmark")?;
    for rig in [&near, far] {
        mesonctl(
            plan,
            rig,
            &["secret", "set", "key"],
            File::open(&secret)?.into(),
        )
        .await?;
    }
    let workflow = workflow.display().to_string();
    let mut times: [Vec<Duration>; 2] = Default::default();
    for edition in 0..=plan.rounds * RUNS {
        fs::write(folder.path().join("edition"), format!("{edition}\n"))?;
        for (rig, times) in [&near, far].into_iter().zip(&mut times) {
            rig.led_from_home(&without_delay).await?;
            let start = Instant::now();
            let id = mesonctl(plan, rig, &["run", workflow.as_str()], Stdio::null()).await?;
            let run = rig.success_of(&id).await?;
            times.push(start.elapsed());
            let steps = run["steps"].as_array().into_iter().flatten();
            let executed = steps.filter(|it| it["state"] == "succeeded").count();
            ensure!(
                executed == CACHED_STEPS,
                "the run {id} has executed {executed} of {CACHED_STEPS} steps"
            );
        }
    }
    near.stop().await;
    // The first run starts the executor.
    let [near, far] = times.map(|mut it| quantile(&mut it[1..], 0.5).as_secs_f64());
    let allowed = Duration::from_millis(2 * ROUND_TRIP_MS).as_secs_f64();
    table.add(
        format!("regional run of {CACHED_STEPS} steps with cache, secrets and artifacts, {ROUND_TRIP_MS} ms from other regions and without delay"),
        format!("{:.2} times, plus two round trips: {far:.2} and {near:.2} s", (far - allowed) / near),
        "at most 1.15",
    );
    Ok(())
}

/// Runs `mesonctl` with the first node, which is in the region of the runs. Returns its output.
async fn mesonctl(
    plan: &Plan,
    rig: &Rig,
    arguments: &[&str],
    input: Stdio,
) -> anyhow::Result<String> {
    let mut command = Command::new(plan.bin.join("mesonctl"));
    command.args(["--url", rig.url()?]).args(arguments);
    command.env_remove("MESON_TOKEN").env_remove("MESON_CA");
    let output = command.stdin(input).kill_on_drop(true).output().await?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
