//! Remembers the times that a schedule has left out, and notifies about them.

use serde::{Deserialize, Serialize};

use super::{Omission, Progress};
use crate::automation::days::entry_name;
use crate::automation::state::Draft;
use crate::automation::workflows::WorkflowEntry;
use crate::automation::{Entry, Error, notifications};
use crate::schedule::Schedule;
use crate::units::{Duration, Timestamp};

/// The times from `first` to `last` that have no run. The name is the [`entry_name`] of `last`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    pub first: Timestamp,
    pub last: Timestamp,
    pub reason: SkipReason,
}

impl Entry for Skipped {
    const TABLE: &'static str = "skipped/";
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SkipReason {
    Overlap,
    Outage,
    Pause,
}

impl SkipReason {
    pub fn text(self) -> &'static str {
        match self {
            Self::Overlap => "the previous run was still running",
            Self::Outage => "no coordinator could start it in time",
            Self::Pause => "the workflow was paused",
        }
    }
}

/// Takes note of the times that the progress of a workflow has omitted since it was `before`.
pub(in crate::automation) fn note_omission(
    d: &mut Draft<'_>,
    name: &str,
    workflow: &WorkflowEntry,
    before: &Progress,
) -> Result<(), Error> {
    let omitted = workflow.progress.omitted;
    let Some((last, omission)) = omitted.filter(|_| omitted != before.omitted) else {
        return Ok(());
    };
    let reason = match omission {
        Omission::Overlap => SkipReason::Overlap,
        Omission::Outage => SkipReason::Outage,
    };
    let first = before.queue.first().copied();
    let first = first.unwrap_or(before.until.after(Duration(1)));
    notifications::announce_skipped(d, name, workflow, last, reason)?;
    put(
        d,
        name,
        workflow,
        Skipped {
            first,
            last,
            reason,
        },
    )
}

/// Takes note of a pause that ends now.
pub(in crate::automation) fn note_pause(
    d: &mut Draft<'_>,
    name: &str,
    workflow: &WorkflowEntry,
) -> Result<(), Error> {
    let skipped = Skipped {
        first: workflow.progress.until.after(Duration(1)),
        last: d.now,
        reason: SkipReason::Pause,
    };
    put(d, name, workflow, skipped)
}

fn put(
    d: &mut Draft<'_>,
    name: &str,
    workflow: &WorkflowEntry,
    skipped: Skipped,
) -> Result<(), Error> {
    let schedule = workflow.automation.schedule.as_ref();
    let Some(timetable) = schedule.and_then(Schedule::timetable) else {
        return Ok(());
    };
    for (oldest, known) in d.list::<Skipped>(&format!("{name}/"), 2)? {
        if known.last < timetable.horizon(skipped.last, super::MAX_DAYS) {
            d.delete::<Skipped>(&oldest)?;
        }
    }
    d.put(&entry_name(name, skipped.last), &skipped)
}
