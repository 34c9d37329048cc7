//! Messages between a worker and the broker of its pool.
//!
//! A worker is a task whose executor stays after its attempt has succeeded, and runs further attempts. It has the id of its
//! first attempt. It sends each success in a [`WorkerRequest`], and repeats it until it gets an attempt or has to leave.
//! Its last result is the data of its terminal update, as for every task.
//!
//! For short attempts, the broker opens a *window*: from then on, the worker gets attempts ahead, and sends a [`WindowReport`]
//! while it runs them. Each attempt comes with a *ticket*, a number that counts from 1 for each worker. The worker takes each ticket
//! once, in order, and either begins its attempt or returns it. A report has the whole state, so any message may be lost or repeated.

use std::collections::BTreeSet;

use bytes::Bytes;
use meson_core::ids::TaskId;
use serde::{Deserialize, Serialize};

use crate::task::MAX_TASK_BYTES;

/// Maximum size of an encoded request or answer, in bytes.
pub const MAX_WORKER_BYTES: usize = MAX_TASK_BYTES + (16 << 10);
/// Maximum number of successes in a [`WindowReport`].
pub const MAX_SUCCESSES: usize = 512;

/// The body of `POST /v1/tasks/{task}/worker`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerRequest {
    pub pool: String,
    /// The last attempt of the worker.
    pub succeeded: TaskId,
    /// Its encoded [`TaskResult`](crate::task::TaskResult).
    pub result: Bytes,
    /// How long the worker needed for it. `None`: the worker cannot have a window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub micros: Option<u64>,
    /// If it is set, the only other field with a meaning is `pool`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<Box<WindowReport>>,
}

impl WorkerRequest {
    #[must_use]
    pub fn of_window(pool: String, worker: TaskId, report: WindowReport) -> Self {
        Self {
            pool,
            succeeded: worker,
            result: Bytes::new(),
            micros: None,
            window: Some(Box::new(report)),
        }
    }
}

/// The state of a window. A received attempt is returned if it is not waiting, current, a success or committed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowReport {
    /// Counts the reports, from 1.
    pub sequence: u64,
    /// The highest ticket that has arrived.
    pub received: u64,
    /// The attempts from this ticket on may still begin.
    pub first_waiting: Option<u64>,
    /// The attempt that runs, or whose result will be in the terminal update.
    pub current: Option<TaskId>,
    /// Whether it runs for so long that the worker returns all others.
    pub is_slow: bool,
    /// All successes whose commit is unknown to the worker.
    pub successes: Vec<Success>,
    /// Whether the worker will never begin another attempt.
    pub is_closed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Success {
    pub ticket: u64,
    pub task: TaskId,
    /// An encoded [`TaskResult`](crate::task::TaskResult).
    pub result: Bytes,
    pub micros: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WindowAnswer {
    /// That of the report. 0: the answer opens the window, and the last result is committed.
    pub sequence: u64,
    /// Tickets with their encoded [`TaskPayload`](crate::task::TaskPayload), in order. Their placements are committed.
    pub attempts: Vec<(u64, Bytes)>,
    /// The tickets of successes that the worker can drop.
    pub committed: BTreeSet<u64>,
    /// Whether the worker has to close its window.
    pub closes: bool,
    /// For a slow attempt or a closed window: whether no attempt except the current one is placed in the worker.
    pub is_empty: bool,
}

/// The response to a [`WorkerRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerAnswer {
    /// Run the attempt with this encoded [`TaskPayload`](crate::task::TaskPayload). The last result is committed.
    Run(Bytes),
    /// Only for a worker that has sent [`WorkerRequest::micros`].
    Window(WindowAnswer),
    /// Send the request again.
    Wait,
    /// End the task.
    Leave {
        /// Whether the last result is committed. If not, the terminal update must contain it.
        is_committed: bool,
    },
}

crate::wire::framed! {
    WorkerRequest, "a worker's request", MAX_WORKER_BYTES;
    WorkerAnswer, "the answer to a worker", MAX_WORKER_BYTES;
}
