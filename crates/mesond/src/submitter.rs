//! `mesond submitter`: runs Slurm's commands as a user of steps.

use anyhow::Context;
use nix::unistd::User;

use crate::config::ConfigError;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The user of the coordinator. No other user gets a response.
    #[arg(long = "for", value_name = "USER")]
    coordinator: String,
}

pub(crate) async fn run(Options { coordinator }: Options) -> anyhow::Result<()> {
    let user = User::from_name(&coordinator)?.ok_or_else(|| {
        ConfigError::Argument(format!(
            "there is no user {coordinator:?}; name the user of the coordinator in --for"
        ))
    })?;
    let served = meson_broker::slurm::serve_submitter(user.uid.as_raw(), || println!("ready"));
    served
        .await
        .context("cannot serve the coordinator; end any other submitter of this user")
}
