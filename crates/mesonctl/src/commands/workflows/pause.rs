//! `mesonctl pause`, `resume` and `skip`.

use meson_protocol::api::{PauseRun, SkipStep};
use serde_json::{Value, json};

use crate::api::client::Client;
use crate::api::paths::{run_path, valid_name};
use crate::commands::workflows::registry;
use crate::failure::Failure;
use crate::output::show;

#[derive(clap::Args)]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    pub(crate) target: PauseTarget,
    /// Why, for other users.
    #[arg(long, default_value = "")]
    pub(crate) note: String,
}

#[derive(clap::Args)]
pub(crate) struct SkipArgs {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    pub(crate) run: String,
    /// Step name.
    pub(crate) step: String,
    /// Iteration of a loop, like `3`, or `2-17` in nested loops.
    #[arg(long)]
    pub(crate) iteration: Option<String>,
}

#[derive(clap::Args)]
pub(crate) struct PauseTarget {
    /// Run id, short id, `last`, or an alias like `model@champion`.
    #[arg(required_unless_present = "workflow", conflicts_with = "workflow")]
    pub(crate) run: Option<String>,
    /// Registered workflow, instead of a run: a paused workflow starts no runs by itself.
    #[arg(long, value_name = "NAME")]
    pub(crate) workflow: Option<String>,
}

pub(crate) async fn pause(client: &Client, args: PauseArgs, json: bool) -> Result<(), Failure> {
    let PauseArgs { target, note } = args;
    if let Some(workflow) = target.workflow {
        return registry::pause(client, &workflow, note, json).await;
    }
    let run = target.run.unwrap_or_default();
    let path = format!("{}/pause", run_path(&run)?);
    let response: Value = client.post(&path, &PauseRun { note }).await?;
    show::print(json, &response, |_| {
        format!("run {run} is paused; its running steps continue")
    })
}

pub(crate) async fn resume(
    client: &Client,
    target: PauseTarget,
    json: bool,
) -> Result<(), Failure> {
    if let Some(workflow) = target.workflow {
        return registry::resume(client, &workflow, json).await;
    }
    let run = target.run.unwrap_or_default();
    let path = format!("{}/resume", run_path(&run)?);
    let response: Value = client.post(&path, &json!({})).await?;
    show::print(json, &response, |_| format!("run {run} continues"))
}

pub(crate) async fn skip(client: &Client, args: SkipArgs, json: bool) -> Result<(), Failure> {
    let (run, step, iteration) = (&args.run, &args.step, args.iteration);
    let path = format!("{}/steps/{}/skip", run_path(run)?, valid_name(step)?);
    let response: Value = client.post(&path, &SkipStep { iteration }).await?;
    show::print(json, &response, |_| {
        format!("step {step} of run {run} is skipped")
    })
}
