//! A timer of the kernel. Those of tokio round up to milliseconds, which would add 2 ms to each round trip.

use std::io;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::{io::AsyncReadExt, net::unix::pipe, time::Instant};

/// It is read like a pipe, which receives a number when the time is over.
pub(super) struct Timer(pipe::Receiver);

impl Timer {
    pub(super) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let file = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        pipe::Receiver::from_owned_fd_unchecked(file).map(Self)
    }

    /// Waits until this time. `None`: never returns.
    pub(super) async fn wait_until(&mut self, due: Option<Instant>) -> io::Result<()> {
        let Some(due) = due else {
            return std::future::pending().await;
        };
        let left = due.saturating_duration_since(Instant::now());
        // The kernel would stop the timer.
        if left.is_zero() {
            return Ok(());
        }
        let once = Itimerspec {
            it_interval: Timespec::default(),
            it_value: left.try_into().map_err(io::Error::other)?,
        };
        timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &once)?;
        self.0.read_u64().await.map(drop)
    }
}
