//! The adapter for a Slurm job.
//!
//! The executor shares a [`TaskFolder`] with the coordinator, and writes the status updates there. They stay until a coordinator has
//! committed them, so no coordinator is needed when the attempt ends.

use std::sync::Arc;
use std::time::Duration;

use meson_mesos::types::{TaskId, TaskState, TaskStatus};
use meson_protocol::folder::{STOP, TaskFolder, WARNING};
use meson_protocol::pod::EndState;
use meson_protocol::task::ExecutorMessage;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, interval_at};

use super::job::ClaimedTask;
use super::wire::{self, Stamp};
use crate::attempt::runner::TaskEvent;
use crate::client::retry::Retry;
use crate::task::Context;

/// If the file system refuses a status update, writing is repeated for this time.
const WRITE_WITHIN: Duration = Duration::from_secs(15 * 60);
const WRITE_PAUSE: Duration = Duration::from_secs(5);
/// The pause between two checks whether the task folder still exists.
const CHECK_FOLDER_EVERY: Duration = Duration::from_secs(10);

/// Runs the task to its end.
///
/// # Errors
/// A status update could not be written.
pub async fn run(
    task: ClaimedTask,
    folder: TaskFolder,
    context: Arc<Context>,
) -> anyhow::Result<EndState> {
    let mut warning = signal(SignalKind::from_raw(WARNING as i32))?;
    let mut stop = signal(SignalKind::from_raw(STOP as i32))?;
    let mut check_folder = interval_at(Instant::now() + CHECK_FOLDER_EVERY, CHECK_FOLDER_EVERY);
    let (id, mut spool) = (TaskId::new(&task.id), Spool { folder, updates: 0 });
    let status = |state| TaskStatus::new(id.clone(), state);
    let (mut job, mut is_killed) = (task.start(context.clone()), false);
    spool.update(status(TaskState::Starting)).await?;
    let mut outcome = loop {
        let mut kill = None;
        tokio::select! {
            event = job.next() => match event {
                None => kill = Some("received SIGTERM"),
                Some(TaskEvent::Ended(outcome)) => break outcome,
                Some(TaskEvent::Started(started)) if !is_killed => spool.update(wire::running(&id, &started)).await?,
                // The folder has room for one message only, and progress is more useful than usage.
                Some(TaskEvent::Message(message @ ExecutorMessage::Progress { .. })) => spool.progress(&message).await?,
                Some(_) => {}
            },
            _ = stop.recv() => kill = Some("the coordinator has requested it"),
            _ = warning.recv() => context.ends_soon.cancel(),
            // A coordinator deletes the folder if it considers the node lost. It then starts a new attempt.
            _ = check_folder.tick(), if !is_killed => {
                kill = spool.is_deleted().await.then_some("the coordinator has deleted the task folder");
            }
        }
        if let Some(reason) = kill {
            job.kill(reason);
            if !std::mem::replace(&mut is_killed, true) {
                spool.update(status(TaskState::Killing)).await?;
            }
        }
    };
    spool.update(wire::terminal(&id, &mut outcome)).await?;
    job.finish(outcome.state()).await;
    Ok(outcome.state())
}

struct Spool {
    folder: TaskFolder,
    updates: u64,
}

impl Spool {
    async fn progress(&self, message: &ExecutorMessage) -> anyhow::Result<()> {
        let (folder, bytes) = (self.folder.clone(), message.encode()?);
        if let Err(error) = spawn_blocking(move || folder.put_progress(&bytes)).await? {
            tracing::debug!(%error, "cannot write a progress message");
        }
        Ok(())
    }

    async fn update(&mut self, status: TaskStatus) -> anyhow::Result<()> {
        self.updates += 1;
        let (number, status) = (self.updates, Stamp::now().on(status));
        let mut retry = Retry::within(WRITE_WITHIN, WRITE_PAUSE);
        loop {
            let (folder, text) = (self.folder.clone(), serde_json::to_vec(&status)?);
            let written = spawn_blocking(move || folder.write_message(number, &text)).await?;
            let Err(error) = written else { return Ok(()) };
            if self.is_deleted().await {
                tracing::warn!(state = %status.state, "dropped a status update: the task folder was deleted");
                return Ok(());
            }
            tracing::warn!(%error, "cannot write a status update");
            if !retry.wait().await {
                return Err(anyhow::Error::new(error).context("cannot write a status update"));
            }
        }
    }

    async fn is_deleted(&self) -> bool {
        let folder = self.folder.clone();
        let deleted = spawn_blocking(move || folder.is_removed()).await;
        deleted.unwrap_or(false)
    }
}
