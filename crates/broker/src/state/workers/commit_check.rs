//! When the broker asks a run whether the success of a worker is committed.
//!
//! The acknowledgement can get lost: a leader may die after the commit, or it may go to an earlier broker.

use meson_core::units::{Duration, Timestamp};

/// If a success is not acknowledged after this time, the broker asks its run.
const CHECK_AFTER: Duration = Duration::from_secs(1);

/// The default is a check that has ended.
#[derive(Debug, Default)]
pub(super) struct CommitCheck {
    due: Option<Timestamp>,
}

impl CommitCheck {
    /// Starts the check of a success that is reported now.
    pub(super) fn start(now: Timestamp) -> Self {
        Self::due_at(now.after(CHECK_AFTER))
    }

    pub(super) fn due_at(time: Timestamp) -> Self {
        Self { due: Some(time) }
    }

    /// Returns when to ask next. `None`: the check has ended.
    pub(super) fn due(&self) -> Option<Timestamp> {
        self.due
    }

    pub(super) fn is_open(&self) -> bool {
        self.due.is_some()
    }

    /// Returns whether to ask now. If so, the next question is due after the interval.
    pub(super) fn poll(&mut self, now: Timestamp) -> bool {
        let is_due = self.due.is_some_and(|at| at <= now);
        if is_due {
            *self = Self::start(now);
        }
        is_due
    }

    pub(super) fn end(&mut self) {
        self.due = None;
    }
}
