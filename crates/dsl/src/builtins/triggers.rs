//! `after(…)`, `on_signal(…)` and `on_artifact(…)`: events that start a registered workflow.

use meson_core::trigger::{EndState, Trigger};
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::starlark_module;
use starlark::values::tuple::UnpackTuple;
use starlark::values::{Value, ValueLike as _};

use crate::arguments::{Arguments, list, must_be};
use crate::fault::Fault;
use crate::suggest;
use crate::values::TriggerValue;

/// Reads the argument `triggers` of a workflow.
pub(super) fn triggers(args: &Arguments<'_>) -> Result<Vec<Trigger>, Fault> {
    let Some(value) = args.take("triggers") else {
        return Ok(Vec::new());
    };
    let items = list(value).unwrap_or_else(|| vec![value]);
    let trigger = |item: Value<'_>| {
        match item.downcast_ref::<TriggerValue>() {
            Some(TriggerValue(trigger)) => Ok(trigger.clone()),
            None => Err(must_be("type", "triggers", "a list of triggers", item)
                .help("write triggers = [after(\"prepare\"), on_signal(\"data-ready\"), on_artifact(\"model\")]")),
        }
    };
    items.into_iter().map(trigger).collect()
}

/// Reads the first argument: the name of a workflow, a signal or an artifact.
fn name(args: &Arguments<'_>, argument: &str) -> Result<String, Fault> {
    let name = args.required_string(argument)?;
    let is_alias = args.function() == "on_artifact" && meson_core::alias::split(&name).is_some();
    if is_alias || meson_core::ids::is_name(&name) {
        return Ok(name);
    }
    Err(Fault::new("name", format!("{name:?} is not a valid name"))
        .help("use up to 64 letters, digits, `_` and `-`, and begin with a letter or `_`")
        .arg(argument))
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Starts a run after each run of another workflow.
    fn after<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<TriggerValue> {
        let args = Arguments::new("after", &positional.items, named, 1)?;
        let workflow = name(&args, "workflow")?;
        let state = match args.string("state")? {
            None => EndState::default(),
            Some(text) => {
                let names = EndState::NAMES.map(|(name, _)| name);
                let found = EndState::NAMES.iter().find(|(name, _)| *name == text);
                let (_, state) = found.ok_or_else(|| {
                    Fault::new("value", format!("unknown state {text:?}"))
                        .maybe_help(suggest::remedy(&text, "the states are", &names))
                        .arg("state")
                })?;
                *state
            }
        };
        Ok(TriggerValue(Trigger::After { workflow, state }))
    }

    /// Starts a run for each signal.
    fn on_signal<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<TriggerValue> {
        let args = Arguments::new("on_signal", &positional.items, named, 1)?;
        Ok(TriggerValue(Trigger::Signal(name(&args, "name")?)))
    }

    /// Starts a run for each new artifact.
    fn on_artifact<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
    ) -> starlark::Result<TriggerValue> {
        let args = Arguments::new("on_artifact", &positional.items, named, 1)?;
        let name = name(&args, "name")?;
        Ok(TriggerValue(match args.string("owner")?.map(Into::into) {
            Some(owner) => Trigger::SharedArtifact { name, owner },
            None => Trigger::Artifact(name),
        }))
    }
}
