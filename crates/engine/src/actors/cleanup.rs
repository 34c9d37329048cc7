//! Notifications for the [`retention`](crate::jobs::retention) tasks.

use std::sync::Mutex;

use meson_core::ids::TaskId;
use meson_protocol::logs::LogEnd;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::task_tracker::{TaskTracker, TaskTrackerToken};

use crate::foundation::lock;

/// Attempts that may wait for their log to be merged. Further logs stay in pieces, which costs
/// space in the store until the run is deleted.
const MAX_LOGS: usize = 16_384;

pub(crate) type EndedAttempts = mpsc::Receiver<(TaskId, Instant)>;
pub(crate) type ShortLogs = mpsc::Receiver<(TaskId, LogEnd, TaskTrackerToken)>;

/// Notifies the retention tasks of ended attempts.
pub(crate) struct CleanupQueue {
    ended: mpsc::Sender<(TaskId, Instant)>,
    short: mpsc::Sender<(TaskId, LogEnd, TaskTrackerToken)>,
    /// Has a token for each short log that has no mark yet.
    unmarked: TaskTracker,
    receivers: Mutex<Option<(EndedAttempts, ShortLogs)>>,
}

impl CleanupQueue {
    pub(crate) fn new() -> Self {
        let (ended, receiver) = mpsc::channel(MAX_LOGS);
        let (short, short_logs) = mpsc::channel(MAX_LOGS);
        let unmarked = TaskTracker::new();
        // Otherwise a wait would never end.
        unmarked.close();
        Self {
            ended,
            short,
            unmarked,
            receivers: Mutex::new(Some((receiver, short_logs))),
        }
    }

    /// Reports that an attempt has ended. The pieces of its log can be merged.
    pub(crate) fn attempt_ended(&self, task: TaskId) {
        if self.ended.try_send((task, Instant::now())).is_err() {
            tracing::debug!("too many logs to merge, leaving one in pieces");
        }
    }

    /// Reports that the end of a log may never reach the store.
    pub(crate) fn log_is_short(&self, task: TaskId, end: LogEnd) {
        if let Err(error) = self.short.try_send((task, end, self.unmarked.token())) {
            tracing::debug!(task = %error.into_inner().0, "cannot note that a log may be incomplete");
        }
    }

    /// Waits until each short log has its mark in a store.
    pub(crate) async fn marks_written(&self) {
        self.unmarked.wait().await;
    }

    /// Returns the receivers, once.
    pub(crate) fn take_receivers(&self) -> Option<(EndedAttempts, ShortLogs)> {
        lock(&self.receivers).take()
    }
}
