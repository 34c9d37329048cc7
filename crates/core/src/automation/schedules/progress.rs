//! Selects the nominal times that get a run: after an outage, and while an earlier run is active.

use serde::{Deserialize, Serialize};

use crate::schedule::{Overlap, Schedule, Timetable};
use crate::units::{Duration, Timestamp};

/// How far new rules of a time zone move a nominal time.
const MAX_MOVE: Duration = Duration::from_secs(3_600);
/// Maximum number of runs that one decision starts.
const BATCH: usize = 64;
/// Maximum number of nominal times that wait for the end of an earlier run.
const MAX_QUEUE: usize = 1_000;
/// How far back missed times are started if the schedule does not say it. An election is shorter.
const DEFAULT_CATCHUP: Duration = Duration::from_secs(600);
/// Runs that are late by less than this always start, for example after an election.
const MIN_CATCHUP: Duration = Duration::from_secs(60);
/// How far a schedule has come. Stored with its workflow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// All nominal times up to this one were handled.
    pub until: Timestamp,
    /// Nominal times that wait for the end of an earlier run, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queue: Vec<Timestamp>,
    /// The nominal time of the newest run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<Timestamp>,
    /// The last nominal time without a run, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub omitted: Option<(Timestamp, Omission)>,
}

impl Progress {
    /// Continues after a deployment at `now`. Other times begin now. Times that wait keep their place if the
    /// new schedule has a queue or is the same, and are omitted otherwise.
    pub fn deploy(&mut self, before: Option<&Schedule>, after: Option<&Schedule>, now: Timestamp) {
        if before.map(|it| &it.times) != after.map(|it| &it.times) {
            self.until = now;
            self.omitted = None;
        }
        let keeps = after.is_some_and(|it| it.overlap == Overlap::Queue) || before == after;
        if !keeps && let Some(last) = std::mem::take(&mut self.queue).pop() {
            self.omitted = Some((last, Omission::Overlap));
        }
    }

    /// Passes over the next time if another release has started its run already.
    ///
    /// A release with other rules for the time zone derives another nominal time, and so another id, from the same time
    /// of day.
    pub fn pass_moved_time(&mut self, timetable: &Timetable) {
        let last = self.until;
        if self.last == Some(last)
            && timetable.next(last.before(Duration(1))) != Some(last)
            && let Some(next) = timetable.next(last).filter(|it| it.since(last) <= MAX_MOVE)
        {
            self.until = next;
        }
    }
}

/// Why no run was started for a nominal time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Omission {
    /// The previous run was still running.
    Overlap,
    /// No coordinator could start it in time.
    Outage,
}

/// What to do now.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Due {
    /// Cancel the previous run first.
    pub cancel_previous: bool,
    /// Start runs for these nominal times.
    pub start: Vec<Timestamp>,
}

impl Schedule {
    /// Returns when the next run is due, after `progress`. `None`: never.
    pub fn due(&self, timetable: &Timetable, progress: &Progress, seed: u64) -> Option<Timestamp> {
        let next = timetable.next(progress.until)?;
        Some(next.after(self.delay(next, seed)))
    }

    /// Returns the delay of a run within the jitter. It depends on the nominal time and on `seed`
    /// only, so every coordinator computes the same one.
    fn delay(&self, time: Timestamp, seed: u64) -> Duration {
        let jitter = self.jitter.unwrap_or_default().0;
        let mixed = (time.0 ^ seed).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        Duration(mixed.checked_rem(jitter + 1).unwrap_or(0))
    }

    /// Selects the nominal times to start at `now`, and updates the progress. `is_running` tells
    /// whether the previous run is still running.
    ///
    /// If more times are due than fit into one decision, the next one returns them.
    pub fn decide(
        &self,
        timetable: &Timetable,
        progress: &mut Progress,
        now: Timestamp,
        seed: u64,
        is_running: bool,
    ) -> Due {
        let mut due = self.take_due(timetable, progress, now, seed);
        let omit = |progress: &mut Progress, times: &[Timestamp]| {
            if let Some(last) = times.last() {
                progress.omitted = Some((*last, Omission::Overlap));
            }
        };
        let mut decision = Due::default();
        match self.overlap {
            Overlap::Allow => decision.start = due,
            Overlap::Skip | Overlap::Cancel => {
                if !is_running {
                    due.splice(..0, progress.queue.drain(..));
                }
                let start = due.pop().filter(|latest| {
                    let starts = !is_running || self.overlap == Overlap::Cancel;
                    if !starts {
                        omit(progress, &[*latest]);
                    }
                    starts
                });
                if start.is_some() {
                    omit(progress, &due);
                }
                decision.cancel_previous = is_running && start.is_some();
                decision.start.extend(start);
            }
            Overlap::Queue => {
                progress.queue.append(&mut due);
                if progress.queue.len() > MAX_QUEUE {
                    let dropped = progress.queue.split_off(MAX_QUEUE);
                    omit(progress, &dropped);
                }
                if !is_running && !progress.queue.is_empty() {
                    decision.start.push(progress.queue.remove(0));
                }
            }
        }
        if let Some(last) = decision.start.last() {
            progress.last = Some(*last);
        }
        decision
    }

    /// Lets the latest due time wait for the previous run, because that has only begun `now`.
    pub fn keep_latest(
        &self,
        timetable: &Timetable,
        progress: &mut Progress,
        now: Timestamp,
        seed: u64,
    ) {
        // The other settings start the latest time anyway.
        if self.overlap != Overlap::Skip {
            return;
        }
        progress.pass_moved_time(timetable);
        let mut due = self.take_due(timetable, progress, now, seed);
        if let Some(latest) = due.pop() {
            let omitted = due.pop().or(progress.queue.pop());
            progress.omitted = omitted
                .map(|it| (it, Omission::Outage))
                .or(progress.omitted);
            progress.queue = vec![latest];
        }
    }

    /// Returns the next due times, and moves the progress behind them.
    fn take_due(
        &self,
        timetable: &Timetable,
        progress: &mut Progress,
        now: Timestamp,
        seed: u64,
    ) -> Vec<Timestamp> {
        let mut due = self.skip_missed(timetable, progress, now, seed);
        while (due.len() < BATCH || matches!(self.overlap, Overlap::Skip | Overlap::Cancel))
            && let Some(next) = timetable.next(progress.until)
            && next.after(self.delay(next, seed)) <= now
        {
            progress.until = next;
            due.push(next);
            // Only the last two count, for the run and for the last omission.
            if due.len() > BATCH {
                due.drain(..BATCH - 1);
            }
        }
        due
    }

    /// Passes over nominal times that are older than `catchup`. Without `catchup`, returns the latest
    /// one of them if no later one is due.
    fn skip_missed(
        &self,
        timetable: &Timetable,
        progress: &mut Progress,
        now: Timestamp,
        seed: u64,
    ) -> Vec<Timestamp> {
        let catchup = self.catchup.unwrap_or(DEFAULT_CATCHUP).max(MIN_CATCHUP);
        // A run that waits for its jitter is not late.
        let oldest = Timestamp(
            now.0
                .saturating_sub(catchup.0 + self.jitter.unwrap_or_default().0),
        );
        let Some(next) = timetable.next(progress.until).filter(|next| *next < oldest) else {
            return Vec::new();
        };
        let latest = timetable.previous(oldest).unwrap_or(next).max(next);
        progress.until = latest;
        let is_last = self
            .due(timetable, progress, seed)
            .is_none_or(|due| due > now);
        if self.catchup.is_none() && is_last {
            if latest > next {
                progress.omitted = timetable
                    .previous(latest)
                    .map(|time| (time, Omission::Outage));
            }
            return vec![latest];
        }
        progress.omitted = Some((latest, Omission::Outage));
        Vec::new()
    }
}
