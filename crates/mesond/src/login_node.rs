//! The settings of `mesond dev --slurm`: the coordinator of one user on a login node.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;

use anyhow::Context;
use meson_slurm::{Slurm, SlurmError};
use serde_json::json;

use crate::config::{Config, ConfigError, SlurmPool, Tls};
use crate::system;

/// Below the ports of outgoing connections and of gangs, so that a restart finds its port free.
const PORTS: std::ops::Range<u16> = 10_000..20_000;

/// The user could also pass them to `sbatch`.
const STEP_OPTIONS: [&str; 10] = [
    "account",
    "constraint",
    "exclusive",
    "gres",
    "licenses",
    "nice",
    "qos",
    "reservation",
    "time",
    "time-min",
];

/// Returns the pool of a partition that exists.
pub(crate) async fn pool(
    partition: &str,
    data: &Path,
    executor: &Path,
) -> anyhow::Result<SlurmPool> {
    let variable = |name| std::env::var(name).ok();
    let pool: SlurmPool = serde_json::from_value(json!({
        "partition": partition,
        "account": variable("SBATCH_ACCOUNT"),
        "qos": variable("SBATCH_QOS"),
        "reservation": variable("SBATCH_RESERVATION"),
        "user": system::user_name(),
        "spool": data.join("spool").to_string_lossy(),
        "executor": {"command": executor.to_string_lossy()},
        "keep_gpus": false,
        "step_options": STEP_OPTIONS,
    }))?;
    let problem = match Slurm::new(pool.commands()).partition(partition).await {
        Ok(found) if found.name == partition => return Ok(pool),
        Ok(_) => "write the name of one partition".to_owned(),
        Err(error @ SlurmError::Refused { .. }) => format!("{error}; `sinfo` lists the partitions"),
        Err(error) => error.to_string(),
    };
    Err(ConfigError::Argument(format!("cannot use --slurm {partition}: {problem}")).into())
}

/// Lets executors reach the coordinator with TLS, under the name of this machine.
///
/// It listens on all interfaces, because only the nodes know which address that name has for them.
pub(crate) fn open_to_jobs(config: &mut Config, data: &Path) -> anyhow::Result<()> {
    let port = port(&data.join("port"))?;
    let host = meson_procfs::hostname().context("cannot read the name of this machine")?;
    config.for_jobs = Some(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)));
    let http = &mut config.http;
    http.tls = Tls::Cluster { names: Vec::new() };
    http.advertise = vec![format!("https://{host}:{port}")];
    http.run_page = Some(format!("http://{}/runs/{{run}}", http.listen));
    Ok(())
}

/// Returns the port of the last start, which running jobs use. The first start chooses one.
fn port(file: &Path) -> anyhow::Result<u16> {
    let is_free =
        |port: &u16| *port != 0 && TcpListener::bind((Ipv4Addr::UNSPECIFIED, *port)).is_ok();
    let shown = file.display();
    if let Ok(text) = std::fs::read_to_string(file) {
        let text = text.trim();
        return text.parse().ok().filter(is_free).with_context(|| {
            format!("cannot listen for jobs on port {text:?}; free it, or cancel the running jobs and delete {shown}")
        });
    }
    let port = (0..100).map(|_| rand::random_range(PORTS)).find(is_free);
    let port = port.with_context(|| format!("cannot find a free port; write one to {shown}"))?;
    std::fs::write(file, port.to_string()).with_context(|| format!("cannot write {shown}"))?;
    Ok(port)
}
