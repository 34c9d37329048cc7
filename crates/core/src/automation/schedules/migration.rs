//! Converts the backfills that release 0.6 has stored in the entry of their workflow.

use serde::{Deserialize, Serialize};

use crate::automation::Error;
use crate::automation::backfills::{self, Backfill, Order};
use crate::automation::days::{MAX_DAYS, Turn};
use crate::automation::state::Draft;
use crate::schedule::Timetable;
use crate::units::{Duration, Timestamp};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerBackfill {
    by: String,
    from: Timestamp,
    to: Timestamp,
    /// Runs were started up to this nominal time.
    until: Timestamp,
    max_parallel: u32,
    total: u32,
    started: u32,
    running: Vec<Timestamp>,
}

impl FormerBackfill {
    pub(in crate::automation) fn convert(
        self,
        d: &mut Draft<'_>,
        workflow: &str,
        timetable: Option<&Timetable>,
    ) -> Result<(), Error> {
        let left = |it: &Timetable| {
            Vec::from_iter(
                it.between(self.until.after(Duration(1)), self.to)
                    .take(MAX_DAYS),
            )
        };
        // With this id, it keeps its entry in the outbox.
        let id = format!("{}-{}", self.from.0, self.to.0);
        let order = Order::first_runs(id, timetable.map(left).unwrap_or_default());
        let backfill = Backfill {
            by: self.by,
            from: self.from,
            to: self.to,
            max_parallel: self.max_parallel,
            running: self.running.into_iter().map(|it| Turn(it, 0)).collect(),
            ..Backfill::default()
        };
        backfills::add(d, workflow, backfill, order)
    }
}
