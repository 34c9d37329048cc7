//! Notifications for the [`retention`](crate::retention) tasks.

use std::sync::{Mutex, PoisonError};

use meson_core::ids::TaskId;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

/// Attempts that may wait for their log to be merged. Further logs stay in pieces, which costs
/// space in the store until the run is deleted.
const MAX_LOGS: usize = 16_384;

pub(crate) type EndedAttempts = mpsc::Receiver<(TaskId, Instant)>;

/// Notifies the retention tasks of deleted runs and ended attempts.
pub(crate) struct CleanupQueue {
    work: Notify,
    ended: mpsc::Sender<(TaskId, Instant)>,
    receiver: Mutex<Option<EndedAttempts>>,
}

impl CleanupQueue {
    pub(super) fn new() -> Self {
        let (ended, receiver) = mpsc::channel(MAX_LOGS);
        Self {
            work: Notify::new(),
            ended,
            receiver: Mutex::new(Some(receiver)),
        }
    }

    /// Reports work that must not wait for the next round: a run was deleted, or the cluster version was raised.
    pub(crate) fn report_work(&self) {
        self.work.notify_one();
    }

    /// Waits until work is reported.
    pub(crate) async fn next_work(&self) {
        self.work.notified().await;
    }

    /// Reports that an attempt has ended. The pieces of its log can be merged.
    pub(super) fn attempt_ended(&self, task: TaskId) {
        if self.ended.try_send((task, Instant::now())).is_err() {
            tracing::debug!("too many logs to merge, leaving one in pieces");
        }
    }

    /// Returns the receiver of ended attempts, once.
    pub(crate) fn take_ended_attempts(&self) -> Option<EndedAttempts> {
        let mut receiver = self.receiver.lock().unwrap_or_else(PoisonError::into_inner);
        receiver.take()
    }
}
