//! The days of a workflow with a schedule, and backfills.

use std::collections::{BTreeMap, BTreeSet};

use meson_core::automation::days::{DayState, Repeat};
use meson_core::ids::RunId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::MissingShard;

/// `GET /v1/workflows/{workflow}/days`
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct FindDays {
    /// RFC 3339, or a date in the time zone of the schedule. Default: 30 times before `to`.
    pub from: Option<String>,
    /// RFC 3339, or a date, which includes the whole day. Default: now.
    pub to: Option<String>,
}

/// The response to [`FindDays`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DayList {
    /// The oldest first.
    pub days: Vec<DayView>,
    /// The shards of other regions that have not answered. They may have runs of these days.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<MissingShard>,
}

/// A time of a schedule with its outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DayView {
    /// RFC 3339, in the zone of the schedule.
    pub time: String,
    pub state: DayState,
    /// The newest run for this time. `None`: there is none, or it has expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunId>,
    /// How often the day was repeated.
    pub repeats: u32,
    /// Why it was skipped, which data has changed, or why its data could not be checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackfillView {
    /// Empty while release 0.6 manages the workflow.
    #[serde(default)]
    pub id: String,
    pub by: String,
    /// RFC 3339.
    pub from: String,
    /// RFC 3339.
    pub to: String,
    /// Number of runs.
    pub total: u32,
    pub started: u32,
    pub running: usize,
}

/// `POST /v1/workflows/{workflow}/backfills`. Starts runs of the current version for times of the schedule in the past.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartBackfill {
    /// RFC 3339, or a date like `2026-12-01`, which is a day in the time zone of the schedule.
    pub from: String,
    /// RFC 3339, or a date, which includes the whole day.
    pub to: String,
    /// Maximum number of runs at the same time.
    #[serde(default = "one")]
    pub max_parallel: u32,
    /// The days to repeat. Empty: start the days without a run. `all` starts these too.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub repeat: BTreeSet<Repeat>,
    /// Run all steps, and reuse nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Start the workflows that follow, even for a day that has succeeded before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trigger: bool,
    /// Only count the days.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
}

/// The response to [`StartBackfill`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BackfillStarted {
    /// `None`: no day needs a run, an equal backfill has not ended, or this is a dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// RFC 3339, in UTC. The times of the schedule in the period.
    #[serde(default)]
    pub times: Vec<String>,
    /// RFC 3339, in the zone of the schedule. The times that get a run.
    #[serde(default)]
    pub starts: Vec<String>,
    /// The number of the other times, by their state.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, u32>)]
    pub skips: BTreeMap<DayState, u32>,
    /// Such as days whose data could not be checked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

fn one() -> u32 {
    1
}
