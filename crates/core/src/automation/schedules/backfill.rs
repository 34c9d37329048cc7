//! Runs for nominal times in the past.

use serde::{Deserialize, Serialize};

use crate::automation::Error;
use crate::definition::Automation;
use crate::schedule::Timetable;
use crate::units::Timestamp;

/// Maximum number of runs of one backfill.
pub const MAX_BACKFILL: usize = 10_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    /// The token of the caller.
    pub by: String,
    pub from: Timestamp,
    /// The last nominal time.
    pub to: Timestamp,
    /// Runs were started up to this nominal time.
    pub until: Timestamp,
    pub max_parallel: u32,
    /// Number of nominal times.
    pub total: u32,
    pub started: u32,
    /// Nominal times whose runs have not ended.
    pub running: Vec<Timestamp>,
}

impl Backfill {
    pub(in crate::automation) fn new(
        workflow: &str,
        automation: &Automation,
        by: String,
        (from, to): (Timestamp, Timestamp),
        max_parallel: u32,
        now: Timestamp,
    ) -> Result<Self, Error> {
        let timetable = timetable_of(workflow, automation)?;
        if to < from || to > now {
            let (from, to) = (from.to_rfc3339(), to.to_rfc3339());
            return Err(refused(
                format!("{from} to {to} is not a period in the past"),
                "--from must be before --to, and both must be in the past",
            ));
        }
        match timetable.between(from, to).take(MAX_BACKFILL + 1).count() {
            0 => Err(refused(
                "the period has no time of the schedule".to_owned(),
                "see the times with `mesonctl schedule next NAME`",
            )),
            total @ ..=MAX_BACKFILL => Ok(Self {
                by,
                from,
                to,
                until: Timestamp(from.0.saturating_sub(1)),
                max_parallel: max_parallel.max(1),
                total: u32::try_from(total).unwrap_or(u32::MAX),
                started: 0,
                running: Vec::new(),
            }),
            _ => Err(refused(
                format!("the period has more than {MAX_BACKFILL} times of the schedule"),
                "choose a shorter period",
            )),
        }
    }

    /// Returns the times of the next runs, up to `max_parallel` running ones. Without a timetable, the backfill ends.
    pub(super) fn advance(&mut self, timetable: Option<&Timetable>) -> Vec<Timestamp> {
        let known = self.running.len();
        while self.running.len() < self.max_parallel as usize {
            let next = timetable.and_then(|timetable| timetable.next(self.until));
            let Some(time) = next.filter(|next| *next <= self.to) else {
                self.until = self.to;
                break;
            };
            self.until = time;
            self.started += 1;
            self.running.push(time);
        }
        self.running[known..].to_vec()
    }

    /// Returns the name of its entry in the outbox. Its runs may wait for a former region, which must not stop the schedule.
    pub(super) fn entry(&self, workflow: &str) -> String {
        format!("{workflow}/backfill-{}-{}", self.from.0, self.to.0)
    }

    pub(super) fn is_done(&self) -> bool {
        self.until >= self.to && self.running.is_empty()
    }
}

/// Returns the timetable for a backfill of a workflow.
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

fn refused(reason: String, remedy: &'static str) -> Error {
    Error::Refused {
        action: "start the backfill",
        reason,
        remedy,
    }
}
