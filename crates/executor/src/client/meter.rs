//! The progress of the download or upload of an attempt, for its users.

use std::sync::{Arc, Mutex};

use tokio::time::Instant;

use crate::attempt::progress::Progress;
use crate::mutex::lock;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Down,
    Up,
}

#[derive(Debug)]
struct Transfer {
    direction: Direction,
    /// In bytes.
    total: u64,
    done: u64,
    started: Instant,
    /// Why the last request has failed. `None`: bytes have moved since then.
    problem: Option<String>,
    is_reported: bool,
}

/// Measures one transfer at a time. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(crate) struct Meter(Arc<Mutex<Option<Transfer>>>);

impl Meter {
    pub(crate) fn start(&self, direction: Direction, total: u64) {
        *lock(&self.0) = Some(Transfer {
            direction,
            total,
            done: 0,
            started: Instant::now(),
            problem: None,
            is_reported: false,
        });
    }

    pub(crate) fn moved(&self, bytes: usize) {
        if let Some(transfer) = &mut *lock(&self.0) {
            transfer.done += bytes as u64;
            transfer.problem = None;
        }
    }

    pub(crate) fn failed(&self, problem: &str) {
        if let Some(transfer) = &mut *lock(&self.0) {
            transfer.problem = Some(problem.to_owned());
        }
    }

    /// Ends a transfer whose size was an estimate.
    pub(crate) fn finish(&self) {
        if let Some(transfer) = &mut *lock(&self.0) {
            (transfer.done, transfer.problem) = (transfer.total, None);
        }
    }

    /// Returns the progress of a transfer that has failed or has taken a second, and later its end.
    pub(crate) fn report(&self) -> Option<Progress> {
        let mut current = lock(&self.0);
        let transfer = current.as_mut()?;
        let seconds = transfer.started.elapsed().as_secs_f64();
        // The percentage is that of the step, which has not started or has ended.
        let (percent, verb, object) = match transfer.direction {
            Direction::Down => (0, "download", "an input"),
            Direction::Up => (100, "upload", "an output"),
        };
        let (done, total) = (transfer.done as f64, transfer.total as f64);
        let message = match &transfer.problem {
            Some(problem) => format!("waiting to {verb} {object}: {problem}"),
            None if done >= total => {
                let is_reported = current.take()?.is_reported;
                let message = format!("{verb}ed {}", size(total));
                return is_reported.then(|| progress(percent, message));
            }
            None if seconds < 1.0 => return None,
            None if done == 0.0 => format!("{verb}ing {object} of {}", size(total)),
            None => format!(
                "{verb}ing {object}: {} of {}, {}/s, {:.0} s left",
                size(done),
                size(total),
                size(done / seconds),
                (total - done) / done * seconds
            ),
        };
        transfer.is_reported = true;
        Some(progress(percent, message))
    }
}

fn progress(percent: u8, message: String) -> Progress {
    Progress {
        percent,
        message,
        url: None,
    }
}

fn size(bytes: f64) -> String {
    match bytes {
        1e9.. => format!("{:.1} GB", bytes / 1e9),
        1e6.. => format!("{:.0} MB", bytes / 1e6),
        _ => format!("{:.0} kB", bytes / 1e3),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn long_transfer_reports_speed_problems_and_its_end() {
        let meter = Meter::default();
        let message = || meter.report().map(|it| it.message);
        meter.start(Direction::Down, 4_000_000_000);
        meter.moved(500_000_000);
        assert_eq!(message(), None);
        tokio::time::advance(Duration::from_secs(10)).await;
        let running = "downloading an input: 500 MB of 4.0 GB, 50 MB/s, 70 s left";
        assert_eq!(message().unwrap(), running);
        meter.failed("reset");
        assert_eq!(message().unwrap(), "waiting to download an input: reset");
        meter.moved(3_500_000_000);
        assert_eq!(message().unwrap(), "downloaded 4.0 GB");
        assert_eq!(message(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn transfer_is_reported_before_its_first_piece() {
        let meter = Meter::default();
        meter.start(Direction::Up, 80_000_000);
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(
            meter.report().unwrap().message,
            "uploading an output of 80 MB"
        );
    }

    #[tokio::test]
    async fn short_transfer_reports_nothing() {
        let meter = Meter::default();
        meter.start(Direction::Up, 3);
        meter.moved(3);
        assert_eq!(meter.report(), None);
    }
}
