//! Notices when the machine of the test is too slow. A missed deadline then says nothing about Meson.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use super::{Entry, Millis, Recorder, What};

const PAUSE: Duration = Duration::from_secs(1);
/// The processor time of a probe. The scheduler prefers a thread that has slept, so less would hide other load.
const WORK: Duration = Duration::from_millis(20);
/// A machine is slow if a probe gets less than a fifth of a core.
const WORK_WITHIN: Duration = WORK.saturating_mul(5);
/// It is also slow if a probe wakes up this late, or a sync takes this long.
const LONGEST_WAIT: Duration = Duration::from_secs(1);
/// A deadline is in doubt if the machine was slow for a quarter of this time before it.
const WINDOW_MS: Millis = 60_000;

/// Dropping it ends the probes.
pub(crate) struct HostWatch {
    _stop: SyncSender<()>,
}

impl HostWatch {
    /// Probes the processors, and the disk of this folder, each second.
    pub(crate) fn start(recorder: &Recorder, folder: &Path) -> Result<Self> {
        let file = tempfile::tempfile_in(folder)
            .with_context(|| format!("cannot create a file in {}", folder.display()))?;
        let (recorder, (stop, stopped)) = (recorder.clone(), sync_channel(0));
        std::thread::spawn(move || {
            let mut began = Instant::now();
            while stopped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                if began.elapsed() > PAUSE + LONGEST_WAIT || lacks_processor() || stalls(&file) {
                    let for_ms = began.elapsed().as_millis() as Millis;
                    recorder.note(What::SlowHost { for_ms });
                }
                began = Instant::now();
            }
        });
        Ok(Self { _stop: stop })
    }
}

fn lacks_processor() -> bool {
    let used = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
    let (began, enough) = (Instant::now(), used() + WORK);
    while used() < enough && began.elapsed() <= WORK_WITHIN {}
    began.elapsed() > WORK_WITHIN
}

fn stalls(file: &File) -> bool {
    let began = Instant::now();
    let _ = file.write_at(&[0], 0).and_then(|_| file.sync_data());
    began.elapsed() > LONGEST_WAIT
}

/// Returns a sentence if the machine was too slow before this time.
pub(crate) fn excuse(entries: &[Entry], at: Millis) -> Option<String> {
    let from = at.saturating_sub(WINDOW_MS);
    let slow = entries.iter().map(|entry| match entry.what {
        What::SlowHost { for_ms } => {
            let began = entry.at.saturating_sub(for_ms);
            entry.at.min(at).saturating_sub(began.max(from))
        }
        _ => 0,
    });
    let seconds = Some(slow.sum::<Millis>()).filter(|it| *it >= WINDOW_MS / 4)? / 1_000;
    Some(format!(
        "this machine was too slow for {seconds} s of the minute before; repeat the test with less other load"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_minute_before_a_deadline_excuses_it() {
        let what = What::SlowHost { for_ms: 20_000 };
        let entries = [Entry { at: 100_000, what }];
        let is_excused = |at| excuse(&entries, at).is_some();
        assert_eq!(
            [80_000, 96_000, 140_000, 150_000].map(is_excused),
            [false, true, true, false]
        );
    }
}
