//! The way of a task from its request to its end, on Mesos and on Kubernetes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use meson_core::units::Timestamp;
use meson_tests::kubernetes::Kubernetes;
use meson_tests::{Dev, text};

use crate::figures::{Table, ms, quantile, timed};

const STEPS: u32 = 20;
/// Steps of a run whose whole time is measured.
const MANY: u32 = 1_000;

/// Events in the history of a run, with the stage that ends there.
const STAGES: [(&str, &str); 4] = [
    ("attempt_started", ""),
    (
        "attempt_launching",
        "the start is committed, and the broker finds a place",
    ),
    (
        "attempt_running",
        "the place is committed; the executor starts the process, and reports it after 20 ms",
    ),
    (
        "step_ended",
        "the process runs for another 30 ms, and its result arrives",
    ),
];

/// When an iteration has reached each stage.
type Times = BTreeMap<String, Timestamp>;

/// Adds the time of a step that does nothing.
pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let dev = Dev::start(&[]);
    add_steps(table, "Mesos", &run(&dev, "true")?);
    whole_runs(table, &dev)?;
    drop(dev);
    let Some(cluster) = Kubernetes::start() else {
        table.add(
            "a step on Kubernetes",
            "not measured; it needs Kubernetes",
            "",
        );
        return Ok(());
    };
    let pool = cluster.pool("default", "default", "admin");
    let dev = Dev::with_pools_at(&cluster.host(), &pool);
    add_steps(table, "Kubernetes", &run(&dev, "true")?);
    Ok(())
}

/// The first step starts an executor or a Pod, and the others use it again. The history has whole milliseconds.
fn add_steps(table: &mut Table, pool: &str, steps: &[Times]) {
    for (which, steps) in [("the first", &steps[..1]), ("a later", &steps[1..])] {
        let took = median(steps, "attempt_started", "step_ended").as_millis();
        let figure = format!("{which} step that does nothing, on {pool}");
        table.add(figure, format!("{took} ms"), "");
    }
}

/// Adds the times of whole runs on a warm agent, as a user sees them.
fn whole_runs(table: &mut Table, dev: &Dev) -> anyhow::Result<()> {
    let each = run_and_wait(dev, &workflow(dev, "true", MANY, 1))? / MANY;
    table.add("process steps, one after the other", ms(each), "8 ms");

    let all = run_and_wait(dev, &workflow(dev, "true", MANY, 32))?;
    let rate = f64::from(MANY) / all.as_secs_f64();
    table.add("launches per second", format!("{rate:.0}"), "300");

    let short = workflow(dev, "sleep 0.06", 1, 1);
    let times = (0..STEPS).map(|_| run_and_wait(dev, &short));
    let took = quantile(&mut times.collect::<anyhow::Result<Vec<_>>>()?, 0.5);
    table.add("mesonctl run --wait for a step of 60 ms", ms(took), "90 ms");
    Ok(())
}

fn run_and_wait(dev: &Dev, file: &Path) -> anyhow::Result<Duration> {
    let (output, took) = timed(|| dev.mesonctl(&["run", &file.to_string_lossy(), "--wait"]));
    ensure!(output.status.success(), "{}", text(&output));
    Ok(took)
}

/// Writes a workflow that repeats a command.
fn workflow(dev: &Dev, command: &str, steps: u32, parallel: u32) -> PathBuf {
    let file = format!(
        r#"each = command(run = "{command}", resources = {{"cpus": 0.05, "mem": "32m"}})
workflow(name = "launches", flow = for_each(over = {{"n": range({steps})}}, do = each, max_parallel = {parallel}))
"#
    );
    dev.workflow("launches", &[("launches.star", &file)])
}

/// Adds the time of each stage on a warm agent.
pub(crate) fn trace(table: &mut Table) -> anyhow::Result<()> {
    let dev = Dev::start(&[]);
    // The first run starts the executors.
    run(&dev, "true")?;
    // Shorter steps report only their end.
    let steps = run(&dev, "sleep 0.05")?;
    for stage in STAGES.windows(2) {
        let took = median(&steps, stage[0].0, stage[1].0);
        table.add(format!("launch: {}", stage[1].1), ms(took), "");
    }
    Ok(())
}

fn median(steps: &[Times], from: &str, to: &str) -> Duration {
    let took = steps.iter().filter_map(|times| {
        let (from, to) = (times.get(from)?, times.get(to)?);
        Some(Duration::from_millis(to.0.saturating_sub(from.0)))
    });
    quantile(&mut took.collect::<Vec<_>>(), 0.5)
}

/// Runs steps one after the other, and reads their times from the history.
fn run(dev: &Dev, command: &str) -> anyhow::Result<Vec<Times>> {
    let run = dev.submit(&workflow(dev, command, STEPS, 1), &[]);
    dev.succeeds(&run);
    let history = dev.try_json(&["history", &run])?;
    let mut steps: BTreeMap<&str, Times> = BTreeMap::new();
    for event in history.as_array().context("the history is no list")? {
        let (Some(iteration), Some(kind)) = (event["iteration"].as_str(), event["kind"].as_str())
        else {
            continue;
        };
        let time = event["time"].as_str().context("an event has no time")?;
        let times = steps.entry(iteration).or_default();
        times.insert(kind.to_owned(), time.parse()?);
    }
    ensure!(
        steps.len() == STEPS as usize,
        "{} of {STEPS} steps ran",
        steps.len()
    );
    let mut steps = Vec::from_iter(steps.into_values());
    steps.sort_by_key(|it| it.get("attempt_started").map(|it| it.0));
    Ok(steps)
}
