//! Heartbeats of running tasks, and the stacks of their Python processes.
//!
//! A coordinator cannot call an executor. So the response to a heartbeat carries its requests.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The longest pause between two heartbeats of a task.
pub const HEARTBEAT_EVERY: Duration = Duration::from_secs(10);
/// The limit for the stacks of one task.
pub const MAX_STACKS_BYTES: usize = 48 << 10;

/// The body of `POST /v1/tasks/{task}/heartbeat`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Heartbeat {
    /// The time since the last line, metric or checkpoint of this task.
    pub silent_ms: u64,
    /// The limit of the step, if it is a gang. A single task enforces its limit itself.
    pub max_silence_ms: Option<u64>,
    /// Whether the task has followed `log_stacks`.
    pub has_logged: bool,
    /// The result of `send_stacks`.
    pub stacks: Option<String>,
}

/// The response to a heartbeat.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Instruction {
    #[default]
    Continue,
    /// A user waits for the stacks.
    SendStacks,
    /// The whole gang is silent.
    LogStacks,
    /// All tasks of the gang have logged their stacks.
    Stop,
}

/// The body of `POST /v1/runs/{run}/stacks`. Repeat the request until all tasks have sent their stacks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct RequestStacks {
    /// Only this step.
    pub step: Option<String>,
    /// Only this iteration, like `3` or `3-0`.
    pub iteration: Option<String>,
    /// Older stacks are requested again. Pass the time since your first request.
    pub max_age_ms: u64,
}

/// The running tasks of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunStacks {
    pub tasks: Vec<TaskStacks>,
    /// Whether further tasks are running.
    pub has_more: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TaskStacks {
    pub task: String,
    /// The calls of each thread in each Python process. `None`: the task has not sent them yet.
    pub stacks: Option<String>,
}
