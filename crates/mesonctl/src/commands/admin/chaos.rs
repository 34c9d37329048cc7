//! `mesonctl chaos`: decides which cluster gets the faults. [`meson_harness`] does the rest.

use std::path::PathBuf;
use std::process::ExitCode;

use meson_harness::command::{self, Place};
use meson_harness::staging::{Faults, Staging};

use crate::commands::access::{contexts, target};
use crate::failure::Failure;
use crate::output::confirm::confirm;

#[derive(clap::Args)]
pub(crate) struct ChaosArgs {
    #[command(flatten)]
    pub(crate) options: meson_harness::command::Options,
    /// Test the staging cluster at --url. The file has the commands that begin and end each fault.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["config", "scenario", "bin", "previous", "shipped_timing", "list", "quick", "command", "secret"])]
    pub(crate) faults: Option<PathBuf>,
    /// Run the commands of --faults without a question.
    #[arg(long, requires = "faults")]
    pub(crate) yes: bool,
}

pub(crate) fn run(
    args: &ChaosArgs,
    flags: &target::Connection,
    json: bool,
) -> Result<ExitCode, Failure> {
    let place = match &args.faults {
        None if flags.url.is_empty() && flags.context.is_none() => Place::Here(None),
        None => {
            return Err(Failure::input(
                "cannot inject faults into an existing cluster without commands for them; use --url with --faults FILE, or name no cluster",
            ));
        }
        Some(_) if flags.url.is_empty() => {
            return Err(Failure::input(
                "cannot inject faults: a saved context or MESON_URL could be production; name each node of the staging cluster with --url",
            ));
        }
        Some(file) => {
            let faults =
                Faults::read(file).map_err(|error| Failure::input(format!("{error:#}")))?;
            let get = |name: &str| std::env::var(name).ok();
            let target = target::find(flags, get, &contexts::file(get))?;
            if !args.yes {
                let (urls, names) = (target.urls.join(", "), faults.names().join(", "));
                confirm(
                    "inject faults",
                    &format!("the cluster at {urls} gets load and these faults: {names}"),
                )?;
            }
            Place::Staging(Staging {
                urls: target.urls,
                token: target.token,
                ca: target.ca,
                faults,
            })
        }
    };
    Ok(command::run(&args.options, place, json))
}
