//! Starts the runs of a workflow for the times of its schedule.
//!
//! ```text
//!   timer ──► are the earlier runs active? ──► new progress, and the runs in the outbox ──► next timer
//! ```

mod migration;
mod progress;
mod skipped;

use std::collections::BTreeMap;

pub use self::migration::FormerBackfill;
pub use self::progress::{Due, Omission, Progress};
pub use self::skipped::{SkipReason, Skipped};
pub(super) use self::skipped::{note_omission, note_pause};
use super::days::MAX_DAYS;
use super::outbox::{self, Occasion, Start, Starts};
use super::state::Draft;
use super::workflows::WorkflowEntry;
use super::{Error, Kind, Question, Subject};
use crate::schedule::{Overlap, Schedule, Timetable};
use crate::units::{Duration, Timestamp};

/// The value of `started_by` for runs of a schedule.
pub const BY_SCHEDULE: &str = "schedule";
/// Follows the workflow in the name of its schedule's entry in the outbox.
const UNSENT: &str = "/schedule";
/// How often a workflow with a queue checks whether its previous run has ended.
const CHECK_RUNS: Duration = Duration::from_secs(1);

/// Starts the due runs. `active` has the runs of earlier times, if they were asked for.
pub(super) fn advance(
    d: &mut Draft<'_>,
    name: &str,
    active: Option<&BTreeMap<Timestamp, bool>>,
) -> Result<(), Error> {
    let Some(mut workflow) = d.get::<WorkflowEntry>(name)? else {
        return Ok(());
    };
    let schedule = workflow.automation.schedule.clone();
    let timetable = schedule.as_ref().and_then(Schedule::timetable);
    for former in std::mem::take(&mut workflow.backfills) {
        former.convert(d, name, timetable.as_ref())?;
        d.put(name, &workflow)?;
    }
    // A run in the outbox is not active yet, and has not ended.
    let unsent = format!("{name}{UNSENT}");
    if workflow.paused.is_some() {
        return Ok(());
    }
    if let Some(starts) = d.get::<Starts>(&unsent)? {
        let is_queued = schedule.is_some_and(|it| it.overlap == Overlap::Queue);
        if is_queued || !is_for_former_place(&starts, &workflow) {
            return Ok(());
        }
        // That region may be lost. Its runs start when it returns.
        let aside = format!("{unsent}-{}", starts.version);
        d.put(&aside, &starts)?;
        d.wake(Kind::Outbox, &aside);
        d.delete::<Starts>(&unsent)?;
        d.wake(Kind::Schedule, name);
        return Ok(());
    }
    let (schedule, seed) = (schedule.as_ref().zip(timetable.as_ref()), seed(name));
    let (before, progress) = (workflow.progress.clone(), &mut workflow.progress);
    if let Some(timetable) = &timetable {
        progress.pass_moved_time(timetable);
    }
    let next = |progress: &Progress| schedule.and_then(|(it, times)| it.due(times, progress, seed));
    let is_due = !progress.queue.is_empty() || next(progress).is_some_and(|due| due <= d.now);
    let due = schedule.filter(|_| is_due);
    let previous = progress
        .last
        .filter(|_| due.is_some_and(|(it, _)| it.overlap != Overlap::Allow));
    if let Some(time) = previous.filter(|time| active.is_none_or(|it| !it.contains_key(time))) {
        d.ask(Question::ActiveRuns(vec![time]));
        return Ok(());
    }
    let is_active = |time: &Timestamp| active.and_then(|it| it.get(time)) == Some(&true);

    let mut runs = Vec::new();
    if let Some((schedule, timetable)) = due {
        let is_running = previous.as_ref().is_some_and(is_active);
        let due = schedule.decide(timetable, progress, d.now, seed, is_running);
        let replaces = previous.filter(|_| due.cancel_previous);
        runs.extend(due.start.into_iter().map(|time| Start {
            by: BY_SCHEDULE.to_owned(),
            occasion: Occasion::Schedule { time, replaces },
        }));
    }
    let waits = !progress.queue.is_empty();
    let check = waits.then(|| d.now.after(CHECK_RUNS));
    if let Some(at) = check.into_iter().chain(next(progress)).min() {
        d.wake_at(Kind::Schedule, name, at);
    }
    if !runs.is_empty() {
        outbox::send(d, &unsent, &workflow, runs)?;
    }
    note_omission(d, name, &workflow, &before)?;
    d.put(name, &workflow)
}

/// Handles the times that have passed while the previous run waited in the outbox. They do not overlap that run.
pub(super) fn delivered(d: &mut Draft<'_>, entry: &Subject) -> Result<(), Error> {
    let name = entry.name.strip_suffix(UNSENT);
    let Some(name) = name.filter(|_| entry.kind == Kind::Outbox) else {
        return Ok(());
    };
    let is_scheduled = |it: &Start| matches!(it.occasion, Occasion::Schedule { .. });
    let starts = d.get::<Starts>(&entry.name)?;
    if starts.is_some_and(|it| it.runs.iter().any(is_scheduled))
        && let Some(mut workflow) = d.get::<WorkflowEntry>(name)?
        && let (Some(schedule), None) = (&workflow.automation.schedule, &workflow.paused)
        && let Ok(timetable) = Timetable::new(&schedule.times)
    {
        let before = workflow.progress.clone();
        schedule.keep_latest(&timetable, &mut workflow.progress, d.now, seed(name));
        note_omission(d, name, &workflow, &before)?;
        d.put(name, &workflow)?;
    }
    Ok(())
}

/// Returns whether the workflow has moved to another region since these runs were decided.
fn is_for_former_place(starts: &Starts, workflow: &WorkflowEntry) -> bool {
    let moved_at = workflow.former_places.iter().map(|it| it.until).max();
    let is_earlier = |start: &Start| match start.occasion {
        Occasion::Schedule { time, .. } | Occasion::Backfill { time } => Some(time) <= moved_at,
        Occasion::Repeat(..) | Occasion::Event { .. } => false,
    };
    starts.version < workflow.version && starts.runs.iter().all(is_earlier)
}

/// Spreads the jitter of workflows with the same schedule.
fn seed(name: &str) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    name.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}
