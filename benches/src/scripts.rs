//! The parts that a script in `benches/peers` measures alone.

use anyhow::{Context, ensure};
use meson_tests::Dev;

use crate::cluster::Plan;
use crate::figures::Table;
use crate::python::script;

pub(crate) fn measure(part: &str, table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let dev = Dev::start(&[]);
    let file = match part {
        "breadth" => "breadth/main.py".to_owned(),
        _ => format!("{part}.py"),
    };
    let output = script(file, &dev)?
        .env("MESON_BENCH_WORK", plan.work.to_string())
        .env("MESON_BENCH_ROUNDS", plan.rounds.to_string())
        .env("MESON_BENCH_CLIENT", plan.bin.join("mesonctl"))
        .env("OMP_NUM_THREADS", "1")
        .env("MLFLOW_DISABLE_TELEMETRY", "true")
        .stderr(std::process::Stdio::inherit())
        .output()
        .context("cannot start Python")?;
    ensure!(output.status.success(), "cannot measure the part {part}");
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        if let [figure, value, goal] = line.split('\t').collect::<Vec<_>>()[..] {
            table.add(figure, value, goal);
        }
    }
    Ok(())
}
