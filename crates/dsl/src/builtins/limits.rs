//! `limits = {"warehouse": 1}` of steps, and `max_runs = 2` of workflows.

use std::collections::BTreeMap;

use meson_core::definition::MAX_SLOTS;
use meson_core::definition::StepKind;
use meson_core::ids::is_name;

use crate::arguments::{Arguments, int};
use crate::fault::Fault;
use crate::values::describe;

/// Reads the argument `limits` of a step.
pub(super) fn limits(
    args: &Arguments<'_>,
    kind: &StepKind,
) -> Result<BTreeMap<String, u32>, Fault> {
    let mut limits = BTreeMap::new();
    for (limit, value) in args.dict("limits")? {
        if !is_name(&limit) {
            let message = format!("{limit:?} is not a valid name for a limit");
            return Err(Fault::new("name", message)
                .help("use up to 64 letters, digits, `_` and `-`, and begin with a letter or `_`")
                .arg("limits"));
        }
        let slots = int(value).and_then(|slots| u32::try_from(slots).ok());
        let Some(slots) = slots.filter(|slots| (1..=MAX_SLOTS).contains(slots)) else {
            let message = format!(
                "the slots of limit `{limit}` must be an integer from 1 to {MAX_SLOTS}, not {}",
                describe(value)
            );
            return Err(Fault::new("value", message)
                .help(format!("write limits = {{\"{limit}\": 1}}"))
                .arg("limits"));
        };
        limits.insert(limit, slots);
    }
    let (message, help) = match kind {
        StepKind::Noop => (
            "noop() runs nothing, so it needs no limit",
            "remove `limits`",
        ),
        StepKind::Workflow { definition, .. } if definition.uses_limits() => (
            "steps of the inner workflow have limits too, so the two could wait for each other",
            "set `limits` in one of the two workflows",
        ),
        _ => return Ok(limits),
    };
    match limits.is_empty() {
        true => Ok(limits),
        false => Err(Fault::new("arguments", message).help(help).arg("limits")),
    }
}

/// Reads the argument `max_runs` of a workflow.
pub(super) fn max_runs(args: &Arguments<'_>) -> Result<Option<u32>, Fault> {
    let max_runs = args.integer("max_runs", 1)?;
    if let Some(count) = max_runs.filter(|count| *count > MAX_SLOTS) {
        let message = format!("`max_runs` can be at most {MAX_SLOTS}, not {count}");
        return Err(Fault::new("value", message)
            .help("remove `max_runs` to start all runs at once")
            .arg("max_runs"));
    }
    Ok(max_runs)
}
