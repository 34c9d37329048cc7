//! The wait on a busy Slurm, beside submitit. `benches/peers/busy_slurm.py` measures it.

use std::process::Stdio;

use anyhow::{Context, ensure};
use meson_tests::Dev;
use meson_tests::slurm::Slurm;

use crate::cluster::Plan;
use crate::figures::Table;
use crate::python::script;

/// How long each foreign job runs.
const JOB_SECONDS: f64 = 30.0;

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let slurm = Slurm::start(&[("n1", 2, 4000)]).context("cannot start Slurm")?;
    let dev = Dev::with_pools(&slurm.pool(""));
    let output = script("busy_slurm.py", &dev)?
        .arg(slurm.shared().with_file_name("submitit"))
        .arg(plan.rounds.to_string())
        .arg((JOB_SECONDS * plan.work).to_string())
        .env("SLURM_CONF", slurm.config())
        .stderr(Stdio::inherit())
        .output()
        .context("cannot start Python")?;
    ensure!(output.status.success(), "cannot measure the wait on Slurm");
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        if let Some((engine, wait)) = line.split_once('\t') {
            let goal = if engine == "Meson" {
                "1.1 times submitit"
            } else {
                ""
            };
            table.compare("wait until a function starts", engine, wait, goal);
        }
    }
    Ok(())
}
