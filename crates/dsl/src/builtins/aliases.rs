//! `alias` and `promote`: steps that read and move an alias like `model@champion`.

use std::collections::BTreeMap;

use meson_core::alias::{REMEDY, split};
use meson_core::definition::{Builtin, StepKind};
use meson_core::expression::Template;
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::eval::Evaluator;
use starlark::starlark_module;
use starlark::values::Value;
use starlark::values::tuple::UnpackTuple;

use super::gates::step;
use crate::arguments::Arguments;
use crate::fault::Fault;
use crate::values::StepValue;

fn alias_step(
    args: &Arguments<'_>,
    kind: fn(String) -> Builtin,
    input: Option<Template>,
    eval: &Evaluator<'_, '_, '_>,
) -> Result<StepValue, Fault> {
    let alias = args.required_string("alias")?;
    if split(&alias).is_none() {
        return Err(Fault::new("name", format!("{alias:?} is not an alias"))
            .help(REMEDY)
            .arg("alias"));
    }
    let builtin = kind(alias);
    let outputs = builtin.outputs().iter().map(ToString::to_string).collect();
    let inputs = BTreeMap::from_iter(input.map(|it| (Builtin::INPUT.to_owned(), it)));
    step(args, StepKind::Builtin(builtin), outputs, inputs, eval)
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Reads the version that an alias names.
    fn alias<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("alias", &positional.items, named, 1)?;
        Ok(alias_step(&args, Builtin::Alias, None, eval)?)
    }

    /// Lets an alias name a file that a step has returned.
    fn promote<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("promote", &positional.items, named, 2)?;
        let file = args.required_template("file")?;
        Ok(alias_step(&args, Builtin::Promote, Some(file), eval)?)
    }
}
