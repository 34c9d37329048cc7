//! The settings of `mesond dev --slurm`: the coordinator of one user on a login node.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;

use anyhow::Context;
use meson_slurm::{Slurm, SlurmError};
use serde_json::json;

use crate::config::{ConfigError, Http, SlurmPool};
use crate::system;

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

/// Lets executors reach the coordinator under the name of this machine.
pub(crate) fn open_to_nodes(http: &mut Http) -> anyhow::Result<()> {
    let mut listen = SocketAddr::from((
        Ipv4Addr::UNSPECIFIED,
        http.listen.parse::<SocketAddr>()?.port(),
    ));
    if listen.port() == 0 {
        listen = TcpListener::bind(listen)?.local_addr()?;
    }
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname")
        .context("cannot read the name of this machine")?;
    http.listen = listen.to_string();
    http.advertise = vec![format!("http://{}:{}", host.trim(), listen.port())];
    // Only for the own user: see `only_own_user`.
    http.tokens = Some(false);
    Ok(())
}
