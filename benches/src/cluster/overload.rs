//! Measures three coordinators with too much work: a failover with a long queue, and a burst of new runs.

use std::time::Duration;

use anyhow::{Context, ensure};
use futures::StreamExt;
use futures::future::try_join_all;
use meson_harness::load::compile_text;
use meson_harness::settings::Settings;
use meson_protocol::api::{PoolView, ReplicasView, RunAccepted, SubmitRun};
use serde::Deserialize;
use tokio::time::{Instant, sleep_until};

use super::rig::{ACCEPT, DEADLINE, Rig, until};
use super::{Plan, growth};
use crate::figures::Table;
use crate::usage::memory_mb;
use crate::workflows::chain;

const SWEEPS: u32 = 100;
const WIDTH: u32 = 10_000;
const SMALL: &str = r#"workflow(name = "small", flow = command(name = "fits", run = "true"))"#;
/// Their ids spread them over the shards.
const SMALL_RUNS: usize = 4;
/// The runs that show the capacity, and the steps of each.
const RUNS: u32 = 64;
const STEPS: u32 = 300;
const BURST: Duration = Duration::from_secs(5);
/// Stays below the usual limit for open files.
const CONNECTIONS: usize = 800;
const PAUSE: Duration = Duration::from_millis(500);

/// Skips the steps of a run.
#[derive(Deserialize)]
struct Run {
    state: String,
}

pub(crate) async fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    Box::pin(long_queue(table, plan)).await?;
    // The burst stays below the default limit.
    for max_load in [None, Some(100)] {
        Box::pin(burst(table, plan, max_load)).await?;
    }
    Ok(())
}

fn settings(max_load: Option<usize>) -> Settings {
    Settings {
        agents: 1,
        max_load,
        ..growth::settings(3)
    }
}

async fn long_queue(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let mut rig = Rig::start(plan, &settings(None), 1).await?;
    let small = compile_text(SMALL)?;
    // No agent has room for its steps.
    let sweep = compile_text(&format!(
        r#"fit = command(run = "true", resources = {{"cpus": 64}})
workflow(name = "sweep", flow = for_each(over = {{"i": range({WIDTH})}}, do = fit))"#
    ))?;
    let body = serde_json::to_vec(&SubmitRun::new(sweep))?;
    let (sweeps, url) = (plan.amount(SWEEPS), format!("{}/v1/runs", rig.url()?));
    println!("submitting {sweeps} sweeps");
    for _ in 0..sweeps {
        let answer = rig.http.post(&url, body.clone(), ACCEPT).await?;
        ensure!(
            answer.status == 201,
            "a sweep was not accepted: {}",
            answer.text()
        );
    }
    let count = sweeps * WIDTH;
    let shard = all_queued(&rig, count).await?;
    let node = leader(&rig, shard, None).await?;
    let first_peak = peak(&rig, node)?;
    let mut add = |figure: &str, measured: String, goal: &str| {
        table.add(
            format!("{count} waiting iterations: {figure}"),
            measured,
            goal,
        );
    };

    let killed = Instant::now();
    rig.kill(node).await?;
    leader(&rig, shard, Some(node)).await?;
    let elected = Instant::now();
    add(
        "from SIGKILL for the broker's node to the election",
        seconds(killed),
        "",
    );
    try_join_all((0..SMALL_RUNS).map(|_| rig.time_of(&small))).await?;
    add(
        "from the election to the end of new runs that fit",
        seconds(elected),
        "< 10 s",
    );
    all_queued(&rig, count).await?;
    add(
        "from the election until the broker also has the whole queue",
        seconds(elected),
        "",
    );
    rig.restart(node).await?;
    all_queued(&rig, count).await?;
    let mut peaks = Vec::new();
    for other in rig.cluster.running() {
        let earlier = if other == node { first_peak } else { 0.0 };
        peaks.push(format!("{:.0}", peak(&rig, other)?.max(earlier)));
    }
    add(
        "peak memory of each node",
        format!("{} MB", peaks.join(", ")),
        "< 400 MB",
    );
    rig.stop().await;
    Ok(())
}

/// Waits until the broker counts this many waiting attempts. Returns its shard.
async fn all_queued(rig: &Rig, count: u32) -> anyhow::Result<u16> {
    until("the whole queue", PAUSE, async || {
        let pools: Vec<PoolView> = rig.get("/v1/pools").await?;
        let pool = pools.first().context("the cluster has no pool")?;
        ensure!(
            pool.queued >= u64::from(count),
            "the broker has {} of {count}",
            pool.queued
        );
        pool.shard.context("the pool has no shard")
    })
    .await
}

async fn leader(rig: &Rig, shard: u16, killed: Option<u64>) -> anyhow::Result<u64> {
    until("an election", Duration::from_millis(50), async || {
        // Unlike the status of the cluster, this route waits for no other node.
        let replicas: ReplicasView = rig.get("/v1/cluster/replicas").await?;
        let replica = replicas.shards.iter().find(|it| it.shard == shard);
        let leader = replica
            .and_then(|it| it.leader)
            .filter(|it| Some(*it) != killed);
        leader.context("the broker's shard has no leader")
    })
    .await
}

fn peak(rig: &Rig, node: u64) -> anyhow::Result<f64> {
    let pid = rig.cluster.pid(node).context("the node does not run")?;
    memory_mb(pid.as_raw(), meson_procfs::peak_memory).context("the node has ended")
}

fn seconds(since: Instant) -> String {
    format!("{:.1} s", since.elapsed().as_secs_f64())
}

/// Returns the runs that the cluster completes in a second.
async fn capacity(rig: &Rig, plan: &Plan) -> anyhow::Result<f64> {
    let (runs, began) = (plan.amount(RUNS), Instant::now());
    rig.run(&chain(STEPS), runs as usize).await?;
    Ok(f64::from(runs) / began.elapsed().as_secs_f64())
}

async fn burst(table: &mut Table, plan: &Plan, max_load: Option<usize>) -> anyhow::Result<()> {
    let mut rig = Rig::start(plan, &settings(max_load), 1).await?;
    let limit = max_load.map_or(String::new(), |it| format!(" with `max_load = {it}`"));
    let mut add = |figure: &str, measured: String| {
        table.add(format!("burst{limit}: {figure}"), measured, "");
    };
    let small = compile_text(SMALL)?;
    let before = capacity(&rig, plan).await?;
    let runs = (10.0 * before * BURST.as_secs_f64()).ceil() as u32;
    println!("the capacity is {before:.1} runs per second; submitting {runs} in {BURST:?}");
    let body = &serde_json::to_vec(&SubmitRun::new(chain(STEPS)))?;
    let (http, began) = (&rig.http, Instant::now());
    let requests = (1..=runs)
        .zip(rig.urls.iter().cycle())
        .map(|(number, url)| async move {
            sleep_until(began + BURST * number / runs).await;
            let (url, sent) = (format!("{url}/v1/runs"), Instant::now());
            (sent, http.post(&url, body.clone(), ACCEPT).await.ok())
        });
    let answers: Vec<_> = futures::stream::iter(requests)
        .buffer_unordered(CONNECTIONS)
        .collect()
        .await;
    let ended = answers
        .iter()
        .map(|it| it.0)
        .max()
        .context("the burst is empty")?;
    let answers = Vec::from_iter(answers.into_iter().filter_map(|it| it.1));
    let accepted = Vec::from_iter(answers.iter().filter_map(|it| it.json::<RunAccepted>()));
    let refused = answers.iter().filter(|it| it.status == 429).count();
    let length = (ended - began).as_secs_f64();
    add(
        "submitted runs",
        format!(
            "{runs} in {length:.1} s, {:.1} times the capacity",
            f64::from(runs) / length / before
        ),
    );
    add(
        "accepted, refused with 429, other errors",
        format!(
            "{}, {refused}, {}",
            accepted.len(),
            runs as usize - accepted.len() - refused
        ),
    );

    until("the end of all runs", PAUSE, async || {
        let active = rig.read().await?.sum("meson_active_runs", "");
        let are_over = active == 0.0 && rig.none_runs().await;
        ensure!(are_over, "{active} are active");
        Ok(())
    })
    .await?;
    for node in rig.cluster.running() {
        rig.cluster.wait_healthy(node, DEADLINE).await?;
    }
    rig.time_of(&small).await?;
    add(
        "from its end until all runs and a new one have ended",
        seconds(ended),
    );
    for RunAccepted { id } in accepted {
        let run: Run = rig.get(&format!("/v1/runs/{id}")).await?;
        ensure!(run.state == "succeeded", "the run {id} is {}", run.state);
    }
    let after = capacity(&rig, plan).await?;
    add(
        "runs per second before and after",
        format!("{before:.1}, {after:.1}"),
    );
    add(
        "peak memory of a node",
        format!("{:.0} MB", rig.memory(meson_procfs::peak_memory)?),
    );
    rig.stop().await;
    Ok(())
}
