//! Runs a cluster on separate machines, for the demo and for tests in Python.
//!
//! It prints `ready` and the URLs of the coordinators, which may still be starting. Then it reads lines like `cut node-1` and
//! `start node-1`, and answers each with `done`. The machines end with its input.
//!
//! With a command after `--`, it starts one empty machine instead, runs the command there, and ends with it.

use std::io::stdin;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, bail, ensure};
use clap::Parser;
use meson_launcher::machines::{
    Cluster, Machine, Network, Plan, Setup, SparkOptions, python_folders,
};

#[derive(Parser)]
struct Options {
    /// An empty folder for disks and logs.
    folder: PathBuf,
    /// The folder with Meson's programs.
    #[arg(long)]
    programs: PathBuf,
    /// A Python environment for all machines.
    #[arg(long)]
    python: Option<PathBuf>,
    /// A folder that the agents, or the command, share with the host.
    #[arg(long)]
    mount: Vec<PathBuf>,
    /// Start three coordinators at the ports 7071 to 7073, and Spark. The agents use the host's Docker.
    #[arg(long)]
    demo: bool,
    /// It gets this working directory, and the variables whose names begin with `MESON_`.
    #[arg(last = true)]
    command: Vec<String>,
}

fn run_alone(options: &Options, program: &str, arguments: &[String]) -> Result<()> {
    let mut programs = vec![options.programs.clone()];
    programs.extend(options.python.iter().flat_map(|it| python_folders(it)));
    let network = Network::new(&options.folder, &programs)?;
    let mut setup = Setup::with_mounts(&options.mount);
    setup
        .variables
        .extend(std::env::vars().filter(|it| it.0.starts_with("MESON_")));
    // The servers of Slurm accept this name for any address.
    let machine = Machine::start(&network, "localhost", setup)?;
    let mut command = Command::new(program);
    let status = machine.status(
        command
            .args(arguments)
            .current_dir(std::env::current_dir()?),
    )?;
    ensure!(status.success(), "{program} has failed: {status}");
    Ok(())
}

fn main() -> Result<()> {
    let options = Options::parse();
    if let Some((program, arguments)) = options.command.split_first() {
        return run_alone(&options, program, arguments);
    }
    let plan = Plan {
        programs: options.programs,
        python: options.python,
        mounts: options.mount,
        is_replicated: options.demo,
        is_secure: false,
        has_docker: options.demo,
        spark: options.demo.then_some(SparkOptions {
            shares: true,
            has_metastore: true,
        }),
    };
    let mut cluster = Cluster::start(&options.folder, &plan)?;
    let ports = (7071..).map(|port| if options.demo { port } else { 0 });
    println!("ready {}", cluster.open_to_host(ports)?.join(","));
    for line in stdin().lines() {
        let line = line?;
        match line.split_once(' ') {
            Some(("cut", name)) => cluster.machine(name)?.cut_power()?,
            Some(("start", name)) => cluster.machine(name)?.power_on()?,
            _ => bail!("unknown command {line:?}; write `cut NAME` or `start NAME`"),
        }
        println!("done");
    }
    Ok(())
}
