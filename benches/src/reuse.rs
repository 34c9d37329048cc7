//! The cost of comparing outside files on Slurm. `benches/peers/cached_map.py` measures it; use it with `--previous`.

use anyhow::Context;
use meson_tests::Dev;
use meson_tests::slurm::Slurm;

use crate::cluster::Plan;
use crate::figures::Table;
use crate::python::{compare, script};

pub(crate) fn measure(table: &mut Table, plan: &Plan) -> anyhow::Result<()> {
    let slurm = Slurm::start(&[("n1", 2, 4000)]).context("cannot start Slurm")?;
    let (dev, folder) = (Dev::with_pools(&slurm.pool("")), tempfile::tempdir()?);
    let mut command = script("cached_map.py", &dev)?;
    command.arg(folder.path());
    compare(command, plan, |[work, _, seconds]| {
        table.add(work, format!("{:.2} s", seconds.parse::<f64>()?), "");
        Ok(())
    })
}
