//! Merges the log of an ended attempt.
//!
//! Executors send new output every 300 ms, and each part is an object in the store. They merge most
//! parts themselves, but not the last ones.

use std::sync::Arc;
use std::time::Duration;

use meson_artifacts::{BlobStore, LogStore};
use tokio::sync::Mutex;

use crate::runs::Node;
use crate::runs::cleanup::EndedAttempts;

/// Executors can send the last lines after the end of an attempt. Lines that come even later stay in parts.
const LATE_OUTPUT: Duration = Duration::from_secs(15);

pub(super) async fn run(node: Node, blobs: BlobStore, ended: Arc<Mutex<EndedAttempts>>) {
    let logs = LogStore::new(&blobs);
    let mut ended = ended.lock().await;
    loop {
        let (task, at) = tokio::select! {
            () = node.closed() => return,
            next = ended.recv() => match next {
                Some(next) => next,
                None => return,
            },
        };
        tokio::select! {
            () = node.closed() => return,
            () = tokio::time::sleep_until(at + LATE_OUTPUT) => {}
        }
        let iteration = task.path.to_string();
        let merged =
            logs.compact_attempt(task.run.as_str(), &task.step, &iteration, task.attempt.0);
        if let Err(error) = merged.await {
            tracing::warn!(%task, %error, "cannot merge a log, leaving it in pieces");
        }
    }
}
