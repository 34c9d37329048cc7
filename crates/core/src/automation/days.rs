//! The outcome of each time of a schedule, and the times that a backfill starts. A *day* is any such time.
//!
//! A day can have several runs. They have numbers, and the one with the highest number is the outcome. The id of a run
//! is derived from its [`Turn`], so two requests for the next run of a day start one run.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Entry;
use super::schedules::{SkipReason, Skipped};
use super::workflows::WorkflowEntry;
use crate::ids::RunId;
use crate::owner::Owner;
use crate::run::RunState;
use crate::units::Timestamp;

/// Maximum number of times in one calendar or backfill. A workflow also remembers about as many.
pub const MAX_DAYS: usize = 10_000;

/// A time of a schedule, and the number of a run for it. The first run has number 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Turn(pub Timestamp, pub u32);

/// A run for a time of a schedule. It becomes an entry in the shard of the run when that expires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DayRun {
    pub turn: Turn,
    pub id: RunId,
    pub owner: Owner,
    pub state: RunState,
    pub has_expired: bool,
    /// See [`Context::key`](crate::run::Context::key).
    pub key: Option<String>,
}

impl Entry for DayRun {
    const TABLE: &'static str = "day/";
}

/// Returns the name of a workflow's entry about a time. Such names are sorted by time.
pub fn entry_name(workflow: &str, time: Timestamp) -> String {
    format!("{workflow}/{:020}", time.0)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DayState {
    Succeeded,
    /// It has succeeded, but its `external` data has changed since.
    Stale,
    Failed,
    Cancelled,
    Running,
    /// The schedule will still start it.
    Queued,
    /// The schedule has left it out.
    Skipped,
    Missing,
}

impl DayState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Stale => "stale",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::Running => "running",
            Self::Queued => "queued",
            Self::Skipped => "skipped",
            Self::Missing => "missing",
        }
    }
}

/// The days with an ended run that a backfill repeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Repeat {
    /// Also those that were cancelled.
    Failed,
    Stale,
    All,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Day {
    pub time: Timestamp,
    pub state: DayState,
    /// Set for [`DayState::Skipped`].
    pub skipped: Option<SkipReason>,
    /// The outcome is the last one.
    pub runs: Vec<DayRun>,
}

impl Day {
    /// Returns a day with these runs, in any order.
    pub fn new(time: Timestamp, mut runs: Vec<DayRun>) -> Self {
        runs.sort_by_key(|it| (it.turn, it.has_expired));
        // A run has its entry shortly before it is deleted.
        runs.dedup_by(|a, b| a.id == b.id);
        let state = runs.last().map_or(DayState::Missing, |it| match it.state {
            RunState::Running => DayState::Running,
            RunState::Succeeded => DayState::Succeeded,
            RunState::Failed => DayState::Failed,
            RunState::Cancelled => DayState::Cancelled,
        });
        Self {
            time,
            state,
            skipped: None,
            runs,
        }
    }

    pub fn next_turn(&self) -> Turn {
        Turn(self.time, self.runs.last().map_or(0, |it| it.turn.1 + 1))
    }

    /// Returns whether the workflows that follow have been started for this day.
    pub fn has_succeeded(&self) -> bool {
        self.runs.iter().any(|it| it.state == RunState::Succeeded)
    }

    /// Returns whether a backfill starts a run for it. Without `repeat`, it starts the days that have none.
    pub fn is_wanted(&self, repeat: &BTreeSet<Repeat>) -> bool {
        let kind = match self.state {
            DayState::Running | DayState::Queued => return false,
            DayState::Missing | DayState::Skipped => {
                return repeat.is_empty() || repeat.contains(&Repeat::All);
            }
            DayState::Failed | DayState::Cancelled => Repeat::Failed,
            DayState::Stale => Repeat::Stale,
            DayState::Succeeded => Repeat::All,
        };
        repeat.contains(&kind) || repeat.contains(&Repeat::All)
    }
}

/// Returns the days for these past `times`, and for the other times of `runs`, which an earlier schedule had.
pub fn calendar(
    workflow: &WorkflowEntry,
    times: &[Timestamp],
    runs: Vec<DayRun>,
    skipped: &[Skipped],
) -> Vec<Day> {
    let mut by_time = BTreeMap::from_iter(times.iter().map(|it| (*it, Vec::new())));
    for run in runs.into_iter().filter(|it| it.owner == workflow.owner) {
        by_time.entry(run.turn.0).or_default().push(run);
    }
    let day = |(time, runs)| {
        let (day, progress) = (Day::new(time, runs), &workflow.progress);
        let is_ahead = time > progress.until || progress.queue.contains(&time);
        let range = skipped.get(skipped.partition_point(|it| it.last < time));
        let (state, skipped) = match range.filter(|it| it.first <= time) {
            _ if day.state != DayState::Missing => return day,
            _ if time > progress.until && workflow.paused.is_some() => {
                (DayState::Skipped, Some(SkipReason::Pause))
            }
            _ if is_ahead => (DayState::Queued, None),
            Some(range) => (DayState::Skipped, Some(range.reason)),
            None => return day,
        };
        Day {
            state,
            skipped,
            ..day
        }
    };
    by_time.into_iter().map(day).collect()
}
