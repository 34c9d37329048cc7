//! The commands `master` and `agent`. `mesond` has them too, for the chaos harness of an installation.

use std::time::Duration;

use clap::Subcommand;
use tokio::signal::unix::{SignalKind, signal};

use crate::agent::{self, cli::AgentArgs};
use crate::master::{self, cli::MasterArgs};

/// A part of a Mesos cluster.
#[derive(Debug, Subcommand)]
pub enum Role {
    /// Run a master: offers the resources of its agents to schedulers
    Master(MasterArgs),
    /// Run an agent: starts executors on this machine
    Agent(AgentArgs),
}

impl Role {
    /// Runs until the process receives a signal. `now` is the time since 1970.
    ///
    /// # Errors
    /// The arguments are invalid, or the part has failed.
    pub async fn run(self, now: Duration) -> anyhow::Result<()> {
        match self {
            Self::Master(args) => run_master(args, now).await,
            Self::Agent(args) => Ok(agent::run(args.into_options()?).await?),
        }
    }
}

async fn run_master(args: MasterArgs, now: Duration) -> anyhow::Result<()> {
    let handle = master::start(args.into_options(now)).await?;
    println!("ready {}", handle.url());
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let reason = tokio::select! {
        _ = terminate.recv() => None,
        _ = interrupt.recv() => None,
        why = handle.leadership_lost() => Some(why),
    };
    handle.stop().await;
    match reason {
        Some(why) => anyhow::bail!("this master has lost its leadership: {why}"),
        None => Ok(()),
    }
}
