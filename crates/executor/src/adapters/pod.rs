//! The adapter for a Kubernetes Pod. The coordinator reads the end of the task from the termination message of the container.
//! A large result is stored as an artifact.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use meson_artifacts::{BlobSink, Digest};
use meson_protocol::folder::TaskFolder;
use meson_protocol::pod::{EndState, PodEnd, PodResult};
use meson_protocol::task::TaskPayload;

use super::job::ClaimedTask;
use crate::attempt::runner::TaskEvent;
use crate::client::coordinators::Coordinators;
use crate::client::uploads::Outputs;
use crate::task::Context;
use crate::worker::messages;

/// Kubernetes reads the message from this file.
const TERMINATION_MESSAGE: &str = "/dev/termination-log";

/// Creates the folder of an attempt from its description, which is in `file`.
///
/// # Errors
/// The description cannot be read, or the folder cannot be created.
pub fn create_folder(file: &Path, folder: &TaskFolder) -> anyhow::Result<()> {
    let task = std::fs::read(file)
        .with_context(|| format!("cannot read the attempt's description {}", file.display()))?;
    let created = folder.create().and_then(|()| folder.put_task(&task));
    created.with_context(|| format!("cannot create {}", folder.path().display()))
}

/// Runs the task to its end.
///
/// # Errors
/// The result cannot be stored.
pub async fn run(task: ClaimedTask, context: Arc<Context>) -> anyhow::Result<EndState> {
    let first = task.payload.as_ref().ok();
    let messages = first.and_then(|it| messages::sender(&context.http, it));
    let mut job = task.start(context.clone());
    let mut outcome = loop {
        match (job.next().await, &messages) {
            (None, _) => job.kill("received SIGTERM"),
            (Some(TaskEvent::Ended(outcome)), _) => break outcome,
            (Some(TaskEvent::Message(message)), Some(to)) => drop(to.try_send(message)),
            _ => {}
        }
    };
    let (result, state) = (outcome.encode(), outcome.state());
    tracing::info!(?state, "the task has ended");
    let last = job.finish(state).await;
    let with = |result| PodEnd { state, result }.to_message();
    let mut message = with(PodResult::Here(result.clone()));
    if message.is_none() {
        let last = last.context("the attempt's description is gone")?;
        message = with(PodResult::Stored(store(&context, &last, &result).await?));
    }
    std::fs::write(
        TERMINATION_MESSAGE,
        message.context("the final update is too long")?,
    )?;
    Ok(state)
}

/// Stores a result as an artifact, and returns its digest.
async fn store(context: &Context, attempt: &TaskPayload, result: &[u8]) -> anyhow::Result<String> {
    let coordinators = Coordinators::of(&context.http, attempt, &attempt.spec.task.to_string());
    let coordinators = coordinators.map_err(|failure| anyhow::anyhow!(failure.0.message))?;
    let digest = Digest::of(result);
    Outputs(&coordinators)
        .put(digest, result.to_vec().into())
        .await?;
    Ok(digest.to_string())
}
