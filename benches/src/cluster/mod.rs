//! Measures clusters of real coordinators on this machine, over their HTTP API and their metrics.
//!
//! * [`rig`]: a running cluster.
//! * [`phases`]: the measured loads.
//! * [`growth`]: one, three and five nodes.
//! * [`capacity`]: three and nine nodes with three replicas.
//! * [`memory`]: three nodes, idle and under load.
//! * [`values`]: three nodes with large values.
//! * [`filters`]: lists of runs with large parameters.
//! * [`nightly`]: one node with a daily workflow.
//! * [`regions`]: three distant regions.
//! * [`distance`]: process steps in one region, with and without other regions.
//! * [`failover`]: how long a stalled disk and a lost region interrupt runs.
//! * [`overload`]: a failover with a million waiting iterations, and a burst of runs.
//! * [`repair`]: a verification and a repair under load.
//! * [`mod@trace`]: the way of a log entry through three nodes.
//! * [`interface`]: the pages that a coordinator serves, in a browser.
//!
//! All nodes and the load share the processors of one machine. More nodes therefore show only their cost.

pub(crate) mod capacity;
pub(crate) mod distance;
pub(crate) mod failover;
pub(crate) mod filters;
pub(crate) mod growth;
pub(crate) mod interface;
pub(crate) mod memory;
pub(crate) mod nightly;
pub(crate) mod overload;
mod phases;
pub(crate) mod regions;
pub(crate) mod repair;
mod rig;
pub(crate) mod trace;
pub(crate) mod values;

use std::path::PathBuf;

use anyhow::bail;
use tokio::signal::unix::{SignalKind, signal};

/// Options of a measurement.
pub(crate) struct Plan {
    /// Folder of the programs.
    pub(crate) bin: PathBuf,
    /// Folder for data. `None`: the folder for temporary files.
    pub(crate) data: Option<PathBuf>,
    /// How often each cluster is started and measured.
    pub(crate) rounds: u32,
    /// Sizes of the clusters.
    pub(crate) nodes: Vec<u64>,
    /// Amount of work. 1 suits a release build.
    pub(crate) work: f64,
}

/// Runs a measurement until it ends or Ctrl-C is pressed. All processes end with their handles.
pub(crate) fn block_on(measured: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut terminated = signal(SignalKind::terminate())?;
        tokio::select! {
            measured = measured => measured,
            _ = tokio::signal::ctrl_c() => bail!("interrupted"),
            _ = terminated.recv() => bail!("terminated"),
        }
    })
}

impl Plan {
    fn amount(&self, of: u32) -> u32 {
        ((f64::from(of) * self.work) as u32).max(1)
    }
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}
