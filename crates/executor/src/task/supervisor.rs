//! Watches the processes or the container of an attempt: its time, its memory, and requests to stop it.

use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::Attempt;
use crate::attempt::runner::{DEFAULT_GRACE, EndCause, StopSignal, Supervised, wait_for};
use crate::process::usage::SAMPLE_EVERY;

/// The pause between two events with the resource usage of an attempt.
const USAGE_EVERY: Duration = Duration::from_secs(5);
/// The pause between two looks at the usage of an async step. The broker starts further ones by its reports.
const ASYNC_USAGE_EVERY: Duration = Duration::from_millis(500);
/// An async step is reported at this many looks after its start, and after its memory has grown.
const ASYNC_REPORTS: u32 = 3;
/// The times of the first two samples after the start. They measure processes that end before the regular samples.
const EARLY_SAMPLES: [Duration; 2] = [Duration::from_millis(10), Duration::from_millis(60)];

pub(super) struct Supervisor<'a> {
    attempt: &'a Attempt<'a>,
    stop: &'a mut StopSignal,
    started: Instant,
    timeout: Option<Duration>,
}

impl<'a> Supervisor<'a> {
    /// Starts the time of the attempt.
    pub(super) fn new(attempt: &'a Attempt<'a>, stop: &'a mut StopSignal) -> Self {
        Self {
            attempt,
            stop,
            started: Instant::now(),
            timeout: attempt.payload.spec.timeout.map(|it| it.to_std()),
        }
    }

    /// For a process that cleans up after the attempt.
    pub(super) fn without_timeout(attempt: &'a Attempt<'a>, stop: &'a mut StopSignal) -> Self {
        Self {
            timeout: None,
            ..Self::new(attempt, stop)
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    fn time_left(&self) -> Option<Duration> {
        Some(self.timeout?.saturating_sub(self.elapsed()))
    }

    /// Waits for something that comes before the process.
    pub(super) async fn before<T>(&mut self, work: impl Future<Output = T>) -> Result<T, EndCause> {
        let limit = wait_for(self.time_left());
        tokio::select! {
            result = work => Ok(result),
            _ = self.stop.requested() => Err(EndCause::Stopped),
            () = limit => Err(EndCause::TimedOut),
        }
    }

    /// Waits until the first process has ended.
    pub(super) async fn until_end(&mut self, process: &mut impl Supervised) -> EndCause {
        let Err(cause) = self.watch(process, std::future::pending::<!>()).await;
        cause
    }

    /// Waits for `done`. After an error, the first process has ended.
    pub(super) async fn watch<T>(
        &mut self,
        process: &mut impl Supervised,
        done: impl Future<Output = T>,
    ) -> Result<T, EndCause> {
        let pauses = [USAGE_EVERY, ASYNC_USAGE_EVERY, SAMPLE_EVERY];
        let [mut report_usage, mut look_at_async, mut check_memory] = pauses.map(|pause| {
            let mut ticks = interval_at(Instant::now() + pause, pause);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        });
        let is_async = self.attempt.payload.spec.resources.is_for_waiting()
            && !self.attempt.context.settings.is_job;
        let (mut reports_left, mut peak_mib) = (ASYNC_REPORTS, 0);
        let limit = wait_for(self.time_left());
        let mut early_samples = EARLY_SAMPLES.into_iter();
        let early_sample = wait_for(early_samples.next());
        tokio::pin!(done, limit, early_sample);
        loop {
            tokio::select! {
                result = &mut done => return Ok(result),
                cause = process.ended() => return Err(cause),
                grace = self.stop.requested() => {
                    self.terminate(process, grace).await;
                    return Err(EndCause::Stopped);
                }
                () = self.attempt.abandoned.notified() => {
                    self.terminate(process, Duration::ZERO).await;
                    return Err(EndCause::Stopped);
                }
                () = &mut limit => {
                    self.terminate(process, DEFAULT_GRACE).await;
                    return Err(EndCause::TimedOut);
                }
                _ = report_usage.tick() => self.attempt.events.usage(process.usage(self.elapsed())),
                _ = look_at_async.tick(), if is_async => {
                    process.sample().await;
                    let usage = process.usage(self.elapsed());
                    if usage.peak_rss_bytes >> 20 > peak_mib {
                        (reports_left, peak_mib) = (ASYNC_REPORTS, usage.peak_rss_bytes >> 20);
                    }
                    if let Some(left) = reports_left.checked_sub(1) {
                        reports_left = left;
                        self.attempt.events.usage(usage);
                        report_usage.reset_after(USAGE_EVERY);
                    }
                }
                _ = check_memory.tick(), if process.is_watched() => {
                    if let Some(used) = process.excess_memory().await {
                        process.terminate(Duration::ZERO, self.stop).await;
                        return Err(self.out_of_memory(used));
                    }
                }
                () = &mut early_sample => {
                    process.sample().await;
                    early_sample.set(wait_for(early_samples.next()));
                }
            }
        }
    }

    async fn terminate(&mut self, process: &mut impl Supervised, grace: Duration) {
        let _ = std::fs::remove_file(self.attempt.layout.notice_follows());
        process.terminate(grace, self.stop).await;
    }

    fn out_of_memory(&self, used: u64) -> EndCause {
        EndCause::OutOfMemory(format!(
            "out of memory: the step's processes used {}m, and it requested {}m",
            used.div_ceil(1 << 20),
            self.attempt.payload.spec.resources.mem.to_mib_ceil()
        ))
    }
}
