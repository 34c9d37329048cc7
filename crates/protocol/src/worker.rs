//! Messages between a worker and the broker of its pool.
//!
//! A worker is a task whose executor stays after its attempt has succeeded, and runs further attempts. It has the id of its
//! first attempt. It sends each success in a [`WorkerRequest`], and repeats it until it gets an attempt or has to leave.
//! Its last result is the data of its terminal update, as for every task.

use bytes::Bytes;
use meson_core::ids::TaskId;
use serde::{Deserialize, Serialize};

use crate::task::MAX_TASK_BYTES;

/// Maximum size of an encoded request or answer, in bytes.
pub const MAX_WORKER_BYTES: usize = MAX_TASK_BYTES + (4 << 10);

/// The body of `POST /v1/tasks/{task}/worker`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerRequest {
    pub pool: String,
    /// The last attempt of the worker.
    pub succeeded: TaskId,
    /// Its encoded [`TaskResult`](crate::task::TaskResult).
    pub result: Bytes,
}

/// The response to a [`WorkerRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerAnswer {
    /// Run the attempt with this encoded [`TaskPayload`](crate::task::TaskPayload). The last result is committed.
    Run(Bytes),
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
