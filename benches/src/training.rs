//! Metrics and searches beside MLflow and Optuna. `benches/peers/training.py` measures them.

use anyhow::{Context, ensure};
use meson_tests::Dev;

use crate::figures::Table;
use crate::python::script;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let dev = Dev::start(&[]);
    let output = script("training.py", &dev)?
        .env("OMP_NUM_THREADS", "1")
        .env("MLFLOW_DISABLE_TELEMETRY", "true")
        .stderr(std::process::Stdio::inherit())
        .output()
        .context("cannot start Python")?;
    ensure!(output.status.success(), "cannot measure the training");
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        if let [figure, value, goal] = line.split('\t').collect::<Vec<_>>()[..] {
            table.add(figure, value, goal);
        }
    }
    Ok(())
}
