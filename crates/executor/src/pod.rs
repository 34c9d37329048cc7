//! An attempt in a Kubernetes Pod. It runs like a Slurm job, in a folder of the Pod. Its end is then written to the
//! termination message of the container, from where the coordinator reads it. A large result is stored as an artifact.
//!
//! Progress is sent to a coordinator over HTTP.

use std::path::Path;

use anyhow::Context as _;
use meson_artifacts::{BlobSink, Digest};
use meson_mesos::types::{TaskState, TaskStatus};
use meson_protocol::folder::TaskFolder;
use meson_protocol::pod::{EndState, PodEnd, PodResult};
use meson_protocol::task::{ExecutorMessage, TaskPayload};
use tokio::sync::mpsc;

use crate::coordinators::{Coordinators, REQUEST_TIMEOUT};
use crate::task::Context;
use crate::uploads::Outputs;

/// Kubernetes reads the message from this file.
pub(crate) const TERMINATION_MESSAGE: &str = "/dev/termination-log";
/// Messages that wait to be sent. Others are dropped.
const MESSAGES: usize = 4;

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

/// Returns the termination message of a task that has ended. `attempt` describes its last attempt.
///
/// # Errors
/// A large result cannot be stored.
pub(crate) async fn termination_message(
    context: &Context,
    status: &TaskStatus,
    attempt: Option<&TaskPayload>,
) -> anyhow::Result<String> {
    let result = status.data.as_deref().unwrap_or_default().to_vec();
    let mut end = PodEnd {
        state: match status.state {
            TaskState::Finished => EndState::Finished,
            TaskState::Killed => EndState::Killed,
            _ => EndState::Failed,
        },
        result: PodResult::Here(result.clone()),
    };
    if let Some(message) = end.to_message() {
        return Ok(message);
    }
    let attempt = attempt.context("the attempt's description is gone")?;
    end.result = PodResult::Stored(store(context, attempt, &result).await?);
    end.to_message().context("the final update is too long")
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

/// Sends messages to the coordinators until the returned sender is dropped.
pub(crate) fn send_messages(coordinators: Coordinators) -> mpsc::Sender<ExecutorMessage> {
    let (sender, mut messages) = mpsc::channel::<ExecutorMessage>(MESSAGES);
    tokio::spawn(async move {
        let path = format!("/v1/tasks/{}/messages", coordinators.task());
        while let Some(message) = messages.recv().await {
            let Ok(body) = message.encode() else { continue };
            let sent = coordinators.request(REQUEST_TIMEOUT, |client, url| {
                client.post(format!("{url}{path}")).body(body.clone())
            });
            if let Err(error) = sent.await {
                tracing::debug!(error, "cannot send a message to a coordinator");
            }
        }
    });
    sender
}
