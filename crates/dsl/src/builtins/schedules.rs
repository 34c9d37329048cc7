//! `cron(…)` and `every(…)`: when a registered workflow starts by itself.

use meson_core::schedule::{Overlap, Schedule, Times, Timetable, UTC};
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::starlark_module;
use starlark::values::tuple::UnpackTuple;
use starlark::values::{Value, ValueLike as _};

use crate::arguments::{Arguments, must_be};
use crate::fault::Fault;
use crate::suggest;
use crate::values::ScheduleValue;

/// Reads the argument `schedule` of a workflow.
pub(super) fn schedule(args: &Arguments<'_>) -> Result<Option<Schedule>, Fault> {
    let Some(value) = args.take("schedule") else {
        return Ok(None);
    };
    match value.downcast_ref::<ScheduleValue>() {
        Some(ScheduleValue(schedule)) => Ok(Some(schedule.clone())),
        None => Err(must_be("type", "schedule", "cron(…) or every(…)", value)
            .help("write schedule = cron(\"0 6 * * 1\", timezone = \"Europe/Berlin\") or schedule = every(\"15m\")")),
    }
}

/// Reads the common arguments, and checks the times. `wrong` is the argument that errors point at.
fn new(args: &Arguments<'_>, times: Times, wrong: &str) -> Result<ScheduleValue, Fault> {
    Timetable::new(&times).map_err(|error| {
        let wrong = match error {
            meson_core::schedule::ScheduleError::Timezone { .. } => "timezone",
            _ => wrong,
        };
        Fault::new("value", error.to_string()).arg(wrong)
    })?;
    let overlap = match args.string("overlap")? {
        None => Overlap::default(),
        Some(text) => {
            let names = Overlap::NAMES.map(|(name, _)| name);
            let found = Overlap::NAMES.iter().find(|(name, _)| *name == text);
            let (_, overlap) = found.ok_or_else(|| {
                Fault::new("value", format!("unknown value {text:?} for `overlap`"))
                    .maybe_help(suggest::remedy(&text, "the values are", &names))
                    .arg("overlap")
            })?;
            *overlap
        }
    };
    Ok(ScheduleValue(Schedule {
        times,
        overlap,
        catchup: args.parsed("catchup")?,
        jitter: args.parsed("jitter")?,
    }))
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Starts a run at the times of a cron line.
    fn cron<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<ScheduleValue> {
        let args = Arguments::new("cron", &positional.items, named, 1)?;
        let times = Times::Cron {
            line: args.required_string("line")?,
            timezone: args.string("timezone")?.unwrap_or_else(|| UTC.to_owned()),
        };
        Ok(new(&args, times, "line")?)
    }

    /// Starts a run after each period.
    fn every<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<ScheduleValue> {
        let args = Arguments::new("every", &positional.items, named, 1)?;
        args.required("period")?;
        let times = Times::Every(args.parsed("period")?.unwrap_or_default());
        Ok(new(&args, times, "period")?)
    }
}
