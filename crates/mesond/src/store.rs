//! Checks the object stores periodically. The coordinator works without them, and reports the problem in
//! `/health` and in a metric.

use std::time::Duration;

use meson_artifacts::{BlobStore, Store};
use meson_engine::metrics::Metrics;
use meson_engine::{AtLimit, Engine};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// Interval of checks while the store works.
const CHECK_EVERY: Duration = Duration::from_secs(15);
/// Interval of checks while it does not.
const RECHECK_EVERY: Duration = Duration::from_secs(5);
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// Tries everything that Meson needs of the store.
pub(crate) async fn problem(blobs: &BlobStore) -> Option<String> {
    match timeout(CHECK_TIMEOUT, blobs.check()).await {
        Ok(checked) => checked.err().map(|error| error.to_string()),
        Err(_) => Some(format!("no answer within {} s", CHECK_TIMEOUT.as_secs())),
    }
}

/// The current problem of a store, or nothing.
pub(crate) type Problems = watch::Sender<Vec<String>>;

/// Starts the checks. `all` has an element for each store.
pub(crate) fn start(engine: &Engine, stores: &[Store], all: &[Problems]) {
    let (jobs, metrics) = (engine.jobs(), engine.metrics());
    metrics.store_up.set(1);
    for (store, found) in stores.iter().zip(all) {
        let name = format!("check the {}", store.name());
        let input = (store.clone(), found.clone(), all.to_vec(), metrics.clone());
        jobs.start(&name, AtLimit::Rest, input, check);
    }
}

async fn check((store, found, all, metrics): (Store, Problems, Vec<Problems>, Metrics)) {
    let (mut gate, name) = (store.gate(), store.name());
    loop {
        gate.mark_unchanged();
        let failure = problem(&store.blobs).await;
        let cause = store.refusal().or_else(|| {
            Some(format!(
                "{}; logs and artifacts cannot be stored or read",
                failure?
            ))
        });
        store.set_up(cause.is_none());
        let pause = match &cause {
            None => CHECK_EVERY,
            Some(_) => RECHECK_EVERY,
        };
        let problem = cause.map(|it| format!("cannot use the object {name}: {it}"));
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
        let are_up = all.iter().all(|it| it.borrow().is_empty());
        metrics.store_up.set(are_up.into());
        tokio::select! {
            () = sleep(pause) => {}
            _ = gate.changed() => {}
            // A request has found an outage. Only a check can end it.
            () = store.down(), if pause == CHECK_EVERY => {}
        }
    }
}
