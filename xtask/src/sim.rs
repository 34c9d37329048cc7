//! `cargo xtask sim`: simulates clusters with random faults, and checks the promises of the design.

use clap::Args;

use crate::shell::{self, program};
use crate::{defects, dist};

#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Options {
    /// Use the optimized build, which the wheel has too. Simulations are about five times as fast.
    #[arg(long)]
    release: bool,
    /// Put known defects back into a copy of the last commit, and check that each one is found.
    #[arg(long)]
    defects: bool,
    /// Do the same for one file of `chaos/defects`, without its ending.
    #[arg(long, value_name = "NAME")]
    defect: Option<String>,
    /// Arguments of the program; `-- --help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    // clap takes options behind others for arguments of the program.
    let (own, arguments): (Vec<&String>, Vec<&String>) = options
        .arguments
        .iter()
        .partition(|argument| ["--release", "--defects"].contains(&argument.as_str()));
    let has = |name: &str| own.iter().any(|argument| *argument == name);
    let release = options.release || has("--release");
    if options.defects || has("--defects") || options.defect.is_some() {
        return defects::find(options.defect.as_deref(), release);
    }
    let (mut build, folder) = dist::for_trials(release, &["sim"])?;
    shell::run(&mut build)?;
    shell::run(program(folder.join("sim")).args(arguments))
}
