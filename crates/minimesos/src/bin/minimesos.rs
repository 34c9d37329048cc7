//! The programs `minimesos master` and `minimesos agent`.

use std::ffi::OsString;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Parser;
use minimesos::Role;
use tracing_subscriber::EnvFilter;

/// A small Mesos cluster for laptops and tests.
#[derive(Debug, Parser)]
#[command(version)]
struct Program {
    #[command(subcommand)]
    role: Role,
}

#[expect(
    clippy::disallowed_methods,
    reason = "only binaries read the machine's clock"
)]
fn wall_clock() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

/// Replaces underscores in flags, so that the spelling of Mesos (`--work_dir`) works, too.
fn with_dashes(argument: OsString) -> OsString {
    let Some(text) = argument.to_str().filter(|text| text.starts_with("--")) else {
        return argument;
    };
    let (flag, value) = text.split_at(text.find('=').unwrap_or(text.len()));
    format!("{}{value}", flag.replace('_', "-")).into()
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("minimesos: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<()> {
    let role = Program::parse_from(std::env::args_os().map(with_dashes)).role;
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr)
        .init();
    actix_rt::System::new().block_on(role.run(wall_clock()))
}
