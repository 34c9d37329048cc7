//! The loop of an executor that runs one task as a Slurm job or in a Pod, without an agent.
//!
//! The executor shares a [`TaskFolder`] with the coordinator. It claims the attempt there, runs it as it would
//! for an agent, and writes the status updates into the folder. They stay until a coordinator has committed
//! them, so no coordinator is needed when the attempt ends. SIGTERM kills the attempt.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use meson_mesos::executor::{Kill, Update};
use meson_mesos::types::{TaskId, TaskInfo, TaskState};
use meson_protocol::folder::{Claim, STOP, TaskFolder, WARNING};
use meson_protocol::task::{ExecutorMessage, TaskPayload};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, interval_at, timeout};

use crate::agent::stamp;
use crate::coordinators::Coordinators;
use crate::logs::{FINISH_WITHIN, RETRY_FOR};
use crate::machine::{Action, Input, Machine};
use crate::pod;
use crate::retry::Retry;
use crate::runner::{EventSender, StopSignal, TaskEvent};
use crate::task::Context;
use crate::worker;

/// If the file system refuses a status update, writing is repeated for this time.
const WRITE_WITHIN: Duration = Duration::from_secs(15 * 60);
const WRITE_PAUSE: Duration = Duration::from_secs(5);
/// The pause between two checks whether the task folder still exists.
const CHECK_FOLDER_EVERY: Duration = Duration::from_secs(10);
const EVENT_QUEUE: usize = 64;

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
    /// A status update could not be written, or the task panicked.
    pub async fn run(self, context: Arc<Context>) -> anyhow::Result<bool> {
        let (events, task_events) = mpsc::channel(EVENT_QUEUE);
        let executor = JobExecutor {
            context,
            folder: self.folder,
            task: self.info.task_id.clone(),
            machine: Machine::default(),
            updates: 0,
            messages_sent: 0,
            messages: None,
            stop: None,
            tasks: JoinSet::new(),
            last: None,
            events,
            state: TaskState::Staging,
            folder_deleted: false,
        };
        executor.serve(self.info, task_events, self.terminate).await
    }
}

struct JobExecutor {
    context: Arc<Context>,
    folder: TaskFolder,
    task: TaskId,
    machine: Machine,
    /// The number of status updates until now.
    updates: u64,
    messages_sent: u64,
    /// Takes messages for the coordinators. `None`: the folder has the last one.
    messages: Option<mpsc::Sender<ExecutorMessage>>,
    /// `None` before the task starts.
    stop: Option<watch::Sender<Option<Duration>>>,
    tasks: JoinSet<Box<TaskPayload>>,
    /// The description of the last attempt, after its end.
    last: Option<Box<TaskPayload>>,
    events: mpsc::Sender<(String, TaskEvent)>,
    /// The state in the last status update.
    state: TaskState,
    folder_deleted: bool,
}

impl JobExecutor {
    async fn serve(
        mut self,
        info: TaskInfo,
        mut task_events: mpsc::Receiver<(String, TaskEvent)>,
        mut terminate: Signal,
    ) -> anyhow::Result<bool> {
        let mut warning = signal(SignalKind::from_raw(WARNING as i32))?;
        let mut stop = signal(SignalKind::from_raw(STOP as i32))?;
        self.decide(Input::KillingState(true)).await?;
        self.decide(Input::Launch(Box::new(info))).await?;
        // Its updates wait for nothing.
        self.decide(Input::Lasts(self.task.clone())).await?;
        let sampling = self.context.children.clone().sample_regularly();
        tokio::pin!(sampling);
        let mut check_folder = interval_at(Instant::now() + CHECK_FOLDER_EVERY, CHECK_FOLDER_EVERY);
        while !self.state.is_terminal() {
            tokio::select! {
                Some((_, event)) = task_events.recv() => self.on_task_event(event).await?,
                _ = terminate.recv() => {
                    tracing::info!("killing the attempt: received SIGTERM");
                    self.kill().await?;
                }
                _ = stop.recv(), if !self.context.settings.in_pod => self.kill().await?,
                _ = warning.recv() => self.context.ends_soon.cancel(),
                // A coordinator deletes the folder if it considers the node lost. It then starts a new attempt.
                _ = check_folder.tick(), if self.stop.is_some() && !self.folder_deleted => {
                    if self.is_folder_deleted().await {
                        self.folder_deleted = true;
                        tracing::warn!("killing the attempt: the coordinator has deleted the task folder");
                        self.kill().await?;
                    }
                }
                Some(ended) = self.tasks.join_next() => {
                    // The coordinator learns from Slurm that the job has failed.
                    self.last = Some(ended.context("the task panicked")?);
                }
                () = &mut sampling => {}
            }
        }
        self.finish(terminate).await;
        if self.context.settings.in_pod {
            let last = self.last.as_deref();
            let message = pod::termination_message(&self.context, &self.folder, last).await?;
            std::fs::write(pod::TERMINATION_MESSAGE, message)?;
        }
        Ok(self.state == TaskState::Finished)
    }

    async fn kill(&mut self) -> anyhow::Result<()> {
        let task_id = self.task.clone();
        self.decide(Input::Kill(Kill {
            task_id,
            kill_policy: None,
        }))
        .await
    }

    async fn decide(&mut self, input: Input) -> anyhow::Result<()> {
        for action in self.machine.decide(input, &mut stamp) {
            match action {
                Action::Run { task, payload } => {
                    if self.context.settings.in_pod {
                        let coordinators =
                            Coordinators::of(&self.context.http, &payload, &task.value);
                        self.messages = coordinators.ok().map(pod::send_messages);
                    }
                    let (stop, stop_signal) = StopSignal::new();
                    self.stop = Some(stop);
                    let events = EventSender::new(task.value, self.events.clone());
                    let context = self.context.clone();
                    self.tasks
                        .spawn(worker::run(context, payload, stop_signal, events));
                }
                Action::Stop { grace, .. } => {
                    if let Some(stop) = &self.stop {
                        stop.send_replace(Some(grace));
                    }
                }
                Action::Send(update) => self.write_update(*update).await?,
            }
        }
        Ok(())
    }

    async fn on_task_event(&mut self, event: TaskEvent) -> anyhow::Result<()> {
        let task = self.task.clone();
        match event {
            TaskEvent::Started(started) => self.decide(Input::Started { task, started }).await,
            TaskEvent::Ended(outcome) => self.decide(Input::Ended { task, outcome }).await,
            // The folder has room for one message only, and progress is more useful.
            TaskEvent::Usage(_) if self.messages.is_none() => Ok(()),
            TaskEvent::Usage(usage) => {
                let task = self.task.value.parse()?;
                let sequence = self.messages_sent + 1;
                self.send(ExecutorMessage::Usage {
                    task,
                    sequence,
                    usage,
                })
                .await
            }
            TaskEvent::Progress(progress) => {
                let task = self.task.value.parse()?;
                let message = progress.into_message(task, self.messages_sent + 1);
                self.send(message).await
            }
        }
    }

    /// Sends a message that may be lost.
    async fn send(&mut self, message: ExecutorMessage) -> anyhow::Result<()> {
        self.messages_sent += 1;
        if let Some(messages) = &self.messages {
            let _ = messages.try_send(message);
            return Ok(());
        }
        let (folder, bytes) = (self.folder.clone(), message.encode()?);
        if let Err(error) = spawn_blocking(move || folder.put_progress(&bytes)).await? {
            tracing::debug!(%error, "cannot write a progress message");
        }
        Ok(())
    }

    async fn write_update(&mut self, update: Update) -> anyhow::Result<()> {
        self.updates += 1;
        let (number, state) = (self.updates, update.status.state.clone());
        let message = update.status.message.as_deref().unwrap_or_default();
        tracing::info!(%state, message, "status update");
        let text = serde_json::to_vec(&update.status)?;
        let mut retry = Retry::within(WRITE_WITHIN, WRITE_PAUSE);
        loop {
            let (folder, text) = (self.folder.clone(), text.clone());
            let written = spawn_blocking(move || folder.write_message(number, &text)).await?;
            let Err(error) = written else { break };
            if self.is_folder_deleted().await {
                tracing::warn!(%state, "dropped a status update: the task folder was deleted");
                break;
            }
            tracing::warn!(%error, "cannot write a status update");
            if !retry.wait().await {
                return Err(anyhow::Error::new(error).context("cannot write a status update"));
            }
        }
        self.state = state;
        Ok(())
    }

    async fn is_folder_deleted(&self) -> bool {
        let folder = self.folder.clone();
        let deleted = spawn_blocking(move || folder.is_removed()).await;
        deleted.unwrap_or(false)
    }

    /// Kills the remaining processes, and waits for log uploads.
    async fn finish(&mut self, mut terminate: Signal) {
        let ended = timeout(FINISH_WITHIN, self.tasks.join_next()).await;
        if let Ok(Some(Ok(last))) = ended {
            self.last = Some(last);
        }
        self.context.children.kill_orphans().await;
        // The files of the job are deleted after its end, so it waits for the end of an outage.
        if self.state != TaskState::Killed {
            tokio::select! {
                () = self.context.finish_logs(RETRY_FOR) => return,
                _ = terminate.recv() => {}
            }
        }
        self.context.finish_logs(FINISH_WITHIN).await;
    }
}
