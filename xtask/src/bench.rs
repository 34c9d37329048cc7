//! `cargo xtask bench`: builds the programs, installs the peers, and starts the benchmarks.

use std::path::Path;

use anyhow::Context;
use clap::Args;

use crate::revision::Profile;
use crate::setup::{self, Need};
use crate::shell::{self, cache, cargo, program, root, target};
use crate::tools::{Tool, Tools};
use crate::{dist, releases, web};

/// One of the compared engines uses it.
const POSTGRESQL: Need = Need {
    installed: || Path::new("/usr/lib/postgresql").is_dir(),
    packages: &["postgresql"],
};

/// The other engines and the libraries of the parts in Python.
const PYTHON_PEERS: [&str; 16] = [
    "ray==2.61.0",
    "dask[distributed]==2026.11.0",
    "scikit-learn==1.9.1",
    "onnxruntime==1.32.0",
    "tokenizers==1.0.1",
    "huggingface_hub==2.8.0",
    "pyarrow==26.0.1",
    "optuna==5.1.0",
    "prefect==3.9.8",
    "temporalio==1.38.0",
    "submitit==1.5.4",
    "playwright==1.66.1",
    "mlflow-skinny==3.19.0",
    // MLflow needs these for SQLite.
    "sqlalchemy==2.1.10",
    "alembic==1.20.1",
    "pandas==3.1.2",
];

#[derive(Args)]
pub(crate) struct Options {
    /// Arguments of the benchmark program; `-- --help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    if options.arguments == ["--pages"] {
        shell::run(cargo().args(["build", "--quiet", "--workspace", "--bin", "bench"]))?;
        return shell::run(program(target("debug").join("bench")).arg("--pages"));
    }
    // Two parts measure the web interface in a browser.
    setup::debian(&[setup::BROWSER])?;
    let measured = releases::STARTED;
    let programs = dist::build(&[&measured[..], &["bench"]].concat())?;
    let mut bench = program(programs.join("bench"));
    // Kubernetes is large, and few parts use it.
    let names = |word: &str| options.arguments.iter().any(|it| it.contains(word));
    let selects = names("--only") || names("--trace");
    if (!selects || ["launches", "workers", "torch"].into_iter().any(names))
        && let Some(programs) = setup::kubernetes()?
    {
        bench.env("MESON_KUBERNETES", programs);
    }
    if !selects
        || [
            "python",
            "tiny",
            "breadth",
            "items",
            "observing",
            "reuse",
            "training",
            "dynamic",
            "awaiting",
            "chains",
            "batches",
            "slurm",
        ]
        .into_iter()
        .any(names)
    {
        let python = cache()?.join("python-peers");
        setup::venv(&python, &PYTHON_PEERS)?;
        bench.env("MESON_PYTHON_PEERS", python.join("bin"));
    }
    if (!selects
        || ["slurm", "workers", "torch", "reuse"]
            .into_iter()
            .any(names))
        && let Some(slurm) = Tool::named("slurm")
    {
        Tools::new()?.install(slurm)?;
    }
    if !selects || names("spark") {
        let mut tools = Tools::new()?;
        let mut needed = ["spark", "ip"].into_iter().filter_map(Tool::named);
        needed.try_for_each(|it| tools.install(it))?;
        bench.env("MESON_SPARK_PYTHON", &tools.venv);
    }
    if !selects || names("awaiting") {
        let programs = setup::conda("temporal", &["temporalio-cli"], "temporal")?;
        bench.env(
            "MESON_TEMPORAL",
            programs.context("the part `awaiting` needs micromamba")?,
        );
    }
    let _engine = names("torch").then(setup::docker).transpose()?;
    if !selects || names("torch") || names("observing") {
        let programs = setup::conda("torch", &["python=3.12", "pytorch-cpu"], "torchrun")?;
        let programs = programs.context("the part `torch` needs micromamba")?;
        bench.env("MESON_TORCH", programs.parent().unwrap_or(&programs));
    }
    if (!selects || names("outages"))
        && let Some(ip) = Tool::named("ip")
    {
        Tools::new()?.install(ip)?;
    }
    if !selects || names("peers") || names("outages") {
        web::install(&root().join("benches/peers"))?;
    }
    if !selects || names("peers") {
        setup::debian(&[POSTGRESQL])?;
        let python = cache()?.join("peers");
        setup::venv(&python, &["dbos==3.9.0", "prefect==3.9.8"])?;
        bench.env("MESON_PEERS", python.join("bin/python"));
    }
    if !selects || names("nightly") {
        let python = cache()?.join("dagster");
        setup::venv(&python, &["dagster==1.13.35"])?;
        bench.env("MESON_DAGSTER", python.join("bin/python"));
    }
    if !selects || names("data") || names("transfers") {
        let peers = setup::conda(
            "transfers",
            &["rclone", "s5cmd", "python=3.12", "numpy"],
            "s5cmd",
        )?;
        let found = setup::seaweedfs()?.zip(peers);
        let (seaweedfs, peers) =
            found.context("the parts `data` and `transfers` need micromamba")?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(
            std::iter::once(peers.clone()).chain(std::env::split_paths(&path)),
        )?;
        bench
            .env("MESON_SEAWEEDFS", seaweedfs)
            .env("MESON_TRANSFERS", peers)
            .env("PATH", path);
    }
    let mut arguments = options.arguments.iter().peekable();
    while let Some(argument) = arguments.next() {
        bench.arg(argument);
        if argument == "--previous" && arguments.peek().is_none_or(|it| it.starts_with('-')) {
            bench.arg(releases::previous(&measured, Profile::Dist)?);
        }
    }
    shell::run(&mut bench)
}
