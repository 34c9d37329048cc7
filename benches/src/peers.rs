//! The same workloads on Meson and on other engines. `benches/peers/compare.py` runs them.

use std::path::Path;
use std::process::Command;

use anyhow::Context;
use meson_benches::table::number;

use crate::cluster::Plan;
use crate::figures::Table;
use crate::python::compare;

/// Adds the median for each workload and engine.
pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let python = std::env::var_os("MESON_PEERS")
        .context("cannot find the other engines: `cargo xtask bench --only peers` installs them")?;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/compare.py");
    let mut cells = Vec::<([String; 2], Vec<String>)>::new();
    for _ in 0..plan.rounds {
        let mut command = Command::new(&python);
        command.args([&script, &plan.bin]);
        compare(command, plan, |[workload, engine, figure]| {
            println!("{workload}: {engine}: {figure}");
            let cell = [workload, engine].map(str::to_owned);
            match cells.iter_mut().find(|it| it.0 == cell) {
                Some((_, figures)) => figures.push(figure.to_owned()),
                None => cells.push((cell, vec![figure.to_owned()])),
            }
            Ok(())
        })?;
    }
    for ([workload, engine], mut figures) in cells {
        // A run that does not continue has the longest pause.
        let value = |figure: &String| number(figure).unwrap_or(f64::INFINITY);
        figures.sort_by(|a, b| value(a).total_cmp(&value(b)));
        let median = &figures[figures.len() / 2];
        match workload.as_str() {
            // The part `outages` compares such pauses on separate machines.
            "crash" => table.add(
                format!("pause of a run after a crash: {engine}"),
                median,
                "",
            ),
            _ => table.compare(describe(&workload), &engine, median, ""),
        }
    }
    Ok(())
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
