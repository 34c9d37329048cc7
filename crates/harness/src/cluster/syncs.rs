//! Delays the syncs of a coordinator, as a slow or stalled disk does. This needs no change of the program.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Result;
use nix::libc;
use nix::poll::PollTimeout;
use tokio::time::Instant;

use super::syscalls::{self, Listener, Next};

/// The delay of one coordinator, in milliseconds. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct SyncDelay(Arc<AtomicU64>);

impl SyncDelay {
    pub(crate) fn is_possible() -> bool {
        syscalls::is_possible()
    }

    /// Also applies to syncs that wait already.
    pub(super) fn set(&self, delay: Duration) {
        self.0.store(
            u64::try_from(delay.as_millis()).unwrap_or(u64::MAX),
            Ordering::Relaxed,
        );
    }

    /// Delays the syncs of the process that `spawn` starts.
    pub(super) fn around<T: Send>(&self, spawn: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        let (calls, delay) = ([libc::SYS_fsync, libc::SYS_fdatasync], self.clone());
        syscalls::intercept(&calls, spawn, move |it| delay.serve(&it))
    }

    /// Returns when the process has ended.
    fn serve(&self, listener: &Listener) {
        let mut waiting: Vec<(u64, Instant)> = Vec::new();
        loop {
            let within = if waiting.is_empty() {
                PollTimeout::NONE
            } else {
                20_u8.into()
            };
            match listener.next(within) {
                Next::Ended => return,
                Next::Call(call) => waiting.push((call.id, Instant::now())),
                Next::Nothing => {}
            }
            let delay = Duration::from_millis(self.0.load(Ordering::Relaxed));
            for (id, _) in waiting.extract_if(.., |(_, since)| since.elapsed() >= delay) {
                listener.let_continue(id);
            }
        }
    }
}
