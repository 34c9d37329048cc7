//! `gang(…)`: a step of several equal tasks that start together.

use meson_core::matching::Gang;
use meson_core::validate::MAX_GANG;
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::starlark_module;
use starlark::values::tuple::UnpackTuple;
use starlark::values::{Value, ValueLike as _};

use crate::arguments::{Arguments, must_be};
use crate::fault::Fault;
use crate::values::GangValue;

/// Reads the argument `gang` of a step.
pub(super) fn gang(args: &Arguments<'_>) -> Result<Gang, Fault> {
    let Some(value) = args.take("gang") else {
        return Ok(Gang::default());
    };
    match value.downcast_ref::<GangValue>() {
        Some(GangValue(gang)) => Ok(gang.clone()),
        None => Err(must_be("type", "gang", "gang(…)", value).help("write gang = gang(tasks = 4)")),
    }
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Describes a step of several equal tasks.
    fn gang<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<GangValue> {
        let args = Arguments::new("gang", &positional.items, named, 1)?;
        args.required("tasks")?;
        let tasks = args.integer("tasks", 0)?.unwrap_or(1);
        if tasks < 2 {
            return Err(Fault::new(
                "value",
                format!("a gang needs at least 2 tasks, not {tasks}"),
            )
            .help(format!("remove `gang`, or set `tasks` to 2 to {MAX_GANG}"))
            .arg("tasks")
            .into());
        }
        if tasks > MAX_GANG {
            return Err(Fault::new(
                "value",
                format!("a gang can have at most {MAX_GANG} tasks, not {tasks}"),
            )
            .help("use for_each(...) if the tasks do not have to run at the same time")
            .arg("tasks")
            .into());
        }
        Ok(GangValue(Gang {
            tasks,
            distinct_agents: args.boolean("distinct_agents")?,
            same_zone: args.boolean("same_zone")?,
        }))
    }
}
