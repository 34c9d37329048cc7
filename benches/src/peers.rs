//! The same workloads on Meson and on other engines. `benches/peers/compare.py` runs them.

use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::cluster::Plan;
use crate::figures::Table;
use crate::python::compare;

/// Adds a line for each workload and engine.
pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let python = std::env::var_os("MESON_PEERS")
        .context("cannot find the other engines: `cargo xtask bench --only peers` installs them")?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/compare.py");
    let mut command = Command::new(python);
    command.args([&script, &plan.bin]);
    compare(command, plan, |[workload, engine, figure]| {
        match workload {
            // It is one trial. The part `outages` compares such pauses.
            "crash" => table.add(
                format!("pause of a run after one crash: {engine}"),
                figure,
                "",
            ),
            _ => table.compare(describe(workload), engine, figure, ""),
        }
        Ok(())
    })
}

fn describe(workload: &str) -> &str {
    match workload {
        "chain" => "a step that does nothing, in a chain",
        "process" => "a step that starts a process, in a chain",
        "many" => "steps per second, many runs of ten steps",
        "wide" => "steps per second, one wide run",
        other => other,
    }
}
