//! Three, nine or 50 coordinators, which each get the same load. Counts their work, then cuts off a region.
//!
//! The steps do nothing, so the work is that of the coordinators alone.

use std::{ops::Range, time::Duration};

use anyhow::{Context, Result, ensure};
use futures::future::{FutureExt, join, try_join_all};
use meson_core::ids::RunId;
use meson_engine::Engine;
use meson_harness::{check::replicas::differences, load::compile_text};
use meson_protocol::api::SubmitRun;
use rand::{SeedableRng, rngs::StdRng};
use tokio::time::sleep;

use super::{
    Report,
    client::Client,
    coordinator::serve,
    node::{Release, Task},
    pool::Cluster,
    runs::{replicas, settled_replicas},
    spread::Spread,
    wire::Place,
    world::{EPOCH, FAR, World, simulate},
};
use crate::crash::PowerLoss;

/// One of this many seeds has 50 coordinators.
const LARGE_EVERY: u64 = 25;
/// Each node gets one run a second, with these steps.
const RUNS: u64 = 5;
const STEPS: u64 = 10;
const SECOND: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(200);
/// Milliseconds after which a new cluster is idle.
const CALM: u64 = 10_000;
const WORK: [&str; 3] = ["sent messages", "sent bytes", "log entries"];
/// The same for each size of the cluster. Less would mean that the idle cluster was not idle.
const BYTES_FOR_STEP: Range<f64> = 600.0..2_000.0;

pub(super) fn run(seed: u64) -> Report {
    let (regions, size) = match seed {
        _ if seed.is_multiple_of(LARGE_EVERY) => (10, 5),
        _ if seed.is_multiple_of(2) => (3, 3),
        _ => (1, 3),
    };
    let (spread, nodes) = (Spread { regions, size }, regions * size);
    let cluster = Cluster::new(EPOCH, 1, StdRng::seed_from_u64(seed));
    let pool = cluster.clone();
    let program = Box::new(move |start| serve(start, pool.clone()).boxed_local());
    simulate(seed, nodes, nodes, Release::Present, program, |world| {
        world.directory.lock().spread = Some(spread);
        // The replicas are where the topology has them.
        world.directory.lock().task = Task::Reshape;
        world.add_mesos(cluster);
        // These distances replace those that the world has noted.
        world.timeline.lines.clear();
        for (one, other) in pairs(spread) {
            let distance = FAR * u64::from(spread.region(one) != spread.region(other));
            let (one, other) = (Place::Node(one), Place::Node(other));
            world.wire.set_distance(one, other, distance);
        }
        let mut runs = measure(world, spread)?;
        runs.extend(lose_machines_and_a_region(world, spread)?);
        let count = runs.len();
        world.play(|client| await_all(client, 1, runs))?;
        let differences = differences(&settled_replicas(world)?);
        ensure!(differences.is_empty(), "replicas differ: {differences:?}");
        Ok(format!("{count} runs on {nodes} nodes"))
    })
}

fn pairs(spread: Spread) -> impl Iterator<Item = (u64, u64)> {
    let others = move |one| spread.nodes().map(move |other| (one, other));
    spread.nodes().flat_map(others).filter(|it| it.0 != it.1)
}

/// The amounts of [`WORK`] for each node.
type Work = Vec<[f64; WORK.len()]>;

/// Returns what each node has done since its start.
fn totals(world: &World, spread: Spread) -> Result<Work> {
    let (traffic, replicas) = (world.wire.traffic(), replicas(world)?);
    let of = |node| {
        let sent = traffic.get(&node).copied().unwrap_or_default();
        let own = replicas.iter().filter(|it| it.node == node);
        [sent.messages, sent.bytes, own.map(|it| it.applied).sum()].map(|it| it as f64)
    };
    Ok(spread.nodes().map(of).collect())
}

/// Notes what the nodes do in each second of `during`. Returns the means.
fn note_work(
    world: &mut World,
    spread: Spread,
    title: &str,
    during: impl FnOnce(&mut World) -> Result<()>,
) -> Result<[f64; WORK.len()]> {
    let (before, began) = (totals(world, spread)?, world.now);
    during(world)?;
    let (after, seconds) = (totals(world, spread)?, (world.now - began) as f64 / 1e3);
    Ok(std::array::from_fn(|work| {
        let pairs = || before.iter().zip(&after);
        let rates = || pairs().map(|(before, after)| (after[work] - before[work]) / seconds);
        let mean = rates().sum::<f64>() / after.len() as f64;
        let (name, most) = (WORK[work], rates().fold(0.0, f64::max));
        world.note(format!(
            "{title}: {name} a second: mean {mean:.0}, busiest node {most:.0}"
        ));
        mean
    }))
}

/// Measures the idle and the busy cluster. Returns the runs.
fn measure(world: &mut World, spread: Spread) -> Result<Vec<RunId>> {
    let nodes = Vec::from_iter(spread.nodes());
    let first = world.play(|client| load(client, nodes.clone(), 1));
    let mut runs = first.context("the cluster does not start")?;
    world.pass(CALM)?;
    let [_, idle, _] = note_work(world, spread, "idle", |it| it.pass(RUNS * 1_000))?;
    let [_, busy, _] = note_work(world, spread, "busy", |world| {
        runs.extend(world.play(|client| load(client, nodes, RUNS))?);
        Ok(())
    })?;
    let bytes = (busy - idle) / STEPS as f64;
    ensure!(
        BYTES_FOR_STEP.contains(&bytes),
        "a node sends {bytes:.0} bytes for a step"
    );
    Ok(runs)
}

/// Checks that all other nodes finish new runs while one in each region has no power, and the last region is cut off.
fn lose_machines_and_a_region(world: &mut World, spread: Spread) -> Result<Vec<RunId>> {
    let turn = world.now;
    let (lost, others): (Vec<_>, Vec<_>) = spread
        .nodes()
        .partition(|it| (it + turn).is_multiple_of(spread.size));
    let is_cut_off = |node| spread.region(node) == spread.region(*spread.nodes().end());
    for (one, other) in pairs(spread).filter(|it| is_cut_off(it.0) != is_cut_off(it.1)) {
        world.wire.cut(Place::Node(one), Place::Node(other), true);
    }
    let text = format!("power cut of {lost:?}");
    world.timeline.fault(world.now, "region cut off", text);
    world.kill(&lost, Some(PowerLoss::Cut))?;
    let runs = world.play(|client| load(client, others, 2));
    let runs = runs.context("a region does not work during the faults")?;
    world.heal()?;
    Ok(runs)
}

/// Submits runs to each node, and waits for their successes. Returns the runs.
async fn load(client: Client, nodes: Vec<u64>, count: u64) -> Result<Vec<RunId>> {
    let spread = client.directory.lock().spread.context("no regions")?;
    let on = async |node: u64| {
        let region = spread.region(node);
        let definition = compile_text(&format!(
            "steps = [noop(name = 's%d' % it) for it in range({STEPS})]\n\
             workflow(name = 'chain', region = '{region}', flow = sequence(*steps))"
        ))?;
        let mut runs = Vec::new();
        while (runs.len() as u64) < count {
            let request = SubmitRun::new(definition.clone());
            let submit = |engine: Engine| async move { engine.submit(request).await };
            let (answer, ()) = join(client.ask(node, submit), sleep(SECOND)).await;
            runs.extend(answer.and_then(Result::ok).map(|it| it.id));
        }
        await_all(client.clone(), node, runs.clone()).await?;
        anyhow::Ok(runs)
    };
    Ok(try_join_all(nodes.into_iter().map(on)).await?.concat())
}

/// Asks a node until all runs have succeeded.
async fn await_all(client: Client, node: u64, runs: Vec<RunId>) -> Result<()> {
    let succeeds = async |run: RunId| loop {
        let id = run.clone();
        let read = |engine: Engine| async move { engine.summary(&id).await };
        match client.ask(node, read).await {
            Some(Ok(summary)) if summary.state != "running" => {
                ensure!(summary.state == "succeeded", "{run} is {}", summary.state);
                return Ok(());
            }
            _ => sleep(POLL).await,
        }
    };
    try_join_all(runs.into_iter().map(succeeds)).await.map(drop)
}
