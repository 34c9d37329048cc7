//! Mesos agents of `mesond dev`. They are processes of their own, so that tests can kill and restart them
//! like agents of a real cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use minimesos::Callers;
use minimesos::agent::{AgentOptions, parse_attributes, parse_resources};

/// Arguments that `mesond dev` passes.
#[derive(Debug, Clone, Args)]
pub(crate) struct Options {
    /// URL of the master.
    #[arg(long)]
    master: String,
    #[arg(long)]
    work_dir: PathBuf,
    /// As `--resources` of a Mesos agent.
    #[arg(long, default_value = "")]
    resources: String,
    /// As `--attributes` of a Mesos agent.
    #[arg(long, default_value = "")]
    attributes: String,
    #[arg(long)]
    hostname: String,
    /// Limit the memory of containers.
    #[arg(long)]
    limit_memory: bool,
    /// Serve all users of this machine.
    #[arg(long)]
    all_users: bool,
    /// Serve the callers with the token in this file, instead of this user.
    #[arg(long)]
    token_file: Option<PathBuf>,
}

/// Returns the callers that the master and the agents accept.
pub(crate) fn callers(all_users: bool, token_file: Option<&Path>) -> anyhow::Result<Callers> {
    Ok(match token_file {
        Some(file) => {
            let token = std::fs::read_to_string(file)
                .with_context(|| format!("cannot read {}", file.display()))?;
            Callers::WithToken(token.trim().into())
        }
        None if all_users => Callers::All,
        None => Callers::OwnUser,
    })
}

/// Runs until the process receives a signal.
pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    // Ends this process with its parent. Has no effect if the parent has ended already.
    nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGKILL)?;
    let mut agent = AgentOptions::new(options.master, options.work_dir);
    agent.resources = parse_resources(&options.resources)?;
    agent.attributes = parse_attributes(&options.attributes)?;
    agent.hostname = Some(options.hostname);
    agent.limit_memory = options.limit_memory;
    // A training gets 30 seconds for its last checkpoint.
    agent.timeouts.executor_shutdown_grace = Duration::from_secs(40);
    agent.callers = callers(options.all_users, options.token_file.as_deref())?;
    agent.unregisters_last = true;
    minimesos::agent::run(agent).await?;
    Ok(())
}
