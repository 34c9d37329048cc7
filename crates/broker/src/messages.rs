//! Messages between step actors and the broker of a pool.
//!
//! ```text
//!  StepActor                          BrokerActor                     resource manager
//!     │ Enqueue(request) ───────────────►│ queue, match against capacity    │
//!     │◄──────────── Signal::Placed ─────│ (capacity held, some ms)         │
//!     │   commit Input::Launching        │                                  │
//!     │ Confirm ────────────────────────►│ launch ─────────────────────────►│
//!     │◄──────────── Signal::Update ─────│◄──────────────── status update ──│
//!     │   commit                         │                                  │
//!     │ Acknowledge ────────────────────►│ acknowledge ────────────────────►│
//! ```
//!
//! The agent of an attempt is committed before the attempt is launched. So an attempt without an agent was never
//! launched, and can be enqueued again under the same task id. An attempt with an agent is adopted ([`Adopt`])
//! and never launched again. From then on its resources count for its owner and on its agent.
//!
//! The broker stores nothing. If it ends, senders get an error, and step actors send `Enqueue` or `Adopt` to the
//! next broker. All messages may be repeated; the task id identifies the attempt.
//! The field names of serializable messages are part of the protocol between coordinators.
//!
//! An attempt of several tasks, a gang, is enqueued, placed, confirmed and withdrawn as one, under the id of its
//! first task. After the launch each task has its own id ([`TaskId::member`]) and its own updates. All of them go
//! to the step actor that enqueued the attempt.

use actix::prelude::*;
use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::matching::Shape;
use meson_core::run::Seat;
use meson_core::run::backlog::Backlog;
use meson_core::run::{Allocation, FailureCause, FailureClass, TaskPlacement};
use meson_core::sizing::Usage;
use meson_core::units::Timestamp;
use meson_protocol::api::{PoolView, Reason, WaitingView};
use meson_protocol::worker::{WorkerAnswer, WorkerRequest};
use serde::{Deserialize, Serialize};

/// Requests a place for an attempt. Nothing is launched before [`Confirm`].
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct Enqueue {
    pub task: TaskId,
    pub shape: Shape,
    /// When the run should be finished. Requests with an earlier deadline go first.
    pub deadline: Option<Timestamp>,
    /// The team or user that the step counts for, in quotas and fair shares.
    pub owner: String,
    /// The iterations of the same step that wait without a request.
    pub backlog: Option<Backlog>,
    /// Whether the attempt is requested already, and only its backlog is news.
    pub is_recount: bool,
    /// The Raft term in which the sender's coordinator leads the run's shard. A message of an earlier term has come too
    /// late, and is ignored.
    pub term: u64,
    /// Receives the signals of this attempt.
    pub observer: Recipient<Signal>,
}

/// Launches an attempt after the commit of its placement. If the broker holds another placement by now, it ignores the
/// message: the step actor has received that placement too, and confirms it later.
#[derive(Debug, Clone, PartialEq, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub struct Confirm {
    pub task: TaskId,
    /// The committed agents, by rank.
    pub agents: Vec<Seat>,
    /// An encoded [`TaskPayload`](meson_protocol::task::TaskPayload). It may contain 100 KB of parameters, so it is
    /// not sent while thousands of attempts wait.
    pub payload: Bytes,
}

/// Takes over an attempt that an earlier broker or step actor placed. The broker reconciles it and answers with
/// [`Signal::Update`].
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct Adopt {
    pub task: TaskId,
    /// The committed agent.
    pub agent: Seat,
    /// The resources that the attempt holds there. `None`: unknown, and not counted.
    pub claim: Option<Box<Allocation>>,
    /// See [`Enqueue::term`].
    pub term: u64,
    /// Receives the signals of this attempt.
    pub observer: Recipient<Signal>,
}

/// Removes an attempt from the queue, or kills its task. The answer is a final [`Signal::Update`], or
/// [`Signal::Withdrawn`] if the task never ran.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct Kill {
    pub task: TaskId,
    /// The agent of the task, if it is known.
    pub agent: Option<Seat>,
    /// Receives the answer if the attempt has no observer: its request may have gone to an earlier broker.
    pub observer: Recipient<Signal>,
}

/// Reports that the content of an update is committed, so that the resource manager may forget it.
#[derive(Debug, Clone, PartialEq, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub struct Acknowledge {
    pub task: TaskId,
    /// The agent that sent the update.
    pub agent: Seat,
    /// The id of the update.
    pub uuid: Vec<u8>,
}

/// Asks why an attempt waits. The answer is `None` if it is not in the queue.
#[derive(Debug, Clone, Message)]
#[rtype(result = "Option<Waiting>")]
pub struct Explain {
    pub task: TaskId,
}

/// Reports the success of a worker's attempt, and waits for [`WORKER_WAITS`] at most for its next one.
#[derive(Debug, Clone, Message)]
#[rtype(result = "WorkerAnswer")]
pub struct Work {
    pub worker: TaskId,
    pub request: WorkerRequest,
}

/// The longest time until the answer to [`Work`].
pub const WORKER_WAITS: std::time::Duration = std::time::Duration::from_secs(2);

/// Asks for the state of the pool.
#[derive(Debug, Clone, Copy, Default, Message)]
#[rtype(result = "Option<PoolView>")]
pub struct Look {
    /// Resumes launches if the circuit breaker has paused them.
    pub release_brake: bool,
}

/// Ends all tasks of the pool and gives up its id at the resource manager. Only operators may request this. The
/// answer is the old id.
///
/// The broker never takes a new id because its credential is refused: the old tasks would continue, unknown to their runs.
#[derive(Debug, Clone, Copy, Message)]
#[rtype(result = "Result<String, String>")]
pub struct Reset;

/// Reports that the step actor of an attempt has ended. Sent by actors that forward signals, because the broker
/// cannot notice it.
#[derive(Debug, Clone, Message)]
#[rtype(result = "()")]
pub struct Unheard {
    pub task: TaskId,
    /// The forwarding actor. If another observer has registered since, the broker ignores the message.
    pub observer: Recipient<Signal>,
}

/// Why an attempt waits: the answer to [`Explain`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Waiting {
    /// Position in the queue, from 0.
    pub position: usize,
    /// Obstacles, the most frequent first.
    pub reasons: Vec<Reason>,
    /// Whether no known agent is suitable, even if all of it were free.
    #[serde(default)]
    pub fits_no_agent: bool,
    /// The smallest changes of the request that would make it fit.
    pub would_fit: Vec<String>,
    /// More details.
    pub view: WaitingView,
}

/// A message of the broker to the step actor of an attempt.
#[derive(Debug, Clone, Message, Serialize, Deserialize)]
#[rtype(result = "()")]
pub enum Signal {
    /// The attempt is in the queue.
    Queued { task: TaskId },
    /// The attempt has a place. The broker holds it until [`Confirm`] arrives. If that takes much longer than
    /// commits usually take, the attempt returns to the queue.
    Placed {
        task: TaskId,
        pool: String,
        /// The agent's id.
        agent: Seat,
        /// The agent's host name.
        host: String,
        /// Places of the other tasks of a gang, by rank from 1.
        mates: Vec<TaskPlacement>,
    },
    /// The state of the attempt has changed.
    Update(Box<Update>),
    /// The attempt left the queue without having run.
    Withdrawn { task: TaskId },
    /// Progress that the step reports. It may get lost.
    Progress {
        task: TaskId,
        /// 0 to 100.
        percent: u8,
        message: String,
        /// A web page of the task.
        url: Option<String>,
    },
    /// Resources that the attempt has used so far. It may get lost.
    Usage { task: TaskId, usage: Usage },
}

impl Signal {
    /// Returns the task that the signal is about.
    #[must_use]
    pub fn task(&self) -> &TaskId {
        match self {
            Self::Queued { task }
            | Self::Placed { task, .. }
            | Self::Withdrawn { task }
            | Self::Progress { task, .. }
            | Self::Usage { task, .. } => task,
            Self::Update(update) => &update.task,
        }
    }
}

/// The state of a task, as a step actor needs it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Update {
    pub task: TaskId,
    /// The agent's id, if the update contains it.
    pub agent: Option<Seat>,
    /// The id of the update, to acknowledge it after the commit. `None`: it needs no acknowledgement.
    pub uuid: Option<Vec<u8>>,
    pub state: AttemptState,
    /// The machine that the resource manager has chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

/// The state of an attempt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum AttemptState {
    /// The task is about to start.
    Launching,
    /// The process runs.
    Running {
        /// A web page of the task.
        url: Option<String>,
    },
    /// Its agent has no contact with the resource manager, and may return.
    Unreachable,
    /// The task was asked to end and still runs.
    Killing,
    /// The attempt succeeded.
    Finished {
        /// An encoded [`TaskResult`](meson_protocol::task::TaskResult). Empty if another update brings the result.
        data: Bytes,
    },
    /// The attempt failed.
    Failed {
        /// Which retry budget the failure counts against, as far as the resource manager knows.
        class: FailureClass,
        /// `None`: from a broker of release 0.4.
        #[serde(default)]
        cause: Option<FailureCause>,
        message: String,
        /// An encoded [`TaskResult`](meson_protocol::task::TaskResult). Its cause is more exact than `class`.
        data: Bytes,
    },
    /// The attempt was killed on request.
    Killed,
    /// The worker in [`Update::agent`] has not begun the attempt, and never will.
    Returned,
}
