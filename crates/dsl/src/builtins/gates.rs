//! `wait_for` and `approval`: steps that wait for a signal, or for the decision of a person.

use std::collections::BTreeMap;

use meson_core::definition::{APPROVAL_OUTPUTS, Step, StepKind};
use meson_core::expression::{Expression, Template};
use starlark::collections::SmallMap;
use starlark::environment::GlobalsBuilder;
use starlark::eval::Evaluator;
use starlark::starlark_module;
use starlark::values::Value;
use starlark::values::tuple::UnpackTuple;

use super::common::positive_duration;
use super::site;
use crate::arguments::{Arguments, strip_braces};
use crate::fault::Fault;
use crate::model::StepDef;
use crate::session::context;
use crate::values::StepValue;

/// The answer if an approval has no choices.
const APPROVE: &str = "approve";

/// Creates a step that runs nothing.
pub(super) fn step(
    args: &Arguments<'_>,
    kind: StepKind,
    outputs: Vec<String>,
    inputs: BTreeMap<String, Template>,
    eval: &Evaluator<'_, '_, '_>,
) -> Result<StepValue, Fault> {
    let session = context(eval)?.session;
    let name = args.given_name("step")?;
    let step = Step {
        title: args.string("title")?.unwrap_or_default(),
        outputs,
        inputs,
        retries: Some(0),
        timeout: match kind {
            StepKind::Builtin(_) => None,
            _ => positive_duration(args, "timeout")?,
        },
        ..Step::new("", kind)
    };
    let step = StepDef {
        id: session.next_id(),
        step,
        site: site(eval),
        name,
        cached: None,
    };
    Ok(StepValue(session.add_step(step)?))
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Waits for a signal.
    fn wait_for<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("wait_for", &positional.items, named, 1)?;
        args.required("signal")?;
        let condition = args.string("where")?;
        let kind = StepKind::Signal {
            name: args.template("signal")?.unwrap_or_default(),
            condition: condition.map(|text| Expression(strip_braces(&text).to_owned())),
        };
        let outputs = args.names("outputs")?;
        Ok(step(&args, kind, outputs, BTreeMap::new(), eval)?)
    }

    /// Waits for the decision of a person.
    fn approval<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<StepValue> {
        let args = Arguments::new("approval", &positional.items, named, 1)?;
        args.required("message")?;
        let mut choices = args.strings("choices")?;
        if choices.is_empty() {
            choices.push(APPROVE.to_owned());
        }
        let kind = StepKind::Approval {
            message: args.template("message")?.unwrap_or_default(),
            choices,
        };
        let outputs = APPROVAL_OUTPUTS.map(str::to_owned).to_vec();
        Ok(step(&args, kind, outputs, BTreeMap::new(), eval)?)
    }
}
