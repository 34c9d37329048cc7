//! The only task of a Slurm job or a Pod. Either can start twice, so the executor first claims the attempt.

use std::sync::Arc;

use anyhow::Context as _;
use meson_protocol::folder::{Claim, TaskFolder};
use meson_protocol::pod::EndState;
use meson_protocol::task::TaskPayload;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;

use super::wire;
use crate::adapters::tasks::{Output, Tasks};
use crate::attempt::outcome::Outcome;
use crate::attempt::runner::{DEFAULT_GRACE, TaskEvent};
use crate::failure::TaskFailure;
use crate::task::Context;
use crate::telemetry::logs::{FINISH_WITHIN, RETRY_FOR};

/// An attempt that this job has claimed.
#[derive(Debug)]
pub struct ClaimedTask {
    pub(super) id: String,
    pub(super) payload: Result<Box<TaskPayload>, TaskFailure>,
    terminate: Signal,
}

impl ClaimedTask {
    /// Claims the attempt in this folder. Returns `None` if another job has claimed it, or if the coordinator
    /// has deleted it. Creates no other files.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub fn claim(folder: &TaskFolder, claim: &Claim) -> anyhow::Result<Option<Self>> {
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
            payload: wire::payload(&info),
            id: info.task_id.value,
            terminate,
        }))
    }

    pub(super) fn start(self, context: Arc<Context>) -> Job {
        let mut tasks = Tasks::new(context.clone());
        Job {
            refusal: self.payload.map(|it| tasks.start(it)).err(),
            id: self.id,
            terminate: self.terminate,
            tasks,
            context,
        }
    }
}

pub(super) struct Job {
    id: String,
    /// Why the task could not start.
    refusal: Option<TaskFailure>,
    terminate: Signal,
    tasks: Tasks,
    context: Arc<Context>,
}

impl Job {
    /// Waits for the next event, up to the end of the task. `None`: the executor has received SIGTERM.
    pub(super) async fn next(&mut self) -> Option<TaskEvent> {
        if let Some(failure) = self.refusal.take() {
            return Some(TaskEvent::Ended(Outcome::failed(failure)));
        }
        tokio::select! {
            Output::Event(_, event) = self.tasks.next() => Some(event),
            _ = self.terminate.recv() => None,
        }
    }

    pub(super) fn kill(&self, reason: &str) {
        tracing::info!("killing the attempt: {reason}");
        self.tasks.stop(&self.id, DEFAULT_GRACE.into());
    }

    /// Cleans up after the end of the task. Returns the description of its last attempt.
    pub(super) async fn finish(mut self, state: EndState) -> Option<Box<TaskPayload>> {
        let mut last = None;
        while !self.tasks.is_empty()
            && let Ok(output) = timeout(FINISH_WITHIN, self.tasks.next()).await
        {
            if let Output::Left(attempt) = output {
                last = attempt;
            }
        }
        self.tasks.kill_all().await;
        // The files of the job are deleted after its end, so it waits for the end of an outage.
        if state != EndState::Killed {
            tokio::select! {
                () = self.context.finish_logs(RETRY_FOR) => {}
                _ = self.terminate.recv() => {}
            }
        }
        self.context.finish_logs(FINISH_WITHIN).await;
        last
    }
}
