//! `mesonctl pause`, `resume` and `skip`.

use meson_protocol::api::{PauseRun, SkipStep};
use serde_json::{Value, json};

use crate::api::client::Client;
use crate::api::paths::{run_path, valid_name};
use crate::args::PauseTarget;
use crate::commands::workflows::registry;
use crate::failure::Failure;
use crate::output::show;

pub(crate) async fn pause(
    client: &Client,
    target: PauseTarget,
    note: String,
    json: bool,
) -> Result<(), Failure> {
    let run = match target {
        PauseTarget {
            workflow: Some(workflow),
            ..
        } => return registry::pause(client, &workflow, note, json).await,
        PauseTarget { run, .. } => run.unwrap_or_default(),
    };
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
    let run = match target {
        PauseTarget {
            workflow: Some(workflow),
            ..
        } => return registry::resume(client, &workflow, json).await,
        PauseTarget { run, .. } => run.unwrap_or_default(),
    };
    let path = format!("{}/resume", run_path(&run)?);
    let response: Value = client.post(&path, &json!({})).await?;
    show::print(json, &response, |_| format!("run {run} continues"))
}

pub(crate) async fn skip(
    client: &Client,
    run: &str,
    step: &str,
    iteration: Option<String>,
    json: bool,
) -> Result<(), Failure> {
    let path = format!("{}/steps/{}/skip", run_path(run)?, valid_name(step)?);
    let response: Value = client.post(&path, &SkipStep { iteration }).await?;
    show::print(json, &response, |_| {
        format!("step {step} of run {run} is skipped")
    })
}
