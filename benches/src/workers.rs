//! Many short steps on Slurm and on Kubernetes, beside the sum of their durations.

use std::time::Duration;

use anyhow::Context;
use meson_tests::Dev;
use meson_tests::kubernetes::Kubernetes;
use meson_tests::slurm::Slurm;

use crate::figures::Table;
use crate::functions::duration;

const STEPS: u32 = 200;
const AT_ONCE: u32 = 8;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let slurm = Slurm::start(&[("n1", AT_ONCE, 8000)]).context("cannot start Slurm")?;
    sweep(table, "Slurm", &Dev::with_pools(&slurm.pool("")))?;
    drop(slurm);
    let cluster = Kubernetes::start().context("cannot start Kubernetes")?;
    let pool = cluster.pool("default", "default", "admin");
    sweep(
        table,
        "Kubernetes",
        &Dev::with_pools_at(&cluster.host(), &pool),
    )
}

/// The second run follows at once, so it finds the workers of the first one.
fn sweep(table: &mut Table, pool: &str, dev: &Dev) -> anyhow::Result<()> {
    let flow = format!(
        r#"each = command(run = "sleep 1", resources = {{"cpus": 0.1, "mem": "64m"}})
workflow(name = "sweep", flow = for_each({{"n": range({STEPS})}}, each, max_parallel = {AT_ONCE}))"#
    );
    let flow = dev.workflow("sweep", &[("sweep.star", &flow)]);
    let ideal = Duration::from_secs((STEPS / AT_ONCE).into());
    let ratio = || {
        let run = dev.succeeds(&dev.submit(&flow, &[]));
        anyhow::Ok(duration(&run)?.div_duration_f64(ideal))
    };
    let (cold, warm) = (ratio()?, ratio()?);
    table.add(
        format!("{STEPS} steps of one second on {pool}, times the ideal"),
        format!("{warm:.2} ({cold:.2} with the first start)"),
        "1.2",
    );
    Ok(())
}
