//! Sends the progress and the usage of an attempt over HTTP, where no resource manager passes them on.

use meson_protocol::task::{ExecutorMessage, TaskPayload};
use tokio::sync::mpsc;

use crate::client::coordinators::{Clients, Coordinators};

/// Messages that wait to be sent. Others are dropped.
const MESSAGES: usize = 4;

/// Sends messages to the coordinators until the returned sender is dropped.
pub(crate) fn sender(
    http: &Clients,
    attempt: &TaskPayload,
) -> Option<mpsc::Sender<ExecutorMessage>> {
    let coordinators = Coordinators::of(http, attempt, &attempt.spec.task.to_string()).ok()?;
    let (sender, mut messages) = mpsc::channel::<ExecutorMessage>(MESSAGES);
    tokio::spawn(async move {
        while let Some(message) = messages.recv().await {
            let Ok(body) = message.encode() else { continue };
            let sent = coordinators.call("messages", |client, url| {
                client.post(url).body(body.clone())
            });
            if let Err(error) = sent.await {
                tracing::debug!(error, "cannot send a message to a coordinator");
            }
        }
    });
    Some(sender)
}
