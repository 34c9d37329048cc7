//! Measures how much of the same work the busiest of three and of nine nodes does, with three replicas of each shard.

use std::time::Duration;

use anyhow::Context;
use meson_core::definition::Replication;
use meson_harness::settings::{Group, Settings};
use tokio::time::sleep;

use super::{Plan, median, rig::Rig};
use crate::figures::Table;
use crate::workflows::chain;

const SHARDS: u16 = 18;
const RUNS: u32 = 3_000;
const STEPS: u32 = 20;
/// The first leaders have moved to their planned nodes after this time.
const BALANCED_AFTER: Duration = Duration::from_secs(10);

/// Returns the processor seconds of the busiest node.
async fn busiest(plan: &Plan, nodes: u64, seed: u64) -> anyhow::Result<f64> {
    let group = Group {
        replicas: Some(3),
        ..Group::new("", Replication::Global, SHARDS)
    };
    let settings = Settings {
        nodes,
        agents: 0,
        direct: true,
        groups: vec![group],
        // All nodes share the processors, so shorter timers would cause elections.
        timing: super::regions::settings().timing,
        ..Settings::default()
    };
    let rig = Rig::start(plan, &settings, seed).await?;
    sleep(BALANCED_AFTER).await;
    let times = || Option::<Vec<_>>::from_iter((1..=nodes).map(|it| rig.cluster.cpu_time(it)));
    let before = times();
    rig.run(&chain(STEPS), plan.amount(RUNS) as usize).await?;
    let (before, after) = before.zip(times()).context("a coordinator has ended")?;
    let leaders = rig.cluster.leaders().await;
    rig.stop().await;
    let used = after
        .into_iter()
        .zip(before)
        .map(|(after, before)| after - before);
    let used = Vec::from_iter(used);
    let led = Vec::from_iter((1..=nodes).map(|it| leaders.led_by(it)));
    println!("round {seed}: {nodes} nodes lead {led:?} shards, and have used {used:.1?}");
    Ok(used.into_iter().max().unwrap_or_default().as_secs_f64())
}

pub(crate) async fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let mut ratios = Vec::new();
    for round in (1..=plan.rounds).map(u64::from) {
        let three = busiest(plan, 3, round).await?;
        ratios.push(busiest(plan, 9, round).await? / three);
    }
    let all = format!("{ratios:.2?}");
    table.add(
        "processor time of the busiest of nine nodes, beside that of three",
        format!(
            "{:.2} times, the median of {all}",
            median(ratios).unwrap_or_default()
        ),
        "at most 0.45",
    );
    Ok(())
}
