//! The interface between the broker and a resource manager.
//!
//! ```text
//!   broker ── Command ──► session ──► Mesos master, Slurm's commands, …
//!     ▲                      │
//!     └─────── Event ────────┘
//! ```
//!
//! A resource manager reports free [`Capacity`] per agent. The broker chooses which task runs where, launches
//! it, follows it and ends it. Nothing in this file is specific to one resource manager.
//!
//! # How to add a resource manager
//!
//! 1. Create a folder beside `mesos` and `slurm`, or a crate like `meson-kubernetes` if it has large dependencies. It
//!    may import [`crate::manager`], [`crate::host`], [`crate::settings`], [`crate::metrics`] and
//!    [`mod@crate::start`], but not [`crate::state`].
//! 2. Implement [`ResourceManager`]. [`open_session`](ResourceManager::open_session) returns a stream of
//!    [`Event`]s and a channel for [`Command`]s.
//! 3. Implement [`Pool`](crate::Pool) for its configuration.
//! 4. Add the pool's configuration to `mesond` (`config`, `pools.rs`).
//!
//! Matching, fair shares, quotas, gangs, rate limits, adoption and `explain` then work without more code.
//! `slurm` is the smaller example.
//!
//! # Guarantees of an implementation
//!
//! **Sessions.** A session with an id from an earlier one continues it: its tasks still run, and
//! unacknowledged updates are sent again. If two sessions use the same id, the later one wins and the earlier
//! one ends with [`SessionEnd::Replaced`]. A session that cannot do its work ends with an error. The broker
//! then opens another one.
//!
//! **Tasks.** A task id is launched at most once, even if a session ends during the launch. Each launched task
//! ends with a final update, also if its agent is lost. An update with a `uuid` is sent again until the broker
//! acknowledges it, so its content must be stored until then. The executor's result is passed on unchanged.
//!
//! **Waiting.** "Not now" is never a failure. The manager reports such a task as [`TaskReport::Queued`].
//!
//! **Reconciliation.** The manager answers for each task that [`Command::Reconcile`] names, also for one that
//! it does not know.
//!
//! **Capacity.** A launch uses up all capacity that was reported for its agent. The manager then reports what
//! is left. Events and commands cross each other, so each report has the number of commands that it takes into
//! account ([`Capacity::observed`]).
//!
//! Everything else may be late, lost or repeated. In particular, reported capacity may be gone already.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use meson_core::ids::TaskId;
use meson_core::matching::{Agent, Outage, Shape};
use meson_core::resources::{MilliCpus, Resources};
use meson_core::run::Seat;
use meson_core::run::{Failure, FailureCause, FailureClass};
use meson_protocol::task::TaskResult;
use tokio::sync::mpsc;

/// What a resource manager calls itself. A pool keeps the name of its first session.
pub struct Identity {
    pub name: String,
    /// The settings that lead to this system. With other ones, the pool takes a new name.
    pub settings: String,
    /// Whether the system has the pool's earlier sessions. It is then the right one, even if its name has changed.
    pub has_pool: bool,
    /// How an operator moves the pool to this system.
    pub to_move: String,
}

/// A system that has agents and runs tasks on them.
#[async_trait]
pub trait ResourceManager: Send + Sync + 'static {
    /// Opens a session. `id` is the id of the pool's earlier sessions, if there were any.
    ///
    /// # Errors
    /// No session can be opened now. The kind of error shows whether another try can succeed.
    async fn open_session(&self, id: Option<String>) -> Result<Session, SessionError>;

    /// Returns which system answers on this machine. `None`: the settings alone decide that. `id` is that of the earlier sessions.
    ///
    /// # Errors
    /// It does not answer.
    async fn identity(&self, _id: Option<&str>) -> Result<Option<Identity>, SessionError> {
        Ok(None)
    }

    /// Ends all tasks that were launched under `id`, also without a session. Afterwards `id` is invalid:
    /// [`open_session`](Self::open_session) fails with [`SessionError::Removed`].
    ///
    /// # Errors
    /// No task was ended, for this reason.
    async fn remove(&self, id: &str) -> Result<(), String> {
        Err(format!("{id}: this kind of pool has no state to reset"))
    }

    /// Returns problems that explain why tasks wait, such as nodes that are out of service.
    fn remarks(&self) -> Vec<String> {
        Vec::new()
    }
}

/// An open session.
pub struct Session {
    /// The id for later sessions. The broker stores it before it sends the first command.
    pub id: String,
    /// Whether reported capacity is kept free for this broker. If so, the broker
    /// [releases](Command::Release) capacity that it does not need.
    pub exclusive: bool,
    /// Events, until the session ends.
    pub events: BoxStream<'static, Result<Event, SessionEnd>>,
    /// Takes commands. The broker waits while this channel is full.
    pub commands: mpsc::Sender<Command>,
}

/// Returns the events of a session. It runs only while this stream is polled, and ends when the stream is dropped. `next`
/// waits for the next event, or for the end of the session.
pub fn events<D: Send + 'static>(
    driver: D,
    next: for<'a> fn(&'a mut D) -> BoxFuture<'a, Result<Event, SessionEnd>>,
) -> BoxStream<'static, Result<Event, SessionEnd>> {
    futures::stream::unfold(Some(driver), move |driver| async move {
        let mut driver = driver?;
        let event = next(&mut driver).await;
        let driver = event.is_ok().then_some(driver);
        Some((event, driver))
    })
    .boxed()
}

/// The remarks of a manager, which its session updates.
#[derive(Debug, Clone, Default)]
pub struct Remarks(Arc<Mutex<Vec<String>>>);

impl Remarks {
    pub fn set(&self, remarks: Vec<String>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = remarks;
    }

    pub fn get(&self) -> Vec<String> {
        let remarks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        remarks.clone()
    }
}

/// Why no session could be opened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The id is invalid for good, and its tasks have ended.
    #[error("the framework was removed: {0}")]
    Removed(String),
    /// The request is wrong. Another try with the same configuration cannot succeed.
    #[error("the resource manager refuses Meson: {0}; check the pool's configuration")]
    Refused(String),
    /// The resource manager does not answer now.
    #[error("the resource manager does not answer: {0}")]
    Unavailable(String),
}

/// How a session ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SessionEnd {
    /// Another broker opened a session with the same id.
    #[error("another broker opened a session with the same id")]
    Replaced,
    /// The id is invalid for good, and its tasks have ended.
    #[error("the framework was removed: {0}")]
    Removed(String),
    /// The connection was lost, or the resource manager does not work.
    #[error("the session was lost: {0}")]
    Lost(String),
}

/// An order of the broker.
#[derive(Debug, Clone, PartialEq)]
pub enum Command {
    /// Launches tasks on one agent. This uses up the capacity that was reported for it.
    Launch(Launch),
    /// Gives back capacity that no waiting request can use. Sent in [exclusive](Session::exclusive) sessions only.
    /// The manager reports it again if it grows, after some minutes, or if [demand](Demand::grown) grows.
    Release(Vec<CapacityKey>),
    /// Describes which capacity is needed now.
    Demand(Demand),
    /// Ends a task. The broker repeats it until the task has ended.
    Kill {
        task: TaskId,
        /// The agent of the task, if it is known.
        agent: Option<String>,
    },
    /// Confirms that the content of an update is stored. The manager may forget it.
    Acknowledge {
        task: TaskId,
        agent: Seat,
        uuid: Vec<u8>,
    },
    /// Asks for the state of these tasks, each with its agent if that is known. An empty list asks for all tasks.
    Reconcile(Vec<(TaskId, Option<String>)>),
}

/// Tasks to launch together on one agent.
#[derive(Debug, Clone, PartialEq)]
pub struct Launch {
    pub on: CapacityKey,
    pub tasks: Vec<LaunchTask>,
}

/// A task to launch.
#[derive(Debug, Clone, PartialEq)]
pub struct LaunchTask {
    pub task: TaskId,
    /// Everything that the task uses, including `revocable`.
    pub resources: Resources,
    /// The part that is taken from revocable capacity.
    pub revocable: Resources,
    /// Ports that belong to this task while it runs.
    pub ports: Vec<u16>,
    /// Machines on which launches fail, if the manager chooses the machine. The names are from [`Event::OnNode`].
    pub excluded: Vec<String>,
    /// The owner of the step.
    pub owner: String,
    /// An encoded [`TaskPayload`](meson_protocol::task::TaskPayload), for the executor.
    pub payload: Bytes,
}

/// Which capacity a role needs.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Demand {
    pub role: String,
    /// Whether requests wait and may be launched. If not, no capacity is needed.
    pub waiting: bool,
    /// Whether there is a new reason to look at all capacity again, released capacity included: a new request,
    /// or a task that has ended.
    pub grown: bool,
    /// Whether one of the requests needs several agents at once.
    pub gangs: bool,
    /// The waiting requests, equal ones once. Empty if there are more than [`Demand::MAX_SHAPES`] different ones.
    pub shapes: Vec<Shape>,
}

impl Demand {
    /// Most different requests that are listed.
    pub const MAX_SHAPES: usize = 64;
}

/// Identifies capacity: one agent, as far as it is available to one role.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CapacityKey {
    /// A group of owners with capacity of its own; see [`Settings::role_of`](crate::Settings::role_of).
    pub role: String,
    pub agent: String,
}

/// A report of the resource manager.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// Free capacity of an agent. It replaces earlier reports for the same key.
    Capacity(Capacity),
    /// The capacity of this agent is not available any more. Tasks that run there are not affected.
    CapacityGone(CapacityKey),
    /// The state of a task.
    Update(TaskUpdate),
    /// An encoded [`ExecutorMessage`](meson_protocol::task::ExecutorMessage). Messages may get lost.
    Message(Bytes),
    /// The manager has chosen the machine of a task. The task still counts for the agent of its launch.
    Located { task: TaskId, host: String },
    /// The manager's own name for that machine. It precedes the final update, also if the task never starts.
    OnNode { task: TaskId, node: String },
    /// That machine cannot start the task. It precedes the final update, which counts against no limit.
    NodeFailed { task: TaskId, message: String },
    /// It is unknown whether these tasks were launched. The broker reconciles them at once.
    LaunchUncertain(Vec<TaskId>),
    /// The manager has lost contact with an agent.
    AgentLost(String),
    /// The agent has contact with the manager.
    AgentSeen(String),
    /// The agent will be down for maintenance. The manager repeats this every few seconds while tasks run there.
    Maintenance { agent: String, outage: Outage },
    /// The maintenance of this agent was called off.
    MaintenanceCancelled(String),
}

/// Free capacity of one agent.
#[derive(Debug, Clone, PartialEq)]
pub struct Capacity {
    pub role: String,
    pub agent: Arc<Agent>,
    /// Resources for tasks, without those that a new executor needs itself. The number of ports is ignored.
    pub free: Resources,
    /// Resources that may be taken away again, for preemptible steps only.
    pub revocable: Resources,
    /// Free ports, in ascending order.
    pub ports: Vec<RangeInclusive<u16>>,
    /// Whether an executor runs there already.
    pub warm: bool,
    /// Processors are allocated in multiples of this, for example whole cores. Zero: in any amount.
    pub cpu_unit: MilliCpus,
    /// When the machine will be down.
    pub outage: Option<Outage>,
    /// How many [`Command::Launch`] and [`Command::Release`] of this session the report takes into account. The
    /// broker ignores a report that is older than its last command for the agent.
    pub observed: u64,
}

/// The state of a task.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskUpdate {
    pub task: TaskId,
    pub agent: Option<Seat>,
    /// Identifies the update, to acknowledge it. `None`: it needs no acknowledgement and is not repeated.
    pub uuid: Option<Vec<u8>>,
    pub report: TaskReport,
    /// The container of the task, if other tasks may be in it and share its memory limit.
    pub container: Option<String>,
}

/// The state of a task, or its end.
#[derive(Debug, Clone, PartialEq)]
pub enum TaskReport {
    /// The task is about to start.
    Launching,
    /// The manager keeps the task in a queue of its own, for any length of time.
    Queued {
        /// The job or Pod, and why it waits.
        reason: String,
        /// Whether the end of another task of the pool would give it room.
        lacks_room: bool,
    },
    /// The process runs.
    Running {
        /// A web page of the task, such as the Spark driver's.
        url: Option<String>,
    },
    /// The task was asked to end and still runs.
    Killing,
    /// The task succeeded. An encoded [`TaskResult`].
    Finished { result: Bytes },
    /// The task failed.
    Failed(TaskFailure),
    /// The task was killed. This counts as a failure only if the broker did not ask for it.
    Killed(TaskFailure),
    /// The task is lost with its agent.
    Lost(TaskFailure),
    /// The launch was refused. If the task runs, this answers a second launch of it and is ignored.
    Refused(TaskFailure),
    /// The task has ended. The update with its result follows.
    ResultFollows {
        /// Whether it was killed.
        killed: bool,
    },
    /// The agent of the task has no contact with the manager. Both may return.
    Unreachable,
    /// The manager does not know the task. After a restart of the manager this may change, so the broker asks again.
    Unknown,
}

/// Why a task failed.
#[derive(Debug, Clone, PartialEq)]
pub struct TaskFailure {
    /// Which retry budget the failure counts against.
    pub class: FailureClass,
    pub cause: FailureCause,
    pub message: String,
    /// An encoded [`TaskResult`] of the executor. Its cause is more exact than
    /// `class`. Empty if the executor sent none.
    pub result: Bytes,
}

impl TaskFailure {
    /// Returns a failure with the cause [`FailureCause::Other`].
    pub fn new(class: FailureClass, message: String, result: Bytes) -> Self {
        Self {
            class,
            cause: FailureCause::Other,
            message,
            result,
        }
    }

    /// Returns an infrastructure failure without a result.
    pub fn infrastructure(message: impl Into<String>) -> Self {
        Self::new(FailureClass::Infrastructure, message.into(), Bytes::new())
    }

    /// Returns the failure of an attempt that has not started. It counts against no limit.
    pub fn not_started(message: &str) -> Self {
        let failure = Failure::not_started(message);
        Self {
            cause: failure.cause(),
            ..Self::new(failure.class, failure.message, Bytes::new())
        }
    }

    /// Returns the failure of a step that the resource manager cannot run. It is not repeated.
    pub fn invalid(message: String) -> Self {
        let result = TaskResult {
            failure: Some(Failure::new(FailureClass::Step, message.clone()).retryable(false)),
            ..TaskResult::default()
        };
        let result = result.encode().unwrap_or_default();
        Self::new(FailureClass::Step, message, result.into())
    }
}

/// Returns an encoded result without the executor's cause of the failure. The resource usage stays.
pub fn without_failure(result: &[u8]) -> Option<Bytes> {
    let mut result = TaskResult::decode(result).ok()?;
    result.failure = None;
    result.encode().ok().map(Bytes::from)
}

impl TaskReport {
    /// Returns whether the task runs, or is about to.
    pub fn is_alive(&self) -> bool {
        matches!(
            self,
            Self::Launching | Self::Queued { .. } | Self::Running { .. } | Self::Killing
        )
    }

    /// Returns whether the task has ended.
    pub fn is_final(&self) -> bool {
        !self.is_alive() && !matches!(self, Self::Unreachable | Self::Unknown)
    }
}
