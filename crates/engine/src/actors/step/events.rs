//! Inputs and outputs of [`StepState`](super::state::StepState).

use meson_broker::messages::Signal;
use meson_core::run::{Input, Seat};
use meson_core::sizing::Usage;

/// Something that happened.
#[derive(Debug, Clone)]
pub enum Event {
    /// There is a broker. It does not know the requests that were sent to an earlier one.
    BrokerAvailable,
    BrokerLost,
    Signal(Signal),
    /// The oldest open report was committed.
    Committed,
    /// The timer of [`Action::StartLaunchTimer`] fired.
    LaunchTimeout,
    /// The timer of [`Action::StartResultTimer`] fired for the task with this rank.
    ResultTimeout {
        rank: u32,
    },
    /// The timer of [`Action::StartKillTimer`] fired.
    KillTimeout,
    /// The pool was unreachable for too long. See [`Route::decide`](crate::pools::Route::decide).
    PoolUnreachable {
        /// The pool to use instead.
        to: String,
        /// For the history of the run.
        reason: String,
    },
    /// The run does not need the attempt any more.
    Kill,
}

/// Something that the actor must do. A `rank` is the number of a task in the attempt.
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    /// Request resources from the broker.
    Enqueue,
    /// Use the broker of another pool from now on.
    Move { pool: String },
    /// Ask the broker for the state of a launched task.
    Adopt { rank: u32, agent: Seat },
    /// Let the broker launch the tasks, because their placement on these agents is committed.
    Confirm {
        /// Agent ids by rank.
        agents: Vec<Seat>,
    },
    /// Ask the broker to kill a task, or with rank 0 and no agent to remove the attempt from its queue.
    Kill { rank: u32, agent: Option<Seat> },
    /// Report an input to the run. [`Event::Committed`] follows, in the order of the reports.
    Report(Input),
    /// Acknowledge a status update, so that the agent does not repeat it.
    Acknowledge {
        rank: u32,
        agent: Seat,
        uuid: Vec<u8>,
    },
    /// Start the timer for [`Event::LaunchTimeout`], or start it again.
    StartLaunchTimer,
    /// Start the timer for [`Event::ResultTimeout`].
    StartResultTimer { rank: u32 },
    /// Start the timer for [`Event::KillTimeout`], or start it again.
    StartKillTimer,
    /// Store the progress of the attempt in memory.
    Progress {
        /// 0 to 100.
        percent: u8,
        message: String,
        url: Option<String>,
    },
    /// Store the current resource usage in memory.
    Usage(Usage),
    /// Stop the actor.
    Stop,
}

impl Action {
    /// Removes the attempt from the queue of the broker, or returns its placement.
    pub(super) const WITHDRAW: Self = Self::Kill {
        rank: 0,
        agent: None,
    };
}
