//! `mesonctl chaos` for developers. It also has the scenarios that need Kubernetes or an S3 server. See `README.md`.

use std::process::ExitCode;

use clap::Parser;
use meson_chaos::servers::Installed;
use meson_harness::command::{Options, Place, run};

/// Injects faults into a local cluster under load, and checks the promises of the design.
#[derive(Parser)]
#[command(bin_name = "cargo xtask chaos", max_term_width = 100)]
struct Args {
    #[command(flatten)]
    options: Options,
}

fn main() -> ExitCode {
    let mut options = Args::parse().options;
    options.strict = true;
    run(&options, Place::Here(Some(&Installed)), false)
}
