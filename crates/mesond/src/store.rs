//! Checks the object store periodically. The coordinator works without it, and reports the problem in
//! `/health` and in a metric.

use std::time::Duration;

use meson_artifacts::BlobStore;
use meson_engine::metrics::Metrics;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Interval of checks while the store works.
const CHECK_EVERY: Duration = Duration::from_secs(15);
/// Interval of checks while it does not.
const RECHECK_EVERY: Duration = Duration::from_secs(5);
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// Tries everything that Meson needs of the store.
pub(crate) async fn problem(blobs: &BlobStore) -> Option<String> {
    match timeout(CHECK_TIMEOUT, blobs.check()).await {
        Ok(checked) => checked.err().map(|error| error.to_string()),
        Err(_) => Some(format!("no answer within {} s", CHECK_TIMEOUT.as_secs())),
    }
}

/// Starts the checks. The receiver contains the current problem, or is empty.
pub(crate) fn problems(blobs: BlobStore) -> watch::Receiver<Vec<String>> {
    let (found, problems) = watch::channel(Vec::new());
    tokio::spawn(async move {
        while !found.is_closed() {
            let problem = problem(&blobs).await;
            let pause = match &problem {
                None => CHECK_EVERY,
                Some(_) => RECHECK_EVERY,
            };
            let problem = problem.map(|problem| {
                format!("cannot use the object store: {problem}; logs and artifacts cannot be stored or read")
            });
            found.send_if_modified(|known| {
                let problems: Vec<String> = problem.into_iter().collect();
                // Logs only the first error, because its text may change with each check.
                match (known.first(), problems.first()) {
                    (None, Some(problem)) => tracing::warn!(problem, "object store unavailable"),
                    (Some(_), None) => tracing::info!("object store available again"),
                    _ => {}
                }
                let changed = *known != problems;
                *known = problems;
                changed
            });
            sleep(pause).await;
        }
    });
    problems
}

/// Sets the metric for the store until the checks end.
pub(crate) async fn publish(mut problems: watch::Receiver<Vec<String>>, metrics: Metrics) {
    loop {
        let is_up = problems.borrow_and_update().is_empty();
        metrics.store_up.set(is_up.into());
        if problems.changed().await.is_err() {
            return;
        }
    }
}
