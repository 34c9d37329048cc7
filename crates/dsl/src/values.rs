//! The Starlark types of the language: steps, outputs, parameters, artifacts, flows and workflows.

#![expect(
    unsafe_code,
    reason = "starlark's derive of ProvidesStaticType writes an unsafe impl"
)]

use std::fmt::{self, Display};
use std::sync::Arc;

use allocative::Allocative;
use meson_core::definition::{Items, Join, ProducedArtifact};
use meson_core::matching::Gang;
use meson_core::resources::Resources;
use meson_core::schedule::Schedule;
use meson_core::sizing::Auto;
use meson_core::trigger::Trigger;
use starlark::any::ProvidesStaticType;
use starlark::codemap::FileSpan;
use starlark::eval::Evaluator;
use starlark::starlark_simple_value;
use starlark::values::list::ListRef;
use starlark::values::{
    Heap, NoSerialize, StarlarkPagablePanic, StarlarkValue, Value, ValueLike as _, starlark_value,
};

use crate::fault::Fault;
use crate::flow::{Child, Flow, WorkflowDef};
use crate::model::{ParamDef, StepDef, placeholder};

macro_rules! value {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Debug, ProvidesStaticType, NoSerialize, Allocative, StarlarkPagablePanic)]
        pub(crate) struct $name(#[allocative(skip)] pub(crate) $inner);
        starlark_simple_value!($name);
    };
}

value! {
    /// The result of a step function, like `python(…)`.
    StepValue(Arc<StepDef>)
}
value! {
    /// `step.output`, as a CEL expression. Its placeholder also identifies a step whose name is not unique.
    ReferenceValue(String)
}
value! {
    /// The result of `param(…)`.
    ParamValue(Arc<ParamDef>)
}
value! {
    /// A loop variable, or a part of its value, as a CEL expression. A function in `for_each` gets it as an argument.
    ItemValue(String)
}
value! {
    /// The result of `zip(name = list, …)`.
    ZipValue(Vec<(String, Items)>)
}
value! {
    /// The result of `artifact(…)`.
    ArtifactValue(ProducedArtifact)
}
value! {
    /// The result of `auto(…)`.
    AutoValue((Resources, Auto))
}
value! {
    /// The result of `gang(…)`.
    GangValue(Gang)
}
value! {
    /// The result of `cron(…)` and `every(…)`.
    ScheduleValue(Schedule)
}
value! {
    /// The result of `secret(…)`: the name of the secret.
    SecretValue(String)
}
value! {
    /// The result of `after(…)`, `on_signal(…)` and `on_artifact(…)`.
    TriggerValue(Trigger)
}
value! {
    /// The result of `uniform(…)`, `log_uniform(…)` and `integers(…)`.
    RangeValue(crate::sampling::Range)
}
value! {
    /// The result of `>>`, `|` and the flow functions.
    FlowValue(Arc<Flow>)
}
value! {
    /// The result of `workflow(…)`.
    WorkflowValue(Arc<WorkflowDef>)
}

impl Display for StepValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<step {}>", self.0.name().unwrap_or("unnamed"))
    }
}

impl Display for ReferenceValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "${{{{ {} }}}}", self.0)
    }
}

impl Display for ParamValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "${{{{ {} }}}}", self.0.expression())
    }
}

impl Display for ItemValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "${{{{ {} }}}}", self.0)
    }
}

impl Display for ZipValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.0.iter().map(|(name, _)| name.as_str()).collect();
        write!(f, "<zip of {}>", names.join(", "))
    }
}

impl Display for ArtifactValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<artifact {}>", self.0.name)
    }
}

impl Display for AutoValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (resources, auto) = &self.0;
        write!(f, "<resources from {} to {}>", resources.mem, auto.max_mem)
    }
}

impl Display for GangValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<gang of {} tasks>", self.0.tasks)
    }
}

impl Display for ScheduleValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<schedule>")
    }
}

/// The variable that an expression reads if a text contains a secret. The compiler refuses it.
pub(crate) const SECRET_IN_TEXT: &str = "__meson_secret__";

impl Display for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "${{{{ {SECRET_IN_TEXT} }}}}")
    }
}

impl Display for TriggerValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<trigger {}>", self.0)
    }
}

impl Display for RangeValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<range of a search>")
    }
}

impl Display for FlowValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<flow>")
    }
}

impl Display for WorkflowValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<workflow {}>", self.0.definition.name)
    }
}

/// `flow >>= step`. The places of both sides are unknown.
fn then<'v>(left: Arc<Flow>, right: Value<'v>, heap: Heap<'v>) -> starlark::Result<Value<'v>> {
    let right = child(right, None)?;
    Ok(heap.alloc(FlowValue(Flow::then(&Child::from(left), &right)?)))
}

fn in_parallel<'v>(
    left: Arc<Flow>,
    right: Value<'v>,
    heap: Heap<'v>,
) -> starlark::Result<Value<'v>> {
    let right = child(right, None)?;
    Ok(heap.alloc(FlowValue(Flow::in_parallel(&Child::from(left), &right)?)))
}

#[starlark_value(type = "step")]
impl<'v> StarlarkValue<'v> for StepValue {
    fn get_attr(&self, attribute: &str, heap: Heap<'v>) -> Option<Value<'v>> {
        self.has_attr(attribute, heap).then(|| {
            let step = placeholder("step", self.0.id);
            heap.alloc(ReferenceValue(format!("{step}.{attribute}")))
        })
    }

    fn has_attr(&self, attribute: &str, _heap: Heap<'v>) -> bool {
        self.0.step.output_names().any(|output| output == attribute)
    }

    fn dir_attr(&self) -> Vec<String> {
        self.0.step.output_names().map(str::to_owned).collect()
    }

    fn export_as(
        &self,
        variable_name: &str,
        _eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<()> {
        // Only the first variable sets the name. Later ones are aliases.
        let _ = self.0.name.set(variable_name.to_owned());
        Ok(())
    }

    fn right_shift(&self, other: Value<'v>, heap: Heap<'v>) -> starlark::Result<Value<'v>> {
        then(Flow::step(Arc::clone(&self.0)), other, heap)
    }

    fn bit_or(&self, other: Value<'v>, heap: Heap<'v>) -> starlark::Result<Value<'v>> {
        in_parallel(Flow::step(Arc::clone(&self.0)), other, heap)
    }
}

#[starlark_value(type = "flow")]
impl<'v> StarlarkValue<'v> for FlowValue {
    fn get_attr(&self, attribute: &str, heap: Heap<'v>) -> Option<Value<'v>> {
        StepValue(self.0.last_step()?).get_attr(attribute, heap)
    }

    fn has_attr(&self, attribute: &str, heap: Heap<'v>) -> bool {
        let step = self.0.last_step().map(StepValue);
        step.is_some_and(|step| step.has_attr(attribute, heap))
    }

    fn right_shift(&self, other: Value<'v>, heap: Heap<'v>) -> starlark::Result<Value<'v>> {
        then(Arc::clone(&self.0), other, heap)
    }

    fn bit_or(&self, other: Value<'v>, heap: Heap<'v>) -> starlark::Result<Value<'v>> {
        in_parallel(Arc::clone(&self.0), other, heap)
    }
}

/// `"--in=" + step.output`.
fn concat<'v>(
    left: Option<&str>,
    right: Option<&str>,
    heap: Heap<'v>,
) -> Option<starlark::Result<Value<'v>>> {
    Some(Ok(heap.alloc(format!("{}{}", left?, right?))))
}

#[starlark_value(type = "loop_variable")]
impl<'v> StarlarkValue<'v> for ItemValue {
    fn get_attr(&self, attribute: &str, heap: Heap<'v>) -> Option<Value<'v>> {
        Some(heap.alloc(Self(format!("{}.{attribute}", self.0))))
    }

    fn has_attr(&self, _attribute: &str, _heap: Heap<'v>) -> bool {
        true
    }

    fn add(&self, rhs: Value<'v>, heap: Heap<'v>) -> Option<starlark::Result<Value<'v>>> {
        concat(Some(&self.to_string()), rhs.unpack_str(), heap)
    }

    fn radd(&self, lhs: Value<'v>, heap: Heap<'v>) -> Option<starlark::Result<Value<'v>>> {
        concat(lhs.unpack_str(), Some(&self.to_string()), heap)
    }
}

#[starlark_value(type = "zip")]
impl<'v> StarlarkValue<'v> for ZipValue {}

#[starlark_value(type = "output")]
impl<'v> StarlarkValue<'v> for ReferenceValue {
    fn add(&self, rhs: Value<'v>, heap: Heap<'v>) -> Option<starlark::Result<Value<'v>>> {
        concat(Some(&self.to_string()), rhs.unpack_str(), heap)
    }

    fn radd(&self, lhs: Value<'v>, heap: Heap<'v>) -> Option<starlark::Result<Value<'v>>> {
        concat(lhs.unpack_str(), Some(&self.to_string()), heap)
    }
}

#[starlark_value(type = "param")]
impl<'v> StarlarkValue<'v> for ParamValue {
    fn export_as(
        &self,
        variable_name: &str,
        _eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<()> {
        let _ = self.0.name.set(variable_name.to_owned());
        Ok(())
    }

    fn add(&self, rhs: Value<'v>, heap: Heap<'v>) -> Option<starlark::Result<Value<'v>>> {
        concat(Some(&self.to_string()), rhs.unpack_str(), heap)
    }

    fn radd(&self, lhs: Value<'v>, heap: Heap<'v>) -> Option<starlark::Result<Value<'v>>> {
        concat(lhs.unpack_str(), Some(&self.to_string()), heap)
    }
}

#[starlark_value(type = "artifact")]
impl<'v> StarlarkValue<'v> for ArtifactValue {}

#[starlark_value(type = "resources")]
impl<'v> StarlarkValue<'v> for AutoValue {}

#[starlark_value(type = "gang")]
impl<'v> StarlarkValue<'v> for GangValue {}

#[starlark_value(type = "schedule")]
impl<'v> StarlarkValue<'v> for ScheduleValue {}

#[starlark_value(type = "secret")]
impl<'v> StarlarkValue<'v> for SecretValue {
    fn add(&self, rhs: Value<'v>, heap: Heap<'v>) -> Option<starlark::Result<Value<'v>>> {
        concat(Some(&self.to_string()), rhs.unpack_str(), heap)
    }

    fn radd(&self, lhs: Value<'v>, heap: Heap<'v>) -> Option<starlark::Result<Value<'v>>> {
        concat(lhs.unpack_str(), Some(&self.to_string()), heap)
    }
}

#[starlark_value(type = "trigger")]
impl<'v> StarlarkValue<'v> for TriggerValue {}

#[starlark_value(type = "search_range")]
impl<'v> StarlarkValue<'v> for RangeValue {}

#[starlark_value(type = "workflow")]
impl<'v> StarlarkValue<'v> for WorkflowValue {}

/// Returns whether `value` is a step, a flow, or a list with one of them.
pub(crate) fn is_flow(value: Value<'_>) -> bool {
    match value.get_type() {
        "step" | "flow" => true,
        "list" => ListRef::from_value(value).is_some_and(|list| list.iter().any(is_flow)),
        _ => false,
    }
}

/// Converts a step, a flow or a list of them. The parts of a list run at the same time.
pub(crate) fn child(value: Value<'_>, at: Option<FileSpan>) -> Result<Child, Fault> {
    let flow = if let Some(step) = value.downcast_ref::<StepValue>() {
        Flow::step(Arc::clone(&step.0))
    } else if let Some(flow) = value.downcast_ref::<FlowValue>() {
        Arc::clone(&flow.0)
    } else if let Some(list) = ListRef::from_value(value) {
        if list.is_empty() {
            return Err(Fault::new("value", "the list has no steps")
                .help("add a step, or remove the list from the flow"));
        }
        let parts = list.iter().map(|part| child(part, at.clone()));
        Flow::parallel(&parts.collect::<Result<Vec<_>, _>>()?, Join::All)?
    } else {
        return Err(not_a_flow(value));
    };
    Ok(Child { flow, at })
}

fn not_a_flow(value: Value<'_>) -> Fault {
    let fault = Fault::new(
        "type",
        format!("a flow consists of steps, but this is {}", describe(value)),
    );
    match value.get_type() {
        "workflow" => fault.help("run it as a step: run_workflow(that_workflow, params = {…})"),
        "function" => fault.help("call the function; it returns a step"),
        "tuple" => fault.help("write a list, like [a, b]"),
        "output" => fault.help("use the step instead of its output"),
        "string" => fault.help("write the step's variable, without quotes"),
        _ => fault.help("join steps with `>>` and `|`"),
    }
}

/// Describes `value` for an error message.
pub(crate) fn describe(value: Value<'_>) -> String {
    match value.get_type() {
        "string" => {
            let text = value.unpack_str().unwrap_or_default();
            let short: String = text.chars().take(40).collect();
            format!("the string {short:?}")
        }
        "int" | "float" => format!("the number {value}"),
        "bool" => format!("{value}"),
        "NoneType" => "None".to_owned(),
        "list" => "a list".to_owned(),
        "tuple" => "a tuple".to_owned(),
        "dict" => "a dict".to_owned(),
        "output" => "an output of a step".to_owned(),
        "step" => "a step".to_owned(),
        "param" => "a parameter".to_owned(),
        "loop_variable" => "a loop variable".to_owned(),
        "zip" => "the result of zip()".to_owned(),
        other => format!("a {other}"),
    }
}
