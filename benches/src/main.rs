//! `cargo xtask bench`: measures Meson on this machine and prints one table.
//!
//! * [`matching`]: requests against offers.
//! * [`offers`]: broker and Mesos master in simulated time, under mixed load and with 10,000 agents.
//! * [`engine`]: no-op steps in one process, with a real log.
//! * [`launches`]: a step that does nothing, on Mesos and on Kubernetes.
//! * [`python`]: Python functions beside plain processes, Ray and Dask.
//! * [`workers`]: many short steps on Slurm and on Kubernetes.
//! * [`functions`]: Python steps as scripts and as functions.
//! * [`graphs`]: graphs of steps beside their critical path.
//! * [`data`]: large inputs and outputs.
//! * [`batches`]: a table in batches beside a plain loop.
//! * [`scripts`]: metrics and searches beside MLflow and Optuna, and dynamic workflows beside Prefect.
//! * [`torch`]: a gang of PyTorch on each kind of pool.
//! * [`history`]: lists, new runs and a restart with many workflows and finished runs.
//! * [`retention`]: many short runs that are deleted again. Disk usage and commit times must stay constant.
//! * [`cluster`]: real coordinators: one, three and five of them, three regions, and the web interface in a browser.
//! * [`peers`]: the same workloads on other engines.

mod batches;
mod cluster;
mod data;
mod engine;
mod figures;
mod functions;
mod graphs;
mod history;
mod launches;
mod matching;
mod offers;
mod peers;
mod python;
mod retention;
mod scripts;
mod torch;
mod usage;
mod workers;
mod workflows;

use std::path::{Path, PathBuf};

use clap::Parser;

/// The allocator of `mesond`, because some parts run a coordinator in this process.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures Meson.
#[derive(Parser)]
struct Options {
    /// Measure only these parts.
    #[arg(long, value_delimiter = ',', value_parser = ["matching", "offers", "scale", "engine", "launches", "python", "workers", "functions", "graphs", "data", "batches", "training", "dynamic", "torch", "history", "retention", "cluster", "capacity", "memory", "regions", "distance", "failover", "interface", "peers"])]
    only: Vec<String>,
    /// Show how long each stage of a commit on three coordinators takes, and each stage of a launch. Measures nothing else.
    #[arg(long)]
    trace: bool,
    /// Folder for logs. Its disk decides how long an fsync takes.
    #[arg(long)]
    data: Option<PathBuf>,
    /// How often clusters are started and measured. The table shows the median.
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// Sizes of the compared clusters.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 3, 5])]
    nodes: Vec<u64>,
    /// Amount of work for each cluster. Use less than 1 for a debug build.
    #[arg(long, default_value_t = 1.0)]
    work: f64,
    /// Number of short runs in `history` and `retention`.
    #[arg(long, default_value_t = 100_000)]
    runs: usize,
    /// How long `memory` keeps up its load, and `interface` keeps a page open.
    #[arg(long, default_value_t = 1)]
    minutes: u32,
    /// For `graphs`: the folder `nextflow` of a copy of github.com/wfcommons/WfInstances.
    #[arg(long, value_name = "DIR")]
    graphs: Option<PathBuf>,
    /// Folder with mesond, mesonctl, minimesos and meson-executor [default: the folder of this program].
    #[arg(long, value_name = "DIR")]
    bin: Option<PathBuf>,
}

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let wanted =
        |part: &str| options.only.is_empty() || options.only.iter().any(|only| only == part);
    let mut table = figures::Table::new();
    let beside = std::env::current_exe()?;
    let beside = beside.parent().map(Path::to_owned).unwrap_or_default();
    let plan = cluster::Plan {
        bin: options.bin.clone().unwrap_or(beside),
        data: options.data.clone(),
        rounds: options.rounds,
        nodes: options.nodes.clone(),
        work: options.work,
    };
    if options.trace {
        cluster::trace(&mut table, &plan)?;
        launches::trace(&mut table)?;
        println!("{table}");
        return Ok(());
    }
    if wanted("matching") {
        matching::measure(&mut table);
    }
    if wanted("offers") {
        offers::measure(&mut table);
    }
    if wanted("scale") {
        offers::measure_scale(&mut table);
    }
    if wanted("engine") {
        engine::measure(&mut table, options.data.as_deref())?;
    }
    if wanted("launches") {
        launches::measure(&mut table)?;
    }
    if wanted("python") {
        python::measure(&mut table, &plan)?;
    }
    if wanted("workers") {
        workers::measure(&mut table)?;
    }
    if wanted("functions") {
        functions::measure(&mut table)?;
    }
    if wanted("graphs") {
        graphs::measure(&mut table, options.graphs.as_deref())?;
    }
    if wanted("data") {
        data::measure(&mut table, &plan)?;
    }
    if wanted("batches") {
        batches::measure(&mut table, &plan)?;
    }
    for part in ["training", "dynamic"].into_iter().filter(|it| wanted(it)) {
        scripts::measure(part, &mut table)?;
    }
    // Only on request, because of its download.
    if options.only.iter().any(|only| only == "torch") {
        torch::measure(&mut table)?;
    }
    if wanted("history") {
        history::measure(&mut table, options.data.as_deref(), options.runs)?;
    }
    if wanted("retention") {
        retention::measure(&mut table, options.data.as_deref(), options.runs)?;
    }
    if wanted("cluster") {
        cluster::measure_growth(&mut table, &plan)?;
    }
    if wanted("memory") {
        cluster::measure_memory(&mut table, &plan, options.minutes)?;
    }
    if wanted("regions") {
        cluster::measure_regions(&mut table, &plan)?;
    }
    if wanted("distance") {
        cluster::measure_distance(&mut table, &plan)?;
    }
    if wanted("capacity") {
        cluster::measure_capacity(&mut table, &plan)?;
    }
    if wanted("failover") {
        cluster::measure_failover(&mut table, &plan)?;
    }
    if wanted("interface") {
        cluster::measure_interface(&mut table, &plan, options.minutes)?;
    }
    if wanted("peers") {
        peers::measure(&mut table, &plan.bin)?;
    }
    println!("{table}");
    Ok(())
}
