//! `mesond`: a Meson coordinator.
//!
//! This program reads the configuration, creates the components of a node (consensus, engine, HTTP API,
//! connections to other coordinators) and connects them. Imports point down this list:
//!
//! * [`dev`]: a coordinator with an embedded Mesos master. [`agent`]: its Mesos agents, which are child
//!   processes of the same program.
//! * [`find_secrets`]: searches a backup for readable secrets. [`submitter`]: submits Slurm jobs as a user of steps.
//! * [`coordinator`]: creates, runs and stops a node. [`restore`]: creates the data of a new node from a
//!   backup. [`check`]: tries a configuration. [`install`]: makes a coordinator of this machine.
//! * [`recover`]: continues without a majority. [`takeover`]: prepares the store after a restore or a recovery.
//! * [`nodes`]: sends requests to running coordinators.
//! * [`claim`]: which cluster owns the store. [`notes`]: what a node knows before it opens its data.
//! * [`convert`]: converts the data from before release 0.1.
//! * [`cluster`]: connections to other coordinators. [`certificates`]: certificates of this node, and their
//!   renewal. [`pools`]: creates the brokers. [`notifier`]: sends notifications. [`traces`]: sends traces.
//!   [`store`]: checks the object store.
//! * [`watchdog`]: ends the process if its shutdown takes too long. [`exit`]: exit codes.
//! * [`config`]: the configuration file. [`folder`]: notices that the data folder was exchanged.
//! * [`system`]: clock, threads and random seed, which the libraries receive as arguments.

mod agent;
mod certificates;
mod check;
mod claim;
mod cluster;
#[cfg(test)]
#[path = "../../../docs/reference/commands.rs"]
mod commands;
mod config;
mod convert;
mod coordinator;
mod copy_store;
mod dev;
mod exit;
mod find_secrets;
mod folder;
mod install;
mod login_node;
mod nodes;
mod notes;
mod notifier;
mod pools;
mod recover;
#[cfg(test)]
#[path = "../../../docs/reference/generate.rs"]
mod reference;
mod report;
mod restore;
mod standby;
mod store;
mod stored_backups;
mod submitter;
#[cfg(test)]
mod supervision_tests;
mod system;
mod takeover;
mod topology;
mod traces;
mod watchdog;

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use meson_api::WebFile;
use tracing_subscriber::EnvFilter;

/// Coordinator of a Meson cluster, which runs machine-learning workflows.
#[derive(Parser)]
#[command(name = "mesond", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start a coordinator with an embedded Mesos cluster, to develop and test workflows on this machine.
    Dev(dev::Options),
    /// Start a coordinator with a configuration file.
    Start(Configuration),
    /// Install and start a coordinator on this machine, from a file of `mesonctl cluster prepare`. Needs root.
    ///
    /// It creates the user, the folders and a systemd unit. It can be repeated, and replaces no data and no keys.
    Install(install::Options),
    /// Try the store, the pools, the certificates, the permissions and the other nodes of a configuration, and start nothing.
    Check(check::Options),
    /// Print the status, the settings and the log of this node for a bug report, without secrets.
    Report(report::Options),
    /// Submit Slurm jobs as the user of this process, for a coordinator with another user on this machine.
    Submitter(submitter::Options),
    /// Create the data of a new node from a backup, before the node starts.
    Restore(restore::Options),
    /// Name the secrets that steps of release 0.5 have left readable in a backup. Prints no values.
    FindSecrets(find_secrets::Options),
    /// Let shards continue on this stopped node, after their majority is lost for good.
    Recover(recover::Options),
    /// Make the cluster of this node the owner of its stores. It then deletes the files of other clusters there.
    TakeStore(Configuration),
    /// Copy the logs and files in one store to another one, before you retire its region. Confined data stays.
    CopyStore(copy_store::Options),
    /// Mesos master or agent of `mesonctl chaos`.
    #[command(hide = true, subcommand)]
    Minimesos(Box<minimesos::Role>),
    /// Mesos agent of `mesond dev`.
    #[command(hide = true)]
    Agent(agent::Options),
}

#[derive(clap::Args)]
struct Configuration {
    /// Configuration file.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Number of this node, if all nodes use the same file.
    #[arg(long, value_name = "NUMBER")]
    node: Option<u64>,
}

/// Log filter if `MESON_LOG` is not set. openraft warns about each heartbeat that a failed node does not
/// answer, which is several hundred lines per second; the transport logs the lost connection once.
const LOG: &str = "warn,openraft=error,mesond=info,meson_broker=info,meson_engine=info,meson_transport=info,\
                   meson_consensus::store::convert=info";

/// Runs the command line. A coordinator serves the files of `interface`.
pub fn main(interface: &'static [WebFile]) -> ExitCode {
    let command = Cli::parse().command;
    let usual = match command {
        // It prints the problems of connections itself.
        Command::Check(_) => format!("{LOG},meson_transport=error"),
        _ => LOG.to_owned(),
    };
    let filter = EnvFilter::try_from_env("MESON_LOG").unwrap_or_else(|_| EnvFilter::new(usual));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr)
        .init();
    meson_certs::install_crypto();
    // These only print a report. The others must not end without a reason.
    if matches!(
        command,
        Command::Check(_) | Command::FindSecrets(_) | Command::Report(_)
    ) {
        meson_procfs::exit_if_output_is_closed();
    }
    let outcome = match command {
        Command::Dev(options) => system::run(dev::run(options, interface)),
        Command::Start(it) => system::run(coordinator::run(it.config, it.node, interface)),
        Command::Check(options) => system::run(check::run(options)),
        Command::Install(options) => system::run(install::run(options)),
        Command::Report(options) => system::run(report::run(options)),
        Command::Submitter(options) => system::run(submitter::run(options)),
        Command::Restore(options) => system::run(restore::run(options)),
        Command::FindSecrets(options) => find_secrets::run(&options),
        Command::Recover(options) => system::run(recover::run(options)),
        Command::TakeStore(it) => system::run(claim::take(&it.config, it.node)),
        Command::CopyStore(options) => system::run(copy_store::run(options)),
        Command::Minimesos(role) => system::run(role.run(Duration::from_millis(system::now().0))),
        Command::Agent(options) => system::run(agent::run(options)),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("mesond: {error:#}");
            ExitCode::from(exit::code(&error))
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn interface_has_a_page_and_a_style() {
        let files: &[WebFile] = meson_embed::web_interface!();
        for ending in ["/index.html", ".css"] {
            let file = files.iter().find(|file| file.path.ends_with(ending));
            assert!(
                file.is_some_and(|file| !file.content.is_empty()),
                "{ending}"
            );
        }
    }

    #[test]
    fn cli_reference_matches_mesond() {
        reference::check("cli.md", "mesond", &commands::describe(Cli::command()));
    }
}
