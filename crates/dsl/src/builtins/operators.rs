//! The operators `>>`, `|`, `+`, `*` and `<<`, comparisons, and `range`.
//!
//! The parser replaces the operators by calls of these functions (see [`OPERATORS`](crate::source::OPERATORS)). They limit
//! the size of a result before it is created. Starlark checks its heap too rarely to stop `"x" * 1000000000`.

use starlark::codemap::FileSpan;
use starlark::environment::GlobalsBuilder;
use starlark::eval::Evaluator;
use starlark::starlark_module;
use starlark::values::Value;
use starlark::values::list::ListRef;
use starlark::values::tuple::{TupleRef, UnpackTuple};

use crate::arguments::int;
use crate::fault::{Fault, Focus};
use crate::flow::{Child, Flow};
use crate::session::context;
use crate::values::{FlowValue, child, is_flow};

/// Returns the length of a string (in bytes), list or tuple, and whether it is a string.
fn length(value: Value<'_>) -> Option<(usize, bool)> {
    if let Some(text) = value.unpack_str() {
        return Some((text.len(), true));
    }
    ListRef::from_value(value)
        .map(|list| list.content().len())
        .or_else(|| TupleRef::from_value(value).map(|tuple| tuple.content().len()))
        .map(|len| (len, false))
}

fn check(eval: &Evaluator<'_, '_, '_>, len: usize, text: bool) -> Result<(), Fault> {
    let limits = &context(eval)?.session.options.limits;
    let (limit, unit) = if text {
        (limits.text_bytes, "bytes")
    } else {
        (limits.elements, "elements")
    };
    if len > limit {
        return Err(Fault::new(
            "memory",
            format!("the result would have {len} {unit}; at most {limit} are allowed"),
        )
        .help("a workflow file only describes steps; let a step write large data as an output"));
    }
    Ok(())
}

/// Returns both sides of `>>` or `|` as flows. `None`: neither side is a flow, so this is the operator for numbers.
fn operands<'v>(
    left: Value<'v>,
    right: Value<'v>,
    eval: &Evaluator<'v, '_, '_>,
) -> Result<Option<(Child, Child)>, Fault> {
    if !is_flow(left) && !is_flow(right) {
        return Ok(None);
    }
    let place = eval.call_stack_top_location();
    let (mut at_left, mut at_right) = (None, None);
    if let Some(place) = place {
        let index = context(eval)?.session.index(place.filename());
        if let Some((left, right)) = index.and_then(|index| index.operands(place.span)) {
            let at = |span| place.file.file_span(span);
            (at_left, at_right) = (Some(at(left)), Some(at(right)));
        }
    }
    let part = |value: Value<'v>, at: Option<FileSpan>| {
        child(value, at.clone()).map_err(|fault| match at {
            Some(at) => fault.on(Focus::Place(at)),
            None => fault,
        })
    };
    Ok(Some((part(left, at_left)?, part(right, at_right)?)))
}

/// Returns a function of Starlark that Meson replaces by its own.
pub(super) fn original<'v>(name: &str, eval: &Evaluator<'v, '_, '_>) -> Result<Value<'v>, Fault> {
    let mut globals = context(eval)?.session.globals.iter();
    let found = globals.find(|(known, _)| *known == name);
    found
        .map(|(_, value)| value.to_value())
        .ok_or_else(|| Fault::new("evaluation", format!("cannot find the function {name}")))
}

/// Refuses `region == "eu"` for a loop variable, an output or a parameter. Their values are not known before the workflow
/// runs, so the result would always be false.
fn check_known<'v>(left: Value<'v>, right: Value<'v>) -> Result<(), Fault> {
    let is_unknown =
        |value: Value<'_>| matches!(value.get_type(), "loop_variable" | "output" | "param");
    let (unknown, other) = match (is_unknown(left), is_unknown(right)) {
        (true, false) => (left, right),
        (false, true) => (right, left),
        _ => return Ok(()),
    };
    // Comparisons with None find out whether an optional argument was given.
    if !matches!(
        other.get_type(),
        "string" | "int" | "float" | "bool" | "list" | "tuple" | "dict"
    ) {
        return Ok(());
    }
    let text = unknown.to_str();
    let name = text.trim_start_matches("${{ ").trim_end_matches(" }}");
    // A step gets its name at the end of the file.
    let name = match name.split_once('.') {
        Some((step, output)) if step.starts_with("__meson") => &format!("STEP.{output}"),
        _ => name,
    };
    let message =
        format!("cannot compare `{name}` here: its value is only known when the workflow runs");
    let example = other
        .unpack_str()
        .map_or_else(|| "…".to_owned(), |text| format!("'{text}'"));
    Err(Fault::new("unknown-value", message).help(format!(
        "choose between steps with when(\"{name} == {example}\", …)"
    )))
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    fn __meson_then<'v>(
        #[starlark(require = pos)] left: Value<'v>,
        #[starlark(require = pos)] right: Value<'v>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<Value<'v>> {
        match operands(left, right, eval)? {
            Some((left, right)) => Ok(eval.heap().alloc(FlowValue(Flow::then(&left, &right)?))),
            None => left.right_shift(right, eval.heap()),
        }
    }

    fn __meson_or<'v>(
        #[starlark(require = pos)] left: Value<'v>,
        #[starlark(require = pos)] right: Value<'v>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<Value<'v>> {
        match operands(left, right, eval)? {
            Some((left, right)) => Ok(eval
                .heap()
                .alloc(FlowValue(Flow::in_parallel(&left, &right)?))),
            None => left.bit_or(right, eval.heap()),
        }
    }

    fn __meson_add<'v>(
        #[starlark(require = pos)] left: Value<'v>,
        #[starlark(require = pos)] right: Value<'v>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<Value<'v>> {
        if let (Some((a, text)), Some((b, _))) = (length(left), length(right)) {
            check(eval, a.saturating_add(b), text)?;
        }
        left.add(right, eval.heap())
    }

    fn __meson_mul<'v>(
        #[starlark(require = pos)] left: Value<'v>,
        #[starlark(require = pos)] right: Value<'v>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<Value<'v>> {
        for (long, times) in [(left, right), (right, left)] {
            if let (Some((len, text)), Some(times)) = (length(long), int(times)) {
                check(
                    eval,
                    len.saturating_mul(usize::try_from(times).unwrap_or(0)),
                    text,
                )?;
            }
        }
        left.mul(right, eval.heap())
    }

    fn __meson_shl<'v>(
        #[starlark(require = pos)] left: Value<'v>,
        #[starlark(require = pos)] right: Value<'v>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<Value<'v>> {
        if int(right).is_none_or(|bits| bits > 1024) {
            check(eval, usize::MAX, true)?;
        }
        left.left_shift(right, eval.heap())
    }

    fn __meson_eq<'v>(
        #[starlark(require = pos)] left: Value<'v>,
        #[starlark(require = pos)] right: Value<'v>,
    ) -> starlark::Result<bool> {
        check_known(left, right)?;
        left.equals(right)
    }

    fn __meson_ne<'v>(
        #[starlark(require = pos)] left: Value<'v>,
        #[starlark(require = pos)] right: Value<'v>,
    ) -> starlark::Result<bool> {
        check_known(left, right)?;
        Ok(!left.equals(right)?)
    }

    fn __meson_in<'v>(
        #[starlark(require = pos)] left: Value<'v>,
        #[starlark(require = pos)] right: Value<'v>,
    ) -> starlark::Result<bool> {
        check_known(left, right)?;
        right.is_in(left)
    }

    fn __meson_not_in<'v>(
        #[starlark(require = pos)] left: Value<'v>,
        #[starlark(require = pos)] right: Value<'v>,
    ) -> starlark::Result<bool> {
        check_known(left, right)?;
        Ok(!right.is_in(left)?)
    }

    /// `range(stop)`, `range(start, stop)` or `range(start, stop, step)`.
    fn range<'v>(
        #[starlark(args)] args: UnpackTuple<Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<Value<'v>> {
        let numbers: Vec<i64> = args.items.iter().filter_map(|arg| int(*arg)).collect();
        let (from, to, step) = match numbers[..] {
            [to] => (0, to, 1),
            [from, to] => (from, to, 1),
            [from, to, step] => (from, to, step),
            _ => (0, 0, 1),
        };
        if step != 0 {
            let span = if step > 0 {
                to.saturating_sub(from)
            } else {
                from.saturating_sub(to)
            };
            let len = span.max(0).unsigned_abs().div_ceil(step.unsigned_abs());
            check(eval, usize::try_from(len).unwrap_or(usize::MAX), false)?;
        }
        let original = original("__meson_range", eval)?;
        eval.eval_function(original, &args.items, &[])
    }
}
