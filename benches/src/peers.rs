//! The same workloads on Meson and on other engines. `benches/peers/compare.py` runs them.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};

use crate::cluster::Plan;
use crate::figures::Table;

/// Adds a line for each workload and engine.
pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let python = std::env::var_os("MESON_PEERS")
        .context("cannot find the other engines: `cargo xtask bench --only peers` installs them")?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/compare.py");
    let mut compared = Command::new(python)
        .args([&script, &plan.bin])
        .env("MESON_BENCH_WORK", plan.work.to_string())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start Python")?;
    for line in compared
        .stdout
        .take()
        .map(BufReader::new)
        .into_iter()
        .flat_map(BufRead::lines)
    {
        let line = line?;
        if let [workload, engine, figure] = line.split('\t').collect::<Vec<_>>()[..] {
            table.compare(describe(workload), engine, figure, "");
        }
    }
    let status = compared.wait()?;
    ensure!(status.success(), "cannot compare the engines: {status}");
    Ok(())
}

fn describe(workload: &str) -> &str {
    match workload {
        "chain" => "a step that does nothing, in a chain",
        "process" => "a step that starts a process, in a chain",
        "many" => "steps per second, many runs of ten steps",
        "wide" => "steps per second, one wide run",
        "crash" => "pause of a run after a crash",
        other => other,
    }
}
