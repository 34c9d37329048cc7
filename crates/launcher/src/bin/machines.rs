//! Runs a cluster on separate machines, for the demo and for tests in Python.
//!
//! It prints `ready` and the URLs of the coordinators, which may still be starting. Then it reads lines like `cut node-1` and
//! `start node-1`, and answers each with `done`. The machines end with its input.

use std::io::stdin;
use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Parser;
use meson_launcher::machines::{Cluster, Plan, SparkOptions};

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
    /// A folder that the agents share with the host.
    #[arg(long)]
    mount: Vec<PathBuf>,
    /// Start three coordinators at the ports 7071 to 7073, and Spark. The agents use the host's Docker.
    #[arg(long)]
    demo: bool,
}

fn main() -> Result<()> {
    let options = Options::parse();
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
