//! Python functions on Meson, in plain processes, on Ray and on Dask. `benches/peers/python_engines.py` runs them.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use meson_benches::table::without_version;
use meson_tests::{Dev, binaries, root};

use crate::cluster::Plan;
use crate::figures::{Table, quantile};

/// These are limits for one kind of work, and not engines.
const LIMITS: [&str; 2] = ["plain forks", "ideal"];

/// The ratios that have a goal or a limit: the work, a way to run it on Meson, the other side, and the goal.
const RATIOS: [(&str, &str, &str, &str); 14] = [
    ("12 SVDs", "Meson", "plain processes", "1.15"),
    ("100 fits", "Meson", "plain processes", "1.1"),
    ("100 fits", "Meson", "plain forks", "1.05"),
    ("100 fits", "Meson", "Dask", "below 1"),
    ("100 fits", "Meson, warm", "Ray", "below 1"),
    ("embeddings", "Meson", "plain processes", "1.15"),
    ("embeddings", "Meson, warm", "plain processes", "1.15"),
    ("one product", "Meson", "plain processes", "1.1"),
    ("one product", "Meson, warm", "plain processes", "1.05"),
    ("10,000 functions", "Meson, warm", "Ray", "below 1"),
    ("1,000 functions", "Meson, warm", "Ray", "below 1"),
    ("1,000 functions", "Meson", "Dask", "below 1"),
    ("1,000 functions", "Meson", "plain forks", "1.15"),
    ("short and long calls", "Meson, warm", "ideal", "1.1"),
];

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let mut times = BTreeMap::new();
    // Other load on the machine affects all engines, because each round has all of them.
    for _ in 0..plan.rounds {
        round(&mut times, plan)?;
    }
    let mut medians = BTreeMap::new();
    for ((work, engine), times) in &mut times {
        let seconds = quantile(times, 0.5).as_secs_f64();
        let measured = format!("{seconds:.2} s");
        if LIMITS.contains(&engine.as_str()) {
            table.add(format!("{work}: {engine}"), measured, "");
        } else {
            table.compare(describe(work), engine, &measured, "");
        }
        medians.insert((work.as_str(), without_version(engine)), seconds);
    }
    for (work, ours, other, goal) in RATIOS {
        let of = |engine| {
            let seconds = medians.get(&(work, engine));
            seconds.with_context(|| format!("cannot find the time of {work} on {engine}"))
        };
        let ratio = format!("{:.2}", of(ours)? / of(other)?);
        table.add(format!("{work}: {ours} / {other}"), ratio, goal);
    }
    Ok(())
}

/// Adds how the cost of a `map` grows with its items.
pub(crate) fn measure_items(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    for source in ["parameter", "result", "constant"] {
        let items = |count: f64| map_items(source, (count * plan.work).ceil() as u32);
        let (few, many) = (items(500.0)?, items(5_000.0)?);
        for (index, figure) in ["time", "memory"].into_iter().enumerate() {
            let ratio = format!("{:.1}", many[index] / few[index]);
            table.add(
                format!("5,000 / 500 items of a {source}: {figure}"),
                ratio,
                "11",
            );
        }
    }
    Ok(())
}

fn describe(work: &str) -> &str {
    match work {
        "1,000 functions" => "1,000 functions that add 1",
        "10,000 functions" => "10,000 functions that add 1",
        "100 fits" => "100 fits of `SVC` on 1,200 digits",
        "12 SVDs" => "12 steps with six SVDs of 500 × 500",
        "embeddings" => "embeddings with MiniLM, in 20 batches",
        "one product" => "one product of two large matrices, on all cores",
        "short and long calls" => "1,000 calls of a millisecond and four of five seconds",
        other => other,
    }
}

/// Returns the seconds and the peak memory of a `map` on a new coordinator.
fn map_items(source: &str, count: u32) -> anyhow::Result<[f64; 2]> {
    let dev = Dev::start(&[]);
    let mut command = script("python_items.py", &dev)?;
    command.args([source, &count.to_string(), &dev.pid().to_string()]);
    let printed = String::from_utf8(command.stderr(Stdio::inherit()).output()?.stdout)?;
    let (seconds, memory) = printed
        .trim()
        .split_once(' ')
        .context("cannot measure a map")?;
    Ok([seconds.parse()?, memory.parse()?])
}

/// Returns the command for a script, with the Python that has the peers. A relative path starts in `benches/peers`.
pub(crate) fn script(name: impl AsRef<OsStr>, dev: &Dev) -> anyhow::Result<Command> {
    let programs = std::env::var_os("MESON_PYTHON_PEERS")
        .map(PathBuf::from)
        .context("cannot find the peers: `cargo xtask bench` installs them")?;
    let mut command = Command::new(programs.join("python"));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::iter::once(programs).chain(std::env::split_paths(&path));
    // The programs of an earlier release have its package beside them.
    let package = Some(binaries().join("python")).filter(|it| it.is_dir());
    let package = package.unwrap_or_else(|| root().join("sdk/python/src"));
    command
        .arg(name)
        .current_dir(root().join("benches/peers"))
        .env("PATH", std::env::join_paths(path)?)
        .env("MESON_URL", dev.url())
        .env("PYTHONPATH", package)
        .env_remove("PYTHONDONTWRITEBYTECODE");
    Ok(command)
}

/// Adds a time for each work and engine. All engines are new, so each must import the libraries.
fn round(times: &mut BTreeMap<(String, String), Vec<Duration>>, plan: &Plan) -> anyhow::Result<()> {
    // Otherwise, warm steps could get the templates of the other steps.
    let (dev, for_warm) = (Dev::start(&[]), Dev::start(&[]));
    let mut command = script("python_engines.py", &dev)?;
    command.env("MESON_BENCH_WARM_URL", for_warm.url());
    compare(command, plan, |[work, engine, seconds]| {
        println!("{work}: {engine}: {seconds} s");
        let times = times.entry((work.to_owned(), engine.to_owned()));
        times
            .or_default()
            .push(Duration::from_secs_f64(seconds.parse()?));
        Ok(())
    })
}

/// Runs a script that compares engines. `add` gets the work, the engine and the figure of each line at once.
pub(crate) fn compare(
    mut command: Command,
    plan: &Plan,
    mut add: impl FnMut([&str; 3]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut compared = command
        .env("MESON_BENCH_WORK", plan.work.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start Python")?;
    let output = compared.stdout.take().context("Python has no output")?;
    for line in BufReader::new(output).lines() {
        if let [work, engine, figure] = line?.split('\t').collect::<Vec<_>>()[..] {
            add([work, engine, figure])?;
        }
    }
    let status = compared.wait()?;
    ensure!(status.success(), "cannot compare the engines: {status}");
    Ok(())
}
