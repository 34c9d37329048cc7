//! `cargo xtask bench`: measures Meson on this machine and writes the figures to the result file and the manual.
//!
//! * [`matching`]: requests against offers.
//! * [`offers`]: broker and Mesos master in simulated time, under mixed load and with 10,000 agents.
//! * [`engine`]: no-op steps in one process, with a real log.
//! * [`launches`]: a step that does nothing, on Mesos and on Kubernetes.
//! * [`python`]: Python functions beside plain processes, Ray and Dask, and a `map` with ten times the items.
//! * [`observing`]: the same functions with and without records of their reads. [`reuse`]: the comparison of these records.
//! * [`workers`]: many short steps on Slurm and on Kubernetes.
//! * [`slurm`]: the wait on a busy Slurm, beside submitit.
//! * [`functions`]: Python steps as scripts and as functions.
//! * [`graphs`]: graphs of steps beside their critical path.
//! * [`data`]: large inputs and outputs.
//! * [`project`]: edits in a large project.
//! * [`batches`]: a table in batches beside a plain loop.
//! * [`scripts`]: metrics and searches beside MLflow and Optuna, dynamic workflows beside Prefect and Temporal, scripts beside `sh`, and tiny functions beside Ray.
//!   Also each command, call, route and page at two sizes.
//! * [`spark`]: a Spark step on separate machines, beside `spark-submit`.
//! * [`torch`]: a gang of PyTorch on each kind of pool.
//! * [`history`]: lists, new runs and a restart with many workflows and finished runs.
//! * [`retention`]: many short runs that are deleted again. Disk usage and commit times must stay constant.
//! * [`collecting`]: the search for unused files in a large store.
//! * [`cluster`]: real coordinators: one, three and five of them, three regions, and the web interface in a browser.
//! * [`chaos`]: the quick form of `mesonctl chaos` beside a plain training.
//! * [`peers`]: the same workloads on other engines.

mod batches;
mod chaos;
mod cluster;
mod collecting;
mod data;
mod engine;
mod figures;
mod functions;
mod graphs;
mod history;
mod launches;
mod matching;
mod observing;
mod offers;
mod origin;
mod outages;
mod peers;
mod previous;
mod project;
mod python;
mod retention;
mod reuse;
mod scripts;
mod slurm;
mod spark;
mod torch;
mod usage;
mod workers;
mod workflows;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{bail, ensure};
use clap::Parser;
use meson_benches::pages;
use meson_benches::results::{Results, Run};
use meson_benches::table::Table;
use meson_tests::{binaries, root};

use crate::cluster::block_on;

/// The allocator of `mesond`, because some parts run a coordinator in this process.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PARTS: [&str; 43] = [
    "matching",
    "offers",
    "scale",
    "engine",
    "launches",
    "python",
    "tiny",
    "breadth",
    "items",
    "observing",
    "reuse",
    "workers",
    "slurm",
    "functions",
    "graphs",
    "data",
    "transfers",
    "project",
    "batches",
    "training",
    "dynamic",
    "awaiting",
    "chains",
    "spark",
    "torch",
    "history",
    "retention",
    "collecting",
    "cluster",
    "memory",
    "values",
    "filters",
    "nightly",
    "regions",
    "distance",
    "capacity",
    "failover",
    "outages",
    "overload",
    "repair",
    "chaos",
    "interface",
    "peers",
];

/// These parts measure code that is linked into this program, so they cannot measure other programs.
const LINKED: [&str; 6] = [
    "matching",
    "offers",
    "scale",
    "engine",
    "history",
    "retention",
];

/// These parts repeat all their measurements for `--rounds`.
const REPEATED: [&str; 15] = [
    "python",
    "tiny",
    "breadth",
    "observing",
    "slurm",
    "transfers",
    "awaiting",
    "chains",
    "spark",
    "cluster",
    "regions",
    "distance",
    "capacity",
    "failover",
    "peers",
];

/// Measures Meson. Each part replaces its figures in benches/results.json and in the manual.
#[derive(Parser)]
struct Options {
    /// Measure only these parts.
    #[arg(long, value_delimiter = ',', value_parser = PARTS)]
    only: Vec<String>,
    /// Show how long each stage of a commit on three coordinators takes, and each stage of a launch. Measures nothing else.
    #[arg(long)]
    trace: bool,
    /// Folder for logs. Its disk decides how long an fsync takes.
    #[arg(long)]
    data: Option<PathBuf>,
    /// How often a measurement is repeated. The table shows the median.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Sizes of the compared clusters.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 3, 5])]
    nodes: Vec<u64>,
    /// Amount of work. Use less than 1 for a debug build. The figures are saved only with 1.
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
    /// Measure the programs of an earlier release in turns, print the ratios, and save nothing. Without DIR, `cargo xtask bench`
    /// builds the release in chaos/previous-release.
    #[arg(long, value_name = "DIR", conflicts_with = "trace")]
    previous: Option<PathBuf>,
    /// Generate the tables and plots of the manual from benches/results.json. Measures nothing.
    #[arg(long, exclusive = true)]
    pages: bool,
    /// Measure this part in this process.
    #[arg(long, hide = true, requires = "into")]
    part: Option<String>,
    /// The file for the tables of that part.
    #[arg(long, hide = true)]
    into: Option<PathBuf>,
}

fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    if let (Some(part), Some(file)) = (&options.part, &options.into) {
        std::fs::write(file, serde_json::to_vec(&measure(part, &options)?)?)?;
        return Ok(());
    }
    if options.pages {
        return pages::publish(&root(), &Results::read(&root())?);
    }
    let bin = std::path::absolute(options.bin.clone().unwrap_or_else(binaries))?;
    if options.trace {
        return measure_programs("trace", &bin).map(drop);
    }
    let own = std::env::current_exe()?.parent() == Some(bin.as_path());
    for part in selected(&options.only, own && options.previous.is_none())? {
        if let Some(previous) = &options.previous {
            let programs = [bin.as_path(), previous.as_path()];
            previous::compare(programs, options.rounds, |it| measure_programs(part, it))?;
            continue;
        }
        // Other programs have an unknown commit.
        if options.work != 1.0 || !own || cfg!(debug_assertions) {
            measure_programs(part, &bin)?;
            println!(
                "{part} is not saved: the manual needs an optimized build, --work 1 and no --bin"
            );
            continue;
        }
        let run = Run {
            release: origin::release(&bin)?,
            commit: Some(origin::commit()?),
            profile: origin::profile(&bin),
            rounds: match part {
                "outages" => outages::TRIALS,
                _ if REPEATED.contains(&part) => options.rounds,
                _ => 1,
            },
            cores: std::thread::available_parallelism()?.get(),
            command: command(part, &options),
            tables: measure_programs(part, &bin)?,
        };
        let mut results = Results::read(&root())?;
        results.replace(part, run)?;
        pages::publish(&root(), &results)?;
        println!("{part} is saved in benches/results.json and the manual");
    }
    Ok(())
}

/// Returns the parts to measure. `own`: all measured programs are built with this one.
fn selected(only: &[String], own: bool) -> anyhow::Result<Vec<&str>> {
    let possible = |part: &str| own || !LINKED.contains(&part);
    if only.is_empty() {
        // `torch` runs only on request, because of its download.
        return Ok(PARTS
            .into_iter()
            .filter(|it| *it != "torch" && possible(it))
            .collect());
    }
    if let Some(part) = only.iter().find(|it| !possible(it)) {
        bail!("cannot measure {part} with other programs: it runs inside `bench`; leave it out");
    }
    Ok(only.iter().map(String::as_str).collect())
}

/// Returns the command that repeats a part, without the folders of this machine.
fn command(part: &str, options: &Options) -> String {
    let arguments = |it: &Options| {
        let nodes = Vec::from_iter(it.nodes.iter().map(u64::to_string));
        let mut all = vec![
            format!(" --rounds {}", it.rounds),
            format!(" --nodes {}", nodes.join(",")),
            format!(" --runs {}", it.runs),
            format!(" --minutes {}", it.minutes),
        ];
        if it.graphs.is_some() {
            all.push(" --graphs WfInstances/nextflow".to_owned());
        }
        all
    };
    let (mut given, defaults) = (
        arguments(options),
        arguments(&Options::parse_from(["bench"])),
    );
    given.retain(|it| !defaults.contains(it));
    format!("cargo xtask bench --only {part}{}", given.concat())
}

/// Measures a part in a new process, because `meson_tests` takes the folder of the programs from the environment.
fn measure_programs(part: &str, bin: &Path) -> anyhow::Result<Vec<Table>> {
    let file = tempfile::NamedTempFile::new()?;
    let status = Command::new(std::env::current_exe()?)
        .args(["--part", part, "--into"])
        .arg(file.path())
        .args(std::env::args_os().skip(1))
        .env("MESON_BIN", std::path::absolute(bin)?)
        .status()?;
    ensure!(status.success(), "cannot measure the part {part}: {status}");
    Ok(serde_json::from_slice(&std::fs::read(file.path())?)?)
}

fn measure(part: &str, options: &Options) -> anyhow::Result<Vec<Table>> {
    let plan = &cluster::Plan {
        bin: binaries(),
        data: options.data.clone(),
        // Two releases take turns after each round.
        rounds: if options.previous.is_some() {
            1
        } else {
            options.rounds
        },
        nodes: options.nodes.clone(),
        work: options.work,
    };
    let mut figures = figures::Table::new();
    let (table, data) = (&mut figures, options.data.as_deref());
    match part {
        "matching" => matching::measure(table),
        "offers" => offers::measure(table),
        "scale" => offers::measure_scale(table),
        "engine" => engine::measure(table, data)?,
        "launches" => launches::measure(table)?,
        "python" => python::measure(table, plan)?,
        "items" => python::measure_items(table, plan)?,
        "observing" => observing::measure(table, plan)?,
        "reuse" => reuse::measure(table, plan)?,
        "workers" => workers::measure(table)?,
        "slurm" => slurm::measure(table, plan)?,
        "functions" => functions::measure(table)?,
        "graphs" => graphs::measure(table, options.graphs.as_deref())?,
        "data" => data::measure(table, plan)?,
        "transfers" => data::measure_transfers(table, plan)?,
        "project" => project::measure(table, plan)?,
        "chaos" => chaos::measure(table, plan)?,
        "batches" => batches::measure(table, plan)?,
        "tiny" | "breadth" | "training" | "dynamic" | "awaiting" | "chains" => {
            scripts::measure(part, table, plan)?
        }
        "spark" => spark::measure(table, plan)?,
        "torch" => torch::measure(table)?,
        "history" => history::measure(table, data, options.runs)?,
        "retention" => retention::measure(table, data, options.runs)?,
        "collecting" => collecting::measure(table, plan)?,
        "cluster" => block_on(cluster::growth::measure(table, plan))?,
        "memory" => block_on(cluster::memory::measure(table, plan, options.minutes))?,
        "regions" => block_on(cluster::regions::measure(table, plan))?,
        "distance" => block_on(cluster::distance::measure(table, plan))?,
        "values" => block_on(cluster::values::measure(table, plan))?,
        "filters" => block_on(cluster::filters::measure(table, plan))?,
        "nightly" => block_on(cluster::nightly::measure(table, plan))?,
        "capacity" => block_on(cluster::capacity::measure(table, plan))?,
        "failover" => block_on(cluster::failover::measure(table, plan))?,
        "outages" => outages::measure(table, plan)?,
        "overload" => block_on(cluster::overload::measure(table, plan))?,
        "repair" => block_on(cluster::repair::measure(table, plan))?,
        "interface" => block_on(cluster::interface::measure(table, plan, options.minutes))?,
        "peers" => peers::measure(table, plan)?,
        "trace" => {
            block_on(cluster::trace::measure(table, plan))?;
            launches::trace(table)?;
        }
        _ => bail!("unknown part {part:?}"),
    }
    figures.finish()
}
