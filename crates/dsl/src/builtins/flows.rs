//! The flow functions: `sequence`, `parallel`, `for_each` with `zip`, `when` and `repeat`.

use meson_core::definition::{Carried, Items, Join, NodeKind};
use meson_core::expression::Expression;
use meson_core::ids::NodeId;
use meson_core::search::Search;
use starlark::codemap::FileSpan;
use starlark::collections::SmallMap;
use starlark::docs::{DocItem, DocMember};
use starlark::environment::GlobalsBuilder;
use starlark::eval::Evaluator;
use starlark::starlark_module;
use starlark::values::tuple::UnpackTuple;
use starlark::values::{Heap, Value, ValueLike as _};

use super::operators::original;
use super::site;
use crate::arguments::{
    Arguments, expression, json, list, must_be, number, reference, strip_braces,
};
use crate::fault::{Fault, Focus};
use crate::flow::{Child, Flow, Function};
use crate::locate::locate;
use crate::names::check_name;
use crate::session::context;
use crate::suggest;
use crate::values::{FlowValue, ItemValue, ZipValue, child, describe};

/// Default of `max_rounds`.
const DEFAULT_ROUNDS: u32 = 10;
/// The id of a child until `lower` sets it.
const UNSET: NodeId = NodeId(0);

fn place(eval: &Evaluator<'_, '_, '_>, focus: &Focus) -> Result<FileSpan, Fault> {
    Ok(locate(context(eval)?.session, &site(eval), focus))
}

/// Reads the arguments of `sequence(...)` and `parallel(...)`.
fn parts<'v>(values: &[Value<'v>], eval: &Evaluator<'v, '_, '_>) -> Result<Vec<Child>, Fault> {
    values
        .iter()
        .enumerate()
        .map(|(n, value)| {
            let focus = Focus::Position(n);
            child(*value, Some(place(eval, &focus)?)).map_err(|fault| fault.on(focus))
        })
        .collect()
}

fn body<'v>(
    args: &Arguments<'v>,
    name: &str,
    eval: &Evaluator<'v, '_, '_>,
) -> Result<Child, Fault> {
    let value = args.required(name)?;
    let at = place(eval, &Focus::Argument(name.to_owned()))?;
    child(value, Some(at)).map_err(|fault| fault.arg(name))
}

/// Returns the result of a flow function. `parts` are the flows that it contains.
fn function(
    node: NodeKind,
    parts: Vec<Child>,
    search: Option<Search>,
    eval: &Evaluator<'_, '_, '_>,
) -> Result<FlowValue, Fault> {
    let flow = Flow::function(Function {
        node,
        parts,
        search,
        site: site(eval),
    })?;
    context(eval)?.session.add_flow(&flow);
    Ok(FlowValue(flow))
}

fn condition<'v>(args: &Arguments<'v>, name: &str) -> Result<Expression, Fault> {
    let value = args.required(name)?;
    expression(value)
        .filter(|text| !text.is_empty())
        .map(Expression)
        .ok_or_else(|| {
            must_be("type", name, "an expression or an output of a step", value).help(format!(
                "write {name} = \"check.ok && check.rmse < 0.9\" or {name} = check.ok"
            ))
        })
}

/// Reads `carry`: the first and the next value of each variable.
fn carry(args: &Arguments<'_>) -> Result<Vec<Carried>, Fault> {
    let expression = |value: Value<'_>| match (reference(value), value.unpack_str()) {
        (Some(reference), _) => Some(reference),
        (None, Some(text)) if strip_braces(text) != text.trim() => {
            Some(strip_braces(text).to_owned())
        }
        (None, _) => json(value).map(|json| json.to_string()),
    };
    let read = |(name, pair): (String, Value<'_>)| {
        check_name("variable", &name).map_err(|fault| fault.arg("carry"))?;
        let pair = list(pair).unwrap_or_default().into_iter().map(expression);
        match &pair.collect::<Vec<_>>()[..] {
            [Some(first), Some(next)] => Ok(Carried {
                name,
                first: Expression(first.clone()),
                next: Expression(next.clone()),
            }),
            _ => Err(Fault::new(
                "type",
                format!("`{name}` needs its first and its next value"),
            )
            .help(format!("write carry = {{\"{name}\": (0, advance.state)}}"))
            .arg("carry")),
        }
    };
    args.dict("carry")?.into_iter().map(read).collect()
}

/// The arguments of a Starlark function.
struct Parameters {
    /// The names, and whether each has a default.
    names: Vec<(String, bool)>,
    /// Whether it also takes arguments with other names.
    takes_others: bool,
}

/// Returns the arguments of the function in `do`. `None`: `do` is a step or a flow.
fn parameters(value: Value<'_>) -> Option<Parameters> {
    let DocItem::Member(DocMember::Function(function)) = value.documentation() else {
        return None;
    };
    let names = function.params.regular_params();
    Some(Parameters {
        names: names
            .map(|param| (param.name.clone(), param.default_value.is_some()))
            .collect(),
        takes_others: function.params.kwargs.is_some(),
    })
}

/// Returns the argument that a function gets from a single list.
fn only_argument(names: Vec<(String, bool)>) -> Result<String, Fault> {
    let required = names.iter().filter(|(_, has_default)| !has_default);
    match &required.map(|(name, _)| name).collect::<Vec<_>>()[..] {
        [name] => return Ok((*name).clone()),
        [] if names.len() == 1 => return Ok(names[0].0.clone()),
        _ => {}
    }
    let names: Vec<String> = names.into_iter().map(|(name, _)| name).collect();
    let message = format!(
        "a single list fills one argument, but the function takes {}: {}",
        names.len(),
        names.join(", ")
    );
    Err(Fault::new("arguments", message)
        .help("name the lists: {\"x\": …, \"y\": …} for all combinations, or zip(x = …, y = …) for pairs")
        .arg("over"))
}

/// Reads `over`: the loop variables and their lists, and whether they were in a `zip`.
fn loop_variables<'v>(
    args: &Arguments<'v>,
    heap: Heap<'v>,
) -> Result<(Vec<(String, Items)>, bool), Fault> {
    let value = args.required("over")?;
    if let Some(zip) = value.downcast_ref::<ZipValue>() {
        return Ok((zip.0.clone(), true));
    }
    if value.get_type() == "dict" {
        return Ok((grid(args, heap)?, false));
    }
    let name = match args.take("do").and_then(parameters) {
        Some(Parameters { names, .. }) => only_argument(names)?,
        None => {
            let message = format!(
                "`over` of for_each() must name its loop variables, but this is {}",
                describe(value)
            );
            return Err(Fault::new("type", message)
                .help("write {\"region\": …}, or use a function: for_each(…, lambda region: fit(region))")
                .arg("over"));
        }
    };
    check_name("loop variable", &name).map_err(|fault| fault.arg("do"))?;
    let items = items(&name, value, heap).map_err(|fault| fault.arg("over"))?;
    Ok((vec![(name, items)], false))
}

/// Calls the function in `do` once, with the loop variables as its arguments.
fn called_body<'v>(
    function: Value<'v>,
    parameters: &Parameters,
    over: &[(String, Items)],
    eval: &mut Evaluator<'v, '_, '_>,
) -> starlark::Result<Child> {
    let Parameters {
        names,
        takes_others,
    } = parameters;
    let variables: Vec<&str> = over.iter().map(|(name, _)| name.as_str()).collect();
    let unknown = variables
        .iter()
        .find(|name| !takes_others && !names.iter().any(|(known, _)| known == *name));
    if let Some(unknown) = unknown {
        let names: Vec<&str> = names.iter().map(|(name, _)| name.as_str()).collect();
        let message = format!("the function has no argument for the loop variable `{unknown}`");
        return Err(Fault::new("arguments", message)
            .maybe_help(suggest::remedy(unknown, "its arguments are", &names))
            .arg("do")
            .into());
    }
    let missing = names
        .iter()
        .find(|(name, has_default)| !has_default && !variables.contains(&name.as_str()));
    if let Some((missing, _)) = missing {
        let message = format!("the function needs `{missing}`, which is not a loop variable");
        return Err(Fault::new("arguments", message)
            .help(format!(
                "the loop variables are: {}; add `{missing}` to them, or give the argument a default",
                variables.join(", ")
            ))
            .arg("do")
            .into());
    }
    let at = place(eval, &Focus::Argument("do".to_owned()))?;
    let heap = eval.heap();
    let values = variables
        .iter()
        .map(|name| (*name, heap.alloc(ItemValue((*name).to_owned()))));
    let body = eval.eval_function(function, &[], &values.collect::<Vec<_>>())?;
    if body.is_none() {
        return Err(Fault::new("type", "the function returns nothing")
            .help("add `return` before the step")
            .arg("do")
            .into());
    }
    Ok(child(body, Some(at)).map_err(|fault| fault.arg("do"))?)
}

/// Reads a dict of loop variables and their lists.
fn grid<'v>(args: &Arguments<'v>, heap: Heap<'v>) -> Result<Vec<(String, Items)>, Fault> {
    let entries = args.dict("over")?;
    if entries.is_empty() {
        return Err(
            Fault::new("value", "`over` is empty, but the loop needs a variable")
                .help("write over = {\"region\": wrangle.regions} or over = {\"x\": [1, 2, 3]}")
                .arg("over"),
        );
    }
    let mut variables = Vec::new();
    for (name, value) in entries {
        let key = Focus::Text(format!("\"{name}\""));
        check_name("loop variable", &name).map_err(|fault| fault.on(key.clone()))?;
        let items = items(&name, value, heap).map_err(|fault| match fault.focus {
            Focus::Call => fault.on(key),
            _ => fault,
        })?;
        variables.push((name, items));
    }
    Ok(variables)
}

/// Reads the values of a loop variable.
pub(super) fn items<'v>(name: &str, value: Value<'v>, heap: Heap<'v>) -> Result<Items, Fault> {
    if let Some(items) = list(value) {
        return literal(name, &items);
    }
    if value.get_type() == "range" {
        let numbers = value
            .iterate(heap)
            .map_err(|error| Fault::new("evaluation", error.to_string()))?;
        return literal(name, &numbers.collect::<Vec<_>>());
    }
    if let Some(reference) = reference(value) {
        return Ok(Items::Computed(Expression(reference)));
    }
    let text = value.unpack_str();
    if let Some(text) = text.filter(|text| strip_braces(text) != text.trim()) {
        return Ok(Items::Computed(Expression(strip_braces(text).to_owned())));
    }
    let message = format!(
        "the values of `{name}` must be a list or an output of a step, not {}",
        describe(value)
    );
    Err(Fault::new("type", message)
        .help("write a list like [1, 2, 3], step.output or \"${{ expression }}\""))
}

fn literal(name: &str, items: &[Value<'_>]) -> Result<Items, Fault> {
    let items = items.iter().map(|item| {
        json(*item).ok_or_else(|| {
            Fault::new(
                "type",
                format!(
                    "the list of `{name}` can only contain plain data, not {}",
                    describe(*item)
                ),
            )
            .help("use numbers, strings, lists and dicts; or replace the whole list by one output that is a list")
            .arg("over")
        })
    });
    Ok(Items::Literal(items.collect::<Result<_, _>>()?))
}

/// Reads `max_failures`: a share from 0 to 1, or a percentage like `"10%"`.
fn max_failures(args: &Arguments<'_>) -> Result<f64, Fault> {
    let Some(value) = args.take("max_failures") else {
        return Ok(0.0);
    };
    let share = match value.unpack_str() {
        Some(text) => text
            .trim()
            .strip_suffix('%')
            .and_then(|n| n.trim().parse::<f64>().ok())
            .map(|n| n / 100.0),
        None => number(value),
    };
    share
        .filter(|share| (0.0..=1.0).contains(share))
        .ok_or_else(|| {
            must_be(
                "value",
                "max_failures",
                "a share from 0 to 1 or a percentage",
                value,
            )
            .help("write max_failures = 0.1 or max_failures = \"10%\"")
        })
}

/// Returns the loop of `for_each` or `search`.
pub(super) fn loop_over<'v>(
    args: &Arguments<'v>,
    over: Vec<(String, Items)>,
    zip: bool,
    search: Option<Search>,
    eval: &mut Evaluator<'v, '_, '_>,
) -> starlark::Result<FlowValue> {
    let called = args.required("do")?;
    let body = match parameters(called) {
        Some(parameters) => called_body(called, &parameters, &over, eval)?,
        None => body(args, "do", eval)?,
    };
    let node = NodeKind::ForEach {
        over,
        zip,
        body: UNSET,
        max_parallel: args.integer("max_parallel", 1)?,
        max_failures: max_failures(args)?,
    };
    Ok(function(node, vec![body], search, eval)?)
}

#[starlark_module]
pub(super) fn functions(builder: &mut GlobalsBuilder) {
    /// Runs the parts in order, like `>>`.
    fn sequence<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<FlowValue> {
        Ok(FlowValue(Flow::sequence(&parts(&positional.items, eval)?)?))
    }

    /// Runs the parts at the same time, like `|`.
    fn parallel<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        join: Option<Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<FlowValue> {
        let join = match join.map(|join| (join, join.unpack_str())) {
            None | Some((_, Some("all"))) => Join::All,
            Some((_, Some("any"))) => Join::Any,
            Some((join, _)) => {
                return Err(must_be("value", "join", "\"all\" or \"any\"", join)
                    .help("\"all\" waits for every branch; \"any\" waits for the first branch that succeeds")
                    .into());
            }
        };
        let parts = parts(&positional.items, eval)?;
        if parts.is_empty() {
            return Err(
                Fault::new("arguments", "parallel() needs at least one branch")
                    .help("write parallel(a, b)")
                    .into(),
            );
        }
        Ok(FlowValue(Flow::parallel(&parts, join)?))
    }

    /// Runs the body once for each value of a list, for each combination of several lists, or for each pair of a `zip`.
    fn for_each<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<FlowValue> {
        let args = Arguments::new("for_each", &positional.items, named, 2)?;
        let (over, zip) = loop_variables(&args, eval.heap())?;
        loop_over(&args, over, zip, None, eval)
    }

    /// Pairs the values of several lists by their position, for `for_each`. Lists without a name get Starlark's `zip`.
    fn zip<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<Value<'v>> {
        if named.is_empty() {
            let original = original("__meson_zip", eval)?;
            return eval.eval_function(original, &positional.items, &[]);
        }
        if !positional.items.is_empty() {
            return Err(Fault::new("arguments", "some lists of zip() have no name")
                .help("name all lists: zip(region = …, depth = …)")
                .on(Focus::Position(0))
                .into());
        }
        let mut variables: Vec<(String, Items)> = Vec::new();
        let mut stated: Option<(String, usize)> = None;
        for (name, value) in named {
            check_name("loop variable", &name)
                .map_err(|fault| fault.on(Focus::Keyword(name.clone())))?;
            let items = items(&name, value, eval.heap()).map_err(|fault| fault.arg(&name))?;
            if let Items::Literal(values) = &items {
                let (first, len) = stated.get_or_insert_with(|| (name.clone(), values.len()));
                if values.len() != *len {
                    let message = format!(
                        "zip() needs lists of the same length, but `{first}` has {len} values and `{name}` has {}",
                        values.len()
                    );
                    return Err(Fault::new("lengths", message)
                        .help("correct one of the lists; for all combinations, write a dict: for_each({…}, …)")
                        .arg(&name)
                        .into());
                }
            }
            variables.push((name, items));
        }
        Ok(eval.heap().alloc(ZipValue(variables)))
    }

    /// Runs one of two branches.
    fn when<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<FlowValue> {
        let args = Arguments::new("when", &positional.items, named, 3)?;
        let cond = condition(&args, "cond")?;
        let mut parts = vec![body(&args, "then", eval)?];
        if args.take("otherwise").is_some() {
            parts.push(body(&args, "otherwise", eval)?);
        }
        let node = NodeKind::When {
            cond,
            then: UNSET,
            otherwise: None,
        };
        Ok(function(node, parts, None, eval)?)
    }

    /// Runs the body again until a condition is true.
    fn repeat<'v>(
        #[starlark(args)] positional: UnpackTuple<Value<'v>>,
        #[starlark(kwargs)] named: SmallMap<String, Value<'v>>,
        eval: &mut Evaluator<'v, '_, '_>,
    ) -> starlark::Result<FlowValue> {
        let args = Arguments::new("repeat", &positional.items, named, 2)?;
        let body = body(&args, "do", eval)?;
        let node = NodeKind::Repeat {
            body: UNSET,
            until: condition(&args, "until")?,
            max_rounds: args.integer("max_rounds", 1)?.unwrap_or(DEFAULT_ROUNDS),
            carry: carry(&args)?,
        };
        Ok(function(node, vec![body], None, eval)?)
    }
}
