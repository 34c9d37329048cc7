//! Inputs and outputs of the state machine.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meson_mesos::executor::{Call, Event};
use meson_mesos::types::{
    AgentId, ContainerId, Data, ExecutorId, FrameworkId, TaskId, TaskState, TaskStatus,
};

use super::records::{FrameworkRecord, ProcessId, RunRecord, TaskRecord};
use crate::link::ToAgent;

/// Limits for executors. The defaults are those of Mesos.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// From the start of the process to its first SUBSCRIBE.
    pub executor_registration: Duration,
    /// From the start of the agent to the next SUBSCRIBE.
    pub executor_reregistration: Duration,
    /// From SHUTDOWN to the forced end, unless the executor sets its own limit.
    pub executor_shutdown_grace: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            executor_registration: Duration::from_secs(60),
            executor_reregistration: Duration::from_secs(2),
            executor_shutdown_grace: Duration::from_secs(5),
        }
    }
}

/// Settings of the state machine.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The folder for sandboxes.
    pub work_dir: PathBuf,
    pub timeouts: Timeouts,
    /// Whether the memory of containers is limited.
    pub limit_memory: bool,
}

/// Identifies an HTTP request of an executor. For SUBSCRIBE it also identifies the stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Why a container did not start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LaunchFailure {
    /// Cannot copy a file or start the process.
    Container(String),
    /// Cannot create the sandbox, usually because the user is unknown.
    Directory(String),
}

/// An event for the state machine.
#[derive(Debug, Clone)]
pub enum Input {
    /// The agent is registered, for the first time or again.
    Registered(AgentId),
    /// The connection to the master was lost.
    Disconnected,
    /// A message of the master.
    Master(Box<ToAgent>),
    /// Shut down all executors, then leave the cluster.
    Leave,
    /// A call from an executor.
    Call {
        request: RequestId,
        framework_id: FrameworkId,
        executor_id: ExecutorId,
        call: Box<Call>,
    },
    /// The event stream of an executor was closed.
    StreamEnded(RequestId),
    /// The first process of a container has started.
    Started {
        container_id: ContainerId,
        process: ProcessId,
    },
    /// A container did not start. It has no processes.
    StartFailed {
        container_id: ContainerId,
        failure: LaunchFailure,
    },
    /// A container has ended. `status` is the raw wait status, if it is known.
    Ended {
        container_id: ContainerId,
        status: Option<i32>,
    },
    /// A container exceeds its memory limit.
    MemoryExceeded {
        container_id: ContainerId,
        used_mb: f64,
    },
    /// A deadline may have expired.
    Tick,
}

/// The response to a call of an executor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// 200, and the event stream starts.
    Streaming,
    /// 202.
    Accepted,
    /// 400 with this text.
    Refused(&'static str),
    /// 403 with this text.
    Forbidden(&'static str),
}

/// A status update for a scheduler.
#[derive(Debug, Clone, PartialEq)]
pub struct StatusUpdate {
    pub framework_id: FrameworkId,
    pub status: Arc<TaskStatus>,
    /// The latest state of the task, which may be newer than `status`.
    pub latest_state: TaskState,
}

/// The end of an executor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecutorExit {
    pub framework_id: FrameworkId,
    pub executor_id: ExecutorId,
    /// A raw wait status, or -1 if it is unknown.
    pub status: i32,
    /// The scheduler gets no FAILURE event, because the executor never ran or its framework is
    /// being removed.
    pub quiet: bool,
}

/// An action of the agent.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Register with the master: recovery is complete.
    Ready,
    Update(StatusUpdate),
    /// Send bytes of an executor to its scheduler.
    MessageToScheduler {
        framework_id: FrameworkId,
        executor_id: ExecutorId,
        data: Data,
    },
    /// Report the end of an executor to the master.
    ExecutorExited(ExecutorExit),
    /// Tell the master that the agent leaves the cluster.
    Unregister,
    /// End the agent: no executors are left.
    Left,
    Answer(RequestId, Answer),
    Event(RequestId, Box<Event>),
    /// Close the event stream of an executor.
    Close(RequestId),
    /// Create a sandbox and start an executor.
    Start {
        framework: Arc<FrameworkRecord>,
        run: RunRecord,
    },
    /// Set the memory limit of a container in MB.
    LimitMemory(ContainerId, f64),
    /// Kill all processes of a container, or cancel its start.
    Destroy(ContainerId),
    SaveFramework(Arc<FrameworkRecord>),
    SaveRun(RunRecord),
    SaveTask(TaskRecord),
    /// Delete the record of a framework, with all its runs and tasks.
    RemoveFramework(FrameworkId),
    RemoveRun(FrameworkId, ContainerId),
    RemoveTask(FrameworkId, TaskId),
}

/// The saved records of one framework.
#[derive(Debug)]
pub struct Recovered {
    pub framework: FrameworkRecord,
    /// Each with whether its process is alive.
    pub runs: Vec<(RunRecord, bool)>,
    pub tasks: Vec<TaskRecord>,
}

/// The executors and tasks of one framework.
#[derive(Debug, Clone, PartialEq)]
pub struct Inventory {
    pub framework: Arc<FrameworkRecord>,
    pub executors: Vec<RunRecord>,
    pub tasks: Vec<TaskRecord>,
}
