//! Work that blocks its thread, such as writing to a disk.

use std::{cell::Cell, time::Duration};

use tokio::{task::JoinError, time::Instant};

/// Background work pauses this many times as long as it has worked.
const PAUSE_FACTOR: u32 = 7;

thread_local! {
    static STAYS: Cell<bool> = const { Cell::new(false) };
}

/// Runs work that blocks on a thread for it, and returns its result. The runtime's threads also send
/// heartbeats, so blocking one could cause an election.
///
/// # Errors
/// The work has panicked, or the runtime shuts down.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if STAYS.get() {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await
}

/// Pauses after a part of some background work, so that the work takes an eighth of the time. On a busy machine, the parts
/// take longer, and so do the pauses.
pub async fn pause_after(worked: Duration) {
    // In a simulation, work takes no time, and the number of its parts must have no effect.
    if !worked.is_zero() {
        tokio::time::sleep(PAUSE_FACTOR * worked).await;
    }
}

/// Like [`blocking`], followed by [`pause_after`].
pub(crate) async fn paced<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let started = Instant::now();
    let result = blocking(work).await;
    pause_after(started.elapsed()).await;
    result
}

/// From now on, runs all blocking work of this thread at once, on this thread. A simulation needs this, because
/// other threads would end their work in a random order.
pub fn block_this_thread() {
    STAYS.set(true);
}
