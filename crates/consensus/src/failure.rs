//! Fatal failures of a node.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use tokio::sync::watch;

use crate::errors::REPLACE;

/// The remedy for replicas with different histories.
pub(crate) const CHOOSE_HISTORY: &str =
    "choose a history with docs/operations/runbooks/histories-differ.md";

/// A failure after which a node stops serving.
///
/// For example, after a failed fsync it is unknown which data are on disk, and another fsync may
/// succeed without writing them (<https://wiki.postgresql.org/wiki/Fsync_Errors>).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node stopped serving: cannot {action}: {cause}; {remedy}")]
pub struct Failure {
    pub kind: FailureKind,
    pub action: String,
    pub cause: String,
    pub remedy: String,
}

/// What a [`Failure`] means for the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// It can be opened again when the cause is fixed.
    Other,
    /// Its data cannot be trusted.
    Unfit,
    /// It has commits that the other nodes lack, so it must be kept.
    Diverged,
}

/// Publishes the first failure of a node. Later ones are ignored.
#[derive(Clone)]
pub(crate) struct FailureReport(watch::Sender<Option<Failure>>);

impl FailureReport {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(None))
    }

    /// Reports a failure that may be caused by the disk.
    pub(crate) fn report(&self, action: impl Into<String>, cause: impl ToString) {
        let remedy = "check the disk's space and health, then restart the node";
        self.publish(FailureKind::Other, action, cause, remedy);
    }

    /// Reports that the node needs another release.
    pub(crate) fn needs_upgrade(&self, action: String, cause: String, remedy: String) {
        self.publish(FailureKind::Other, action, cause, &remedy);
    }

    /// Reports that the node's data cannot be trusted any more.
    pub(crate) fn must_be_replaced(&self, action: impl Into<String>, cause: impl ToString) {
        self.publish(FailureKind::Unfit, action, cause, REPLACE);
    }

    /// Reports that the node has commits which the others lack.
    pub(crate) fn diverged(&self, action: String, cause: &str) {
        let remedy = format!("its data folder is kept; {CHOOSE_HISTORY}");
        self.publish(FailureKind::Diverged, action, cause, &remedy);
    }

    /// Wraps a task that cannot be restarted, so that its panic fails the node.
    pub(crate) fn guard<F>(
        &self,
        action: &'static str,
        task: F,
    ) -> impl Future<Output = ()> + use<F>
    where
        F: Future<Output = ()>,
    {
        let report = self.clone();
        AssertUnwindSafe(task).catch_unwind().map(move |ended| {
            if ended.is_err() {
                let remedy = "restart the node, and report the panic in its log";
                report.publish(FailureKind::Other, action, "its task crashed", remedy);
            }
        })
    }

    fn publish(
        &self,
        kind: FailureKind,
        action: impl Into<String>,
        cause: impl ToString,
        remedy: &str,
    ) {
        let failure = Failure {
            kind,
            action: action.into(),
            cause: cause.to_string(),
            remedy: remedy.to_owned(),
        };
        self.0.send_if_modified(|current| {
            if current.is_some() {
                return false;
            }
            tracing::error!(
                action = failure.action,
                cause = failure.cause,
                "the node has failed and stops serving"
            );
            *current = Some(failure);
            true
        });
    }

    pub(crate) fn current(&self) -> Option<Failure> {
        self.0.borrow().clone()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Option<Failure>> {
        self.0.subscribe()
    }
}
