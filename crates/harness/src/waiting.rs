//! Waits for a cluster that recovers from a fault.

use std::time::Duration;

use anyhow::Result;
use tokio::time::{Instant, sleep};

/// The shortest pause between two attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(250);

/// Repeats an attempt until it succeeds. Returns its last error after the deadline.
pub(crate) async fn repeat<T>(
    deadline: Instant,
    attempt: impl AsyncFn() -> Result<T>,
) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(PAUSE.max(began.elapsed() / 20)).await,
            result => return result,
        }
    }
}

/// The error of work that has not ended before its deadline.
#[derive(Debug)]
pub(crate) struct Overdue(pub(crate) String);

impl std::fmt::Display for Overdue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}
