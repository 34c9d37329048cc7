//! The adapter for one task in a Slurm job or in a Pod.
//!
//! The executor shares a [`TaskFolder`] with the coordinator. It claims the attempt there, runs it as it would
//! for an agent, and writes the status updates into the folder. They stay until a coordinator has committed
//! them, so no coordinator is needed when the attempt ends. A [Pod](crate::pod) reports only its end. SIGTERM kills the attempt.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use meson_mesos::executor::Kill;
use meson_mesos::types::{TaskInfo, TaskState, TaskStatus};
use meson_protocol::folder::{Claim, STOP, TaskFolder, WARNING};
use meson_protocol::task::{ExecutorMessage, TaskPayload};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, interval_at, timeout};

use crate::coordinators::Coordinators;
use crate::logs::{FINISH_WITHIN, RETRY_FOR};
use crate::machine::Input;
use crate::pod;
use crate::retry::Retry;
use crate::task::Context;
use crate::tasks::{Output, Tasks};

/// If the file system refuses a status update, writing is repeated for this time.
const WRITE_WITHIN: Duration = Duration::from_secs(15 * 60);
const WRITE_PAUSE: Duration = Duration::from_secs(5);
/// The pause between two checks whether the task folder still exists.
const CHECK_FOLDER_EVERY: Duration = Duration::from_secs(10);

/// An attempt that this job has claimed.
#[derive(Debug)]
pub struct ClaimedTask {
    folder: TaskFolder,
    info: TaskInfo,
    terminate: Signal,
}

impl ClaimedTask {
    /// Claims the attempt in this folder. Returns `None` if another job has claimed it, or if the coordinator
    /// has deleted it. Creates no other files.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn claim(folder: TaskFolder, claim: &Claim) -> anyhow::Result<Option<Self>> {
        // The signal can come as soon as the claim is visible.
        let terminate = signal(SignalKind::terminate())?;
        let description = "cannot read the task description";
        let Some(task) = folder.task().context(description)? else {
            tracing::warn!("not started: the coordinator has deleted the task folder");
            return Ok(None);
        };
        let info = serde_json::from_slice(&task).context(description)?;
        let owner = folder.claim(claim).context("cannot claim the attempt")?;
        if owner != *claim {
            tracing::warn!(?owner, "not started: another job has claimed the attempt");
            return Ok(None);
        }
        Ok(Some(Self {
            folder,
            info,
            terminate,
        }))
    }

    /// Runs the attempt to its end. Returns whether it succeeded. The folder contains the result.
    ///
    /// # Errors
    /// A status update could not be written.
    pub async fn run(mut self, context: Arc<Context>) -> anyhow::Result<bool> {
        let mut tasks = Tasks::new(context.clone());
        let status = self.serve(&context, &mut tasks).await?;
        let mut last = None;
        while !tasks.is_empty()
            && let Ok(output) = timeout(FINISH_WITHIN, tasks.next()).await
        {
            if let Output::Left(attempt) = output {
                last = attempt;
            }
        }
        tasks.kill_all().await;
        // The files of the job are deleted after its end, so it waits for the end of an outage.
        if status.state != TaskState::Killed {
            tokio::select! {
                () = context.finish_logs(RETRY_FOR) => {}
                _ = self.terminate.recv() => {}
            }
        }
        context.finish_logs(FINISH_WITHIN).await;
        if context.settings.in_pod {
            let message = pod::termination_message(&context, &status, last.as_deref()).await?;
            std::fs::write(pod::TERMINATION_MESSAGE, message)?;
        }
        Ok(status.state == TaskState::Finished)
    }

    /// Returns the last status of the task.
    async fn serve(&mut self, context: &Context, tasks: &mut Tasks) -> anyhow::Result<TaskStatus> {
        let mut warning = signal(SignalKind::from_raw(WARNING as i32))?;
        let mut stop = signal(SignalKind::from_raw(STOP as i32))?;
        let (task, in_pod) = (self.info.task_id.clone(), context.settings.in_pod);
        let messages = self
            .info
            .data
            .as_deref()
            .filter(|_| in_pod)
            .and_then(|data| {
                let coordinators =
                    Coordinators::of(&context.http, &TaskPayload::decode(data).ok()?, &task.value);
                coordinators.ok().map(pod::send_messages)
            });
        let kill = |tasks: &mut Tasks, reason: &str| {
            tracing::info!("killing the attempt: {reason}");
            tasks.decide(Input::Kill(Kill {
                task_id: task.clone(),
                kill_policy: None,
            }));
        };
        tasks.decide(Input::KillingState(true));
        tasks.decide(Input::Launch(Box::new(self.info.clone())));
        let mut check_folder = interval_at(Instant::now() + CHECK_FOLDER_EVERY, CHECK_FOLDER_EVERY);
        let (mut updates, mut is_deleted) = (0, false);
        loop {
            tokio::select! {
                output = tasks.next() => match (output, &messages) {
                    (Output::Update(update), _) => {
                        updates += 1;
                        if !in_pod {
                            self.write_update(updates, &update.status).await?;
                        }
                        if update.status.state.is_terminal() {
                            return Ok(update.status);
                        }
                    }
                    (Output::Message(message), Some(messages)) => drop(messages.try_send(message)),
                    // The folder has room for one message only, and progress is more useful.
                    (Output::Message(ExecutorMessage::Usage { .. }) | Output::Left(_), _) => {}
                    (Output::Message(message), None) => self.write_progress(&message).await?,
                },
                _ = self.terminate.recv() => kill(tasks, "received SIGTERM"),
                _ = stop.recv(), if !in_pod => kill(tasks, "the coordinator has requested it"),
                _ = warning.recv() => context.ends_soon.cancel(),
                // A coordinator deletes the folder if it considers the node lost. It then starts a new attempt.
                _ = check_folder.tick(), if !is_deleted => {
                    is_deleted = self.is_folder_deleted().await;
                    if is_deleted {
                        kill(tasks, "the coordinator has deleted the task folder");
                    }
                }
            }
        }
    }

    async fn write_progress(&self, message: &ExecutorMessage) -> anyhow::Result<()> {
        let (folder, bytes) = (self.folder.clone(), message.encode()?);
        if let Err(error) = spawn_blocking(move || folder.put_progress(&bytes)).await? {
            tracing::debug!(%error, "cannot write a progress message");
        }
        Ok(())
    }

    async fn write_update(&self, number: u64, status: &TaskStatus) -> anyhow::Result<()> {
        let mut retry = Retry::within(WRITE_WITHIN, WRITE_PAUSE);
        loop {
            let (folder, text) = (self.folder.clone(), serde_json::to_vec(status)?);
            let written = spawn_blocking(move || folder.write_message(number, &text)).await?;
            let Err(error) = written else { return Ok(()) };
            if self.is_folder_deleted().await {
                tracing::warn!(state = %status.state, "dropped a status update: the task folder was deleted");
                return Ok(());
            }
            tracing::warn!(%error, "cannot write a status update");
            if !retry.wait().await {
                return Err(anyhow::Error::new(error).context("cannot write a status update"));
            }
        }
    }

    async fn is_folder_deleted(&self) -> bool {
        let folder = self.folder.clone();
        let deleted = spawn_blocking(move || folder.is_removed()).await;
        deleted.unwrap_or(false)
    }
}
