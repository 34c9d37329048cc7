//! Notifications for the [`retention`](crate::jobs::retention) tasks.

use std::sync::Mutex;

use meson_core::ids::TaskId;
use meson_protocol::logs::LogEnd;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::foundation::lock;

/// Attempts that may wait for their log to be merged. Further logs stay in pieces, which costs
/// space in the store until the run is deleted.
const MAX_LOGS: usize = 16_384;

pub(crate) type EndedAttempts = mpsc::Receiver<(TaskId, Instant)>;
pub(crate) type ShortLogs = mpsc::Receiver<(TaskId, LogEnd)>;

/// Notifies the retention tasks of ended attempts.
pub(crate) struct CleanupQueue {
    ended: mpsc::Sender<(TaskId, Instant)>,
    short: mpsc::Sender<(TaskId, LogEnd)>,
    receivers: Mutex<Option<(EndedAttempts, ShortLogs)>>,
}

impl CleanupQueue {
    pub(crate) fn new() -> Self {
        let (ended, receiver) = mpsc::channel(MAX_LOGS);
        let (short, short_logs) = mpsc::channel(MAX_LOGS);
        Self {
            ended,
            short,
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
        if let Err(error) = self.short.try_send((task, end)) {
            tracing::debug!(task = %error.into_inner().0, "cannot note that a log may be incomplete");
        }
    }

    /// Returns the receivers, once.
    pub(crate) fn take_receivers(&self) -> Option<(EndedAttempts, ShortLogs)> {
        lock(&self.receivers).take()
    }
}
