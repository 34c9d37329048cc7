//! Inputs and outputs of the state machine.

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::matching::Shape;
use meson_core::run::Seat;
use meson_core::run::backlog::Backlog;
use meson_core::run::{Allocation, TaskPlacement};
use meson_core::sizing::Usage;
use meson_core::units::Timestamp;
use meson_protocol::task::ExecutorMessage;
use meson_protocol::worker::{WorkerAnswer, WorkerRequest};

use crate::manager::{Command, Event};
use crate::messages::{AttemptState, Signal, Update};
use crate::stats::Timing;

/// Something that has happened. The messages of step actors are described in [`messages`](crate::messages).
#[derive(Debug, Clone)]
pub enum Input {
    /// A session with the resource manager has started.
    SessionStarted {
        id: String,
        /// See [`Session::exclusive`](crate::manager::Session::exclusive).
        exclusive: bool,
    },
    SessionEnded,
    Event(Event),
    /// See [`Enqueue`](crate::messages::Enqueue).
    Enqueue {
        task: TaskId,
        shape: Shape,
        owner: String,
        deadline: Option<Timestamp>,
    },
    /// The same for an iteration of a large loop.
    EnqueueWithBacklog {
        task: TaskId,
        shape: Shape,
        owner: String,
        deadline: Option<Timestamp>,
        backlog: Backlog,
    },
    /// The backlog of the task's step has changed.
    Recount {
        task: TaskId,
        backlog: Backlog,
    },
    /// See [`Confirm`](crate::messages::Confirm).
    Confirm {
        task: TaskId,
        agents: Vec<Seat>,
        payload: Bytes,
    },
    /// See [`Adopt`](crate::messages::Adopt).
    Adopt {
        task: TaskId,
        agent: Seat,
        claim: Option<Box<Allocation>>,
    },
    /// See [`Kill`](crate::messages::Kill).
    Kill {
        task: TaskId,
        agent: Option<Seat>,
    },
    /// See [`Acknowledge`](crate::messages::Acknowledge).
    Acknowledge {
        task: TaskId,
        agent: Seat,
        uuid: Vec<u8>,
    },
    /// The step actor of this task has ended.
    Unobserved(TaskId),
    /// The answer to [`Output::CheckWanted`].
    Wanted {
        task: TaskId,
        /// Whether a run needs the task. `None`: unknown now.
        wanted: Option<bool>,
    },
    /// See [`Work`](crate::messages::Work).
    Work {
        worker: TaskId,
        request: WorkerRequest,
    },
    /// An operator resumes launches that the circuit breaker has paused.
    ResumeLaunches,
}

/// Something to do.
#[derive(Debug, Clone, PartialEq)]
pub enum Output {
    /// Send this to the resource manager.
    Command(Command),
    /// Send this to the step actor of the task.
    Signal(TaskId, TaskSignal),
    /// Find out whether a run needs this task, and answer with [`Input::Wanted`].
    CheckWanted(TaskId),
    /// Answer the request of this worker, if one waits.
    Worker(TaskId, WorkerAnswer),
    Measured(Timing),
    /// The circuit breaker has paused launches, for this reason.
    LaunchesPaused(String),
    LaunchesResumed,
    /// The resource manager has lost contact with an agent.
    AgentLost {
        host: String,
        /// Tasks there that have not ended.
        tasks: usize,
    },
    /// The host name of an agent that was lost and is back.
    AgentReturned(String),
    /// Launches fail on an agent, the last one for this reason.
    AgentSetAside {
        host: String,
        reason: String,
    },
    /// The host name of an agent that is not set aside any more.
    AgentInUse(String),
}

/// A [`Signal`] without its task.
#[derive(Debug, Clone, PartialEq)]
pub enum TaskSignal {
    Queued,
    Placed {
        agent: Seat,
        host: String,
        /// Places of the other tasks of a gang.
        mates: Vec<TaskPlacement>,
    },
    State {
        agent: Option<Seat>,
        /// Identifies the update if it needs an acknowledgement.
        uuid: Option<Vec<u8>>,
        state: AttemptState,
    },
    Withdrawn,
    /// See [`Update::host`].
    Located(String),
    Progress {
        /// 0 to 100.
        percent: u8,
        message: String,
        url: Option<String>,
    },
    Usage(Usage),
}

impl TaskSignal {
    /// Returns a signal for a task in this state, without an update to acknowledge.
    pub(super) fn state(state: AttemptState) -> Self {
        Self::State {
            agent: None,
            uuid: None,
            state,
        }
    }

    /// Returns the signal in a message of an executor, with its task and its sequence number.
    pub(super) fn of_message(message: ExecutorMessage) -> Option<(TaskId, u64, Self)> {
        match message {
            ExecutorMessage::Progress {
                task,
                sequence,
                percent,
                message,
                url,
            } => {
                let progress = Self::Progress {
                    percent,
                    message,
                    url,
                };
                Some((task, sequence, progress))
            }
            ExecutorMessage::Usage {
                task,
                sequence,
                usage,
            } => Some((task, sequence, Self::Usage(usage))),
            ExecutorMessage::Heartbeat { .. } => None,
        }
    }

    /// Returns the message to the step actor of `task`.
    pub fn into_signal(self, task: TaskId, pool: &str) -> Signal {
        match self {
            Self::Queued => Signal::Queued { task },
            Self::Placed { agent, host, mates } => Signal::Placed {
                task,
                pool: pool.to_owned(),
                agent,
                host,
                mates,
            },
            Self::State { agent, uuid, state } => Signal::Update(Box::new(Update {
                task,
                agent,
                uuid,
                state,
                host: None,
            })),
            Self::Located(host) => Signal::Update(Box::new(Update {
                task,
                agent: None,
                uuid: None,
                state: AttemptState::Launching,
                host: Some(host),
            })),
            Self::Withdrawn => Signal::Withdrawn { task },
            Self::Usage(usage) => Signal::Usage { task, usage },
            Self::Progress {
                percent,
                message,
                url,
            } => Signal::Progress {
                task,
                percent,
                message,
                url,
            },
        }
    }
}

impl Signal {
    /// Returns the signal in a message that an executor has sent past its broker.
    pub fn of_message(message: ExecutorMessage) -> Option<Self> {
        let (task, _, signal) = TaskSignal::of_message(message)?;
        Some(signal.into_signal(task, ""))
    }
}
