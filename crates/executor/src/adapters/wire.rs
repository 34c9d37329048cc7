//! The description and the status updates of a task, in the types of Mesos. The files of a job have the same format, which
//! coordinators and executors of all releases understand.

use std::time::UNIX_EPOCH;

use meson_core::run::{FailureClass, LaunchKind};
use meson_mesos::types::{
    Data, StatusReason, StatusSource, TaskId, TaskInfo, TaskState, TaskStatus,
};
use meson_protocol::pod::EndState;
use meson_protocol::task::{Started, TaskPayload};

use crate::attempt::outcome::Outcome;
use crate::failure::TaskFailure;
use crate::setup::storage::now;

/// The id and the time of a status update. No decision depends on that time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Stamp {
    pub uuid: [u8; 16],
    /// Seconds since 1970.
    pub seconds: f64,
}

impl Stamp {
    pub(super) fn now() -> Self {
        let since = now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self {
            uuid: *uuid::Uuid::new_v4().as_bytes(),
            seconds: since.as_secs_f64(),
        }
    }

    pub(super) fn on(self, status: TaskStatus) -> TaskStatus {
        let message = status.message.as_deref().unwrap_or_default();
        tracing::info!(task = %status.task_id, state = %status.state, message, "status update");
        TaskStatus {
            uuid: Some(Data::from(&self.uuid[..])),
            timestamp: Some(self.seconds),
            source: Some(StatusSource::Executor),
            ..status
        }
    }
}

pub(super) fn payload(info: &TaskInfo) -> Result<Box<TaskPayload>, TaskFailure> {
    // Another attempt would get the same description.
    let invalid = |message: String| TaskFailure::infrastructure(message).retryable(false);
    let data = info.data.as_deref().unwrap_or_default();
    let payload = TaskPayload::decode(data).map_err(|error| {
            invalid(format!(
                "cannot read the task description: {error}; install the same release of meson-executor and mesond"
            ))
        })?;
    if payload.spec.task.to_string() != info.task_id.value {
        return Err(invalid(format!(
            "cannot start task {}: its description is for task {}; this is a bug in Meson",
            info.task_id, payload.spec.task
        )));
    }
    if matches!(payload.spec.kind, LaunchKind::Workflow { .. }) {
        return Err(invalid(
            "cannot run a workflow on an agent: a coordinator must run it; this is a bug in Meson"
                .to_owned(),
        ));
    }
    Ok(Box::new(payload))
}

pub(super) fn running(task: &TaskId, started: &Started) -> TaskStatus {
    TaskStatus {
        data: started.encode().ok().map(Data::from),
        ..TaskStatus::new(task.clone(), TaskState::Running)
    }
}

pub(super) fn terminal(task: &TaskId, outcome: &mut Outcome) -> TaskStatus {
    let data = Some(outcome.encode().into());
    let state = match outcome.state() {
        EndState::Finished => TaskState::Finished,
        EndState::Failed => TaskState::Failed,
        EndState::Killed => TaskState::Killed,
    };
    let failure = outcome.result().failure.as_ref();
    TaskStatus {
        data,
        message: failure.map(|it| it.message.clone()),
        reason: failure.and_then(|it| match it.class {
            FailureClass::Timeout => Some(StatusReason::MaxCompletionTimeReached),
            FailureClass::OutOfMemory => Some(StatusReason::ContainerLimitationMemory),
            FailureClass::Step | FailureClass::Infrastructure => None,
        }),
        ..TaskStatus::new(task.clone(), state)
    }
}
