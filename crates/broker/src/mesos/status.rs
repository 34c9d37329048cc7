//! Interprets task states, reasons and sources of Mesos; see
//! <https://github.com/apache/mesos/blob/master/docs/task-state-reasons.md>. Where recorded traffic of a real master
//! differs from this page, the recording counts.

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::run::Seat;
use meson_core::run::{Failure, FailureClass};
use meson_mesos::types::{StatusReason, StatusSource, TaskState, TaskStatus};
use meson_protocol::task::Started;

use crate::manager::{TaskFailure, TaskReport, TaskUpdate};

/// Longest data of a status that is read: the outputs of a step, with room to spare.
const MAX_DATA_BYTES: usize = 1 << 20;

/// Returns the update that a status contains.
pub(crate) fn update(task: TaskId, status: &TaskStatus) -> TaskUpdate {
    let container = status.container_status.as_ref();
    let container = container.and_then(|container| container.container_id.as_ref());
    TaskUpdate {
        task,
        agent: status.agent_id.as_ref().map(|id| Seat::on(id.as_str())),
        uuid: status.uuid.as_ref().map(|uuid| uuid.0.to_vec()),
        report: report(status),
        container: container.map(|id| id.value.clone()),
    }
}

fn report(status: &TaskStatus) -> TaskReport {
    let data = status.data.as_ref().map(|data| data.0.clone());
    let data = data.unwrap_or_default();
    if data.len() > MAX_DATA_BYTES && status.state.is_terminal() {
        return TaskReport::Failed(TaskFailure::infrastructure(format!(
            "the final update has {} bytes of data; the limit is {MAX_DATA_BYTES}",
            data.len()
        )));
    }
    match &status.state {
        TaskState::Staging | TaskState::Starting => TaskReport::Launching,
        TaskState::Running => TaskReport::Running {
            // Another executor may use the data for something else.
            url: Started::decode(&data).unwrap_or_default().url,
        },
        TaskState::Killing => TaskReport::Killing,
        TaskState::Finished | TaskState::Failed | TaskState::Killed if result_follows(status) => {
            TaskReport::ResultFollows {
                killed: status.state == TaskState::Killed,
            }
        }
        TaskState::Finished => TaskReport::Finished { result: data },
        TaskState::Killed => TaskReport::Killed(failure(status, killed_class(status), data)),
        TaskState::Failed => TaskReport::Failed(failure(status, failed_class(status), data)),
        // A master answers the second launch of a task under the id of the running task, without a uuid.
        TaskState::Error if status.uuid.is_none() => {
            TaskReport::Refused(failure(status, FailureClass::Infrastructure, data))
        }
        TaskState::Error | TaskState::Dropped => {
            TaskReport::Failed(failure(status, FailureClass::Infrastructure, data))
        }
        TaskState::Lost | TaskState::Gone | TaskState::GoneByOperator => {
            TaskReport::Lost(failure(status, FailureClass::Infrastructure, data))
        }
        TaskState::Unreachable => TaskReport::Unreachable,
        // After a restart, a master with an in-memory registry answers UNKNOWN for running tasks.
        _ => TaskReport::Unknown,
    }
}

/// Returns whether the status comes from a master that only repeats its knowledge: when it is asked, or when an agent
/// reconnects. It has neither the result nor the cause. The agent's own update follows, and is repeated until it is
/// acknowledged.
fn result_follows(status: &TaskStatus) -> bool {
    status.uuid.is_none()
        && matches!(
            status.reason,
            Some(StatusReason::Reconciliation | StatusReason::AgentReregistered)
        )
}

/// Failures that the executor reports are the step's. Failures caused by the agent or the master are infrastructure
/// failures.
fn failed_class(status: &TaskStatus) -> FailureClass {
    let by_executor = status.source == Some(StatusSource::Executor);
    match &status.reason {
        Some(StatusReason::MaxCompletionTimeReached) => FailureClass::Timeout,
        Some(StatusReason::ContainerLimitationMemory) => FailureClass::OutOfMemory,
        Some(StatusReason::ContainerLimitation | StatusReason::ContainerLimitationDisk) => {
            FailureClass::Step
        }
        Some(StatusReason::TaskCheckStatusUpdated | StatusReason::TaskHealthCheckStatusUpdated)
            if by_executor =>
        {
            FailureClass::Step
        }
        None if by_executor => FailureClass::Step,
        _ => FailureClass::Infrastructure,
    }
}

/// For a task that was killed although the broker did not ask for it. Failed health checks and exceeded limits are the
/// step's failures.
fn killed_class(status: &TaskStatus) -> FailureClass {
    match &status.reason {
        _ if status.healthy == Some(false) => FailureClass::Step,
        Some(_) => failed_class(status),
        None => FailureClass::Infrastructure,
    }
}

fn failure(status: &TaskStatus, class: FailureClass, result: Bytes) -> TaskFailure {
    let mut message = status.state.to_string();
    if let Some(reason) = &status.reason {
        message.push_str(&format!(" ({reason})"));
    }
    if let Some(text) = status.message.as_deref().filter(|text| !text.is_empty()) {
        let end = text.floor_char_boundary(Failure::MAX_MESSAGE_BYTES);
        message.push_str(": ");
        message.push_str(&text[..end]);
    }
    TaskFailure::new(class, message, result)
}

#[cfg(test)]
#[path = "status_tests.rs"]
mod tests;
