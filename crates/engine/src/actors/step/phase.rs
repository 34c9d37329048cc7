//! The phases of an attempt.

use meson_core::run::{Outcome, Seat, TaskPlacement};
use meson_core::sizing::Usage;

use super::events::Action;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Phase {
    /// The attempt waits for resources. `reported`: the run knows that a broker has queued it.
    Waiting { reported: bool },
    /// The placement is being committed. No task was launched.
    Placing {
        /// The agent of each task.
        seats: Vec<TaskPlacement>,
        /// A later placement, which must be committed instead.
        replaced_by: Option<Vec<TaskPlacement>>,
    },
    /// The tasks may be running.
    Launched {
        tasks: Vec<TaskStatus>,
        /// The URL of the running attempt in the last report to the run. `None`: the run does not
        /// know that the attempt is running, or it was unreachable since.
        reported_running: Option<Option<String>>,
        /// The run knows that the pool is unreachable.
        outage_reported: bool,
    },
    /// The end of the attempt is being committed.
    Ending,
    /// The end of the attempt is committed.
    Over,
}

/// The last news about a launched task that is not running yet.
///
/// No news does not mean that the task is lost. A Mesos master sends none after its restart, until
/// the agents have registered again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LaunchNews {
    /// None since the last launch timeout.
    Missing { staged: u32 },
    /// The master reported that it was launched, without news from the agent. `staged` counts the
    /// launch timeouts with this answer.
    Staged { staged: u32 },
    /// The agent or the executor has the task, and will report its end.
    Delivered,
    /// The agent is unreachable, and the run knows it.
    Unreachable,
}

impl LaunchNews {
    /// Adds a report of the master. It counts once per launch timeout.
    pub(super) fn staged(self) -> Self {
        match self {
            Self::Missing { staged } => Self::Staged { staged: staged + 1 },
            Self::Unreachable => Self::Staged { staged: 1 },
            news => news,
        }
    }
}

/// A report to the run that is not committed yet.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct OpenReport {
    /// Sent after the commit.
    pub(super) acknowledge: Vec<Action>,
    pub(super) then: AfterCommit,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum AfterCommit {
    Nothing,
    /// The placement is committed: the tasks can be launched.
    Launch,
    /// The attempt now waits in this pool.
    Move(String),
    /// The attempt has no placement any more.
    Enqueue,
    Stop,
}

/// The state of a launched task.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct TaskStatus {
    pub(super) agent: Seat,
    pub(super) host: String,
    pub(super) news: LaunchNews,
    /// Set while the task is running, with its URL if it has one.
    pub(super) running: Option<Option<String>>,
    /// A reconciliation reported the end of the task, but the update with its result has not arrived.
    pub(super) awaits_result: bool,
    /// The resource usage until now.
    pub(super) usage: Option<Usage>,
    pub(super) end: Option<TaskEnd>,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct TaskEnd {
    pub(super) outcome: Outcome,
    pub(super) measured: super::result::Measured,
    /// Sent when the end of the whole attempt is committed. Until then the agent keeps the update
    /// and repeats it for the next step actor.
    pub(super) acknowledge: Option<Action>,
    /// Number of tasks that ended before.
    pub(super) position: usize,
}

impl TaskStatus {
    pub(super) fn launched_on(TaskPlacement { agent, host }: TaskPlacement) -> Self {
        Self {
            agent,
            host,
            news: LaunchNews::Missing { staged: 0 },
            running: None,
            awaits_result: false,
            usage: None,
            end: None,
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.end.is_some()
    }

    pub(super) fn has_succeeded(&self) -> bool {
        self.end
            .as_ref()
            .is_some_and(|end| matches!(end.outcome, Outcome::Succeeded { .. }))
    }

    /// Returns whether the task is running or has succeeded.
    pub(super) fn is_up(&self) -> bool {
        if self.has_ended() {
            self.has_succeeded()
        } else {
            self.running.is_some()
        }
    }

    /// Returns whether there was no news about the task since the last launch timeout.
    pub(super) fn has_no_news(&self) -> bool {
        matches!(self.news, LaunchNews::Missing { .. }) && !self.has_ended()
    }

    /// Returns whether the task is not running yet. It may never have been launched.
    pub(super) fn is_starting(&self) -> bool {
        !self.has_ended() && self.running.is_none()
    }
}
