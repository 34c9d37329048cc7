//! Checks the object stores periodically. The coordinator works without them, and reports the problem in
//! `/health` and in a metric.

use std::time::Duration;

use meson_artifacts::{BlobStore, Store};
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
pub(crate) fn problems(store: Store) -> watch::Receiver<Vec<String>> {
    let (found, problems) = watch::channel(Vec::new());
    tokio::spawn(async move {
        while !found.is_closed() {
            let problem = problem(&store.blobs).await;
            store.set_up(problem.is_none());
            let pause = match &problem {
                None => CHECK_EVERY,
                Some(_) => RECHECK_EVERY,
            };
            let problem = problem.map(|problem| {
                let name = store.name();
                format!("cannot use the object {name}: {problem}; logs and artifacts cannot be stored or read")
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
            tokio::select! {
                () = sleep(pause) => {}
                // A request has found an outage. Only a check can end it.
                () = store.down(), if pause == CHECK_EVERY => {}
            }
        }
    });
    problems
}

/// Sets the metric for the stores until the checks end.
pub(crate) async fn publish(mut stores: Vec<watch::Receiver<Vec<String>>>, metrics: Metrics) {
    loop {
        metrics
            .store_up
            .set(stores.iter().all(|it| it.borrow().is_empty()).into());
        let changes = Vec::from_iter(stores.iter_mut().map(|it| Box::pin(it.changed())));
        if futures::future::select_all(changes).await.0.is_err() {
            return;
        }
    }
}
