//! Starts runs for times in the past, a few at a time.
//!
//! ```text
//!   order ──► next turns in the outbox ──► wait until one of them has ended ──► next turns …
//! ```

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::days::{MAX_DAYS, Turn};
use super::outbox::{self, Occasion, Start, Starts};
use super::state::Draft;
use super::workflows::WorkflowEntry;
use super::{Entry, Error, Kind, Question};
use crate::definition::Automation;
use crate::schedule::Timetable;
use crate::units::Timestamp;

/// Maximum number of backfills of a workflow at the same time.
pub const MAX_BACKFILLS: usize = 100;

/// A backfill that has not ended. Its turns and its entry in the outbox have the same [`name`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    pub id: String,
    /// The token of the caller.
    pub by: String,
    pub from: Timestamp,
    /// The last nominal time.
    pub to: Timestamp,
    pub max_parallel: u32,
    pub options: Options,
    /// Number of turns.
    pub total: u32,
    pub started: u32,
    /// The turns whose runs have not ended.
    pub running: Vec<Turn>,
}

impl Entry for Backfill {
    const TABLE: &'static str = "backfill/";
}

/// How a backfill repeats a day.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    /// Reuse nothing.
    pub force: bool,
    /// Start the workflows that follow, even if the day has succeeded before.
    pub trigger: bool,
}

/// What a backfill starts. It never changes, so the progress is written without it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Turns(Vec<Turn>);

impl Entry for Turns {
    const TABLE: &'static str = "backfill-turns/";
}

pub(super) const TABLES: [&str; 2] = [Backfill::TABLE, Turns::TABLE];

/// The days that a request has selected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// An order has no effect while a backfill has its id.
    pub id: String,
    pub options: Options,
    pub turns: Vec<Turn>,
}

impl Order {
    /// Returns the order for a first run at each of these times. A time that has one gets no second.
    pub fn first_runs(id: String, times: impl IntoIterator<Item = Timestamp>) -> Self {
        Self {
            id,
            options: Options::default(),
            turns: times.into_iter().map(|it| Turn(it, 0)).collect(),
        }
    }
}

pub fn name(workflow: &str, id: &str) -> String {
    format!("{workflow}/backfill-{id}")
}

/// Returns the timetable for the days of a workflow.
pub fn timetable_of(workflow: &str, automation: &Automation) -> Result<Timetable, Error> {
    let schedule = automation.schedule.as_ref().ok_or_else(|| {
        refused(
            format!("workflow {workflow} has no schedule"),
            "start single runs with `mesonctl run`",
        )
    })?;
    Timetable::new(&schedule.times)
        .map_err(|error| refused(error.to_string(), "deploy a corrected schedule"))
}

/// Returns the times of a period in the past.
pub fn times_in(
    timetable: &Timetable,
    (from, to): (Timestamp, Timestamp),
    now: Timestamp,
) -> Result<Vec<Timestamp>, Error> {
    if to < from || to > now {
        let (from, to) = (from.to_rfc3339(), to.to_rfc3339());
        return Err(refused(
            format!("{from} to {to} is not a period in the past"),
            "--from must be before --to, and both must be in the past",
        ));
    }
    let times = Vec::from_iter(timetable.between(from, to).take(MAX_DAYS + 1));
    match times.len() {
        ..=MAX_DAYS => Ok(times),
        _ => Err(refused(
            format!("the period has more than {MAX_DAYS} times of the schedule"),
            "choose a shorter period",
        )),
    }
}

fn refused(reason: String, remedy: &'static str) -> Error {
    Error::Refused {
        action: "select the days",
        reason,
        remedy,
    }
}

/// Adds a backfill with the settings in `new`. Its `running` turns are not in the order.
pub(super) fn add(
    d: &mut Draft<'_>,
    workflow: &str,
    new: Backfill,
    order: Order,
) -> Result<(), Error> {
    let name = name(workflow, &order.id);
    if d.get::<Backfill>(&name)?.is_some() {
        return Ok(());
    }
    let backfill = Backfill {
        id: order.id,
        options: order.options,
        total: u32::try_from(order.turns.len()).unwrap_or(u32::MAX),
        max_parallel: new.max_parallel.max(1),
        ..new
    };
    d.wake(Kind::Backfill, &name);
    d.put(&name, &Turns(order.turns))?;
    d.put(&name, &backfill)
}

/// Fails if a workflow may not get another backfill.
pub(super) fn require_room(d: &Draft<'_>, workflow: &str) -> Result<(), Error> {
    match names(d, workflow)?.len() {
        ..MAX_BACKFILLS => Ok(()),
        _ => Err(Error::Refused {
            action: "start the backfill",
            reason: format!("the workflow has {MAX_BACKFILLS} backfills"),
            remedy: "wait for their end, or stop some with `mesonctl backfill NAME --stop`",
        }),
    }
}

pub(super) fn names(d: &Draft<'_>, workflow: &str) -> Result<Vec<String>, Error> {
    let all = d.list::<Backfill>(&format!("{workflow}/"), usize::MAX)?;
    Ok(all.into_iter().map(|(name, _)| name).collect())
}

/// Deletes a backfill. The runs that it has started continue.
pub(super) fn remove(d: &mut Draft<'_>, name: &str) -> Result<(), Error> {
    d.delete::<Turns>(name)?;
    d.delete::<Backfill>(name)
}

/// Starts further runs, after those of these turns have `ended`.
pub(super) fn advance(d: &mut Draft<'_>, name: &str, ended: &BTreeSet<Turn>) -> Result<(), Error> {
    let workflow = d.get::<WorkflowEntry>(outbox::workflow_of(name))?;
    let Some((mut backfill, workflow)) = d.get::<Backfill>(name)?.zip(workflow) else {
        return Ok(());
    };
    // The end of the pause and the delivery wake it again. A run in the outbox is not active yet, and has not ended.
    if workflow.paused.is_some() || d.get::<Starts>(name)?.is_some() {
        return Ok(());
    }
    backfill.running.retain(|it| !ended.contains(it));
    let room = (backfill.max_parallel as usize).saturating_sub(backfill.running.len());
    if room > 0 && backfill.started < backfill.total {
        let all = d.get::<Turns>(name)?.into_iter().flat_map(|it| it.0);
        let next = Vec::from_iter(all.skip(backfill.started as usize).take(room));
        backfill.started += u32::try_from(next.len()).unwrap_or(0).max(1);
        backfill.running.extend(&next);
        let start = |turn| Start {
            by: backfill.by.clone(),
            occasion: match turn {
                Turn(time, 0) if !backfill.options.force => Occasion::Backfill { time },
                turn => Occasion::Repeat(turn, backfill.options),
            },
        };
        outbox::send(d, name, &workflow, next.into_iter().map(start).collect())?;
    } else if backfill.running.is_empty() {
        return remove(d, name);
    } else {
        d.ask(Question::EndedRuns(backfill.running.clone()));
    }
    d.put(name, &backfill)
}
