//! Lets `mesonctl chaos` aim a fault at one moment of an attempt.
//!
//! If [`VARIABLE`] is set, the executor connects to that abstract Unix socket for each attempt. It sends a [`Moment`] as a line of
//! JSON, and holds the attempt until it reads [`Order::Continue`]. Without a listener, the attempt runs as usual.

use meson_core::ids::TaskId;
use serde::{Deserialize, Serialize};

/// The variable of the executor with the name of the socket.
pub const VARIABLE: &str = "MESON_EXECUTOR_MOMENTS";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Moment {
    /// The process is about to start. This is the first line.
    Start {
        task: TaskId,
        /// The folder of the attempt on the agent.
        folder: String,
        /// The working directory of its process.
        work_folder: String,
        /// The folder that a checkpoint stores.
        checkpoint_folder: String,
        /// The number of the checkpoint that it gets. 0: none.
        checkpoint: u32,
        is_preemptible: bool,
        /// Whether the next attempt gets the files of this one.
        resumes: bool,
    },
    /// The step has requested a checkpoint, which is not committed yet.
    Saving,
    /// That checkpoint is committed.
    Saved,
    /// The step has succeeded, and the executor is about to report that.
    End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    Continue,
    /// Send SIGKILL to the step, and report an infrastructure failure, as if its machine were lost. A step that resumes by
    /// itself keeps its files.
    Lose,
    /// Stop the step with a notice and a grace period, as a drain does.
    Notice,
}
