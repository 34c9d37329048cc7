//! Checks names, numbers and sizes of each node.

use std::collections::BTreeSet;

use super::{MAX_ITERATIONS, MAX_ROUNDS, Problems, references, steps};
use crate::definition::{Items, NodeKind, StepKind};
use crate::ids::NodeId;

/// Names that expressions cannot use as variables: Meson's own variables, and keywords of CEL
/// (<https://github.com/google/cel-spec/blob/master/doc/langdef.md#syntax>).
const RESERVED: [&str; 24] = [
    "params",
    "run",
    "steps",
    "true",
    "false",
    "null",
    "in",
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
    "let",
    "loop",
    "package",
    "namespace",
    "return",
    "var",
    "void",
    "while",
];

/// Returns whether no variable of an expression can have this name.
pub fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name)
}

pub(super) fn check(problems: &mut Problems<'_>, level: usize) {
    let definition = problems.definition;
    params(problems);
    function(problems);
    let mut names: BTreeSet<&str> = BTreeSet::new();
    for (id, step) in definition.steps() {
        variable_name(problems, Some(id), "name", "step", &step.name);
        if !names.insert(&step.name) {
            let message = format!("there are two steps with the name {:?}", step.name);
            problems.duplicate_name(Some(id), "name", message);
        }
        steps::check(problems, id, step, level);
    }
    for (id, node) in (0u32..).map(NodeId).zip(&definition.nodes) {
        variables(problems, id, &names);
        match &node.kind {
            NodeKind::ForEach {
                over,
                zip,
                max_parallel,
                max_failures,
                ..
            } => {
                let is_callee = || {
                    definition
                        .function()
                        .is_some_and(|it| definition.node(it).parent == node.parent)
                };
                if !node.kind.is_calls() || !is_callee() {
                    for_each(problems, id, over, *zip);
                }
                if *max_parallel == Some(0) {
                    let message = "max_parallel is 0, so nothing would run";
                    let remedy = "use 1 or more, or leave it out";
                    problems.add(None, "max_parallel", "bad_number", message, remedy);
                }
                if !(0.0..=1.0).contains(max_failures) {
                    let message = format!("max_failures is {max_failures}");
                    let remedy = "use a number from 0 to 1";
                    problems.add(None, "max_failures", "bad_number", message, remedy);
                }
            }
            NodeKind::Repeat { max_rounds, .. } if !(1..=MAX_ROUNDS).contains(max_rounds) => {
                let message = format!("max_rounds is {max_rounds}");
                let remedy = format!("use 1 to {MAX_ROUNDS}");
                problems.add(None, "max_rounds", "bad_number", message, remedy);
            }
            NodeKind::Parallel { branches, .. } if branches.is_empty() => {
                let message = "the parallel node has no branches";
                problems.add(None, "parallel", "empty", message, "");
            }
            _ => {}
        }
    }
}

/// Checks the place and the settings of the function of a dynamic workflow.
fn function(problems: &mut Problems<'_>) {
    let definition = problems.definition;
    let functions = definition.steps().filter(|(_, it)| it.dynamic.is_some());
    for (number, (id, step)) in functions.enumerate() {
        let mut around = definition.ancestors(id).map(|it| &definition.node(it).kind);
        let are_callees =
            |others: &[NodeId]| others.iter().all(|it| definition.node(*it).kind.is_calls());
        let is_placed = matches!(around.next(), Some(NodeKind::Parallel { branches, .. }) if branches.strip_prefix(&[id]).is_some_and(are_callees))
            && around.all(|it| matches!(it, NodeKind::Sequence(_)));
        let is_plain = matches!(step.kind, StepKind::Command(_))
            && step.gang.is_single()
            && step.cache.is_none()
            && step.produces.is_empty()
            && !step.cleanup
            && !step.options.warm;
        if number > 0 || !is_placed || !is_plain {
            let message =
                "a dynamic workflow has one function: a plain process, alone in a parallel node";
            problems.add(
                Some(id),
                "dynamic",
                "bad_function",
                message,
                "use @workflow(dynamic=True) in Python",
            );
        }
    }
}

/// Checks a name that expressions use as a variable.
fn variable_name(
    problems: &mut Problems<'_>,
    node: Option<NodeId>,
    field: &str,
    what: &str,
    name: &str,
) {
    problems.check_name(node, field, what, name);
    if is_reserved(name) {
        let message = format!("{name:?} is a reserved word of the expression language");
        problems.add(node, field, "reserved_name", message, "use another name");
    }
}

fn params(problems: &mut Problems<'_>) {
    let definition = problems.definition;
    let mut seen = BTreeSet::new();
    for param in &definition.params {
        let field = format!("params.{}", param.name);
        problems.check_name(None, &field, "parameter", &param.name);
        if !seen.insert(&param.name) {
            let message = format!("there are two parameters with the name {:?}", param.name);
            problems.duplicate_name(None, &field, message);
        }
        let default = param.default.as_ref();
        if let Some(default) = default.filter(|default| !param.kind.holds(default)) {
            let message = format!("the default {default} is not {}", param.kind.describe());
            let remedy = "change the default or the type";
            problems.add(None, &field, "wrong_type", message, remedy);
        }
    }
}

/// Checks the names of the variables of a loop.
fn variables(problems: &mut Problems<'_>, id: NodeId, steps: &BTreeSet<&str>) {
    let kind = &problems.definition.node(id).kind;
    let argument = match kind {
        NodeKind::ForEach { .. } => "over",
        NodeKind::Repeat { .. } => "carry",
        _ => return,
    };
    let mut taken = references::loop_variables(problems.definition, id);
    for variable in kind.variables() {
        let field = format!("{argument}.{variable}");
        variable_name(problems, None, &field, "variable", variable);
        if variable.contains('-') {
            let message = format!("expressions would read {variable:?} as a subtraction");
            problems.add(None, &field, "bad_name", message, "use `_`");
        }
        if steps.contains(variable) {
            let message = format!("{variable:?} is the name of a loop variable and a step");
            problems.duplicate_name(None, &field, message);
        }
        if taken.contains(&variable) {
            let message = format!("{variable:?} is a variable of two nested loops");
            problems.duplicate_name(None, &field, message);
        }
        taken.push(variable);
    }
}

fn for_each(problems: &mut Problems<'_>, id: NodeId, over: &[(String, Items)], zip: bool) {
    if over.is_empty() {
        let message = "the for_each has no loop variable";
        let remedy = "write over = {\"name\": list}";
        problems.add(None, "over", "empty", message, remedy);
    }
    if zip && BTreeSet::from_iter(literal_lengths(over)).len() > 1 {
        let message = "the lists of a loop with zip have different lengths";
        let remedy = "give all loop variables the same number of values";
        problems.add(None, "over", "lengths", message, remedy);
    }
    // A condition may skip the loop in some iterations of the loops around it.
    let definition = problems.definition;
    let around = definition.ancestors(id).map(|it| &definition.node(it).kind);
    let around = around.take_while(|it| !matches!(it, NodeKind::When { .. }));
    let total = around.fold(literal_iterations(over, zip), |total, it| match it {
        NodeKind::ForEach { over, zip, .. } => total.saturating_mul(literal_iterations(over, *zip)),
        _ => total,
    });
    if total > u64::from(MAX_ITERATIONS) {
        let message = format!("{total} iterations are more than the limit of {MAX_ITERATIONS}");
        let remedy = "do more work in each iteration";
        problems.add(None, "over", "too_many", message, remedy);
    }
}

fn literal_lengths(over: &[(String, Items)]) -> impl Iterator<Item = u64> {
    over.iter().filter_map(|(_, items)| match items {
        Items::Literal(values) => Some(values.len() as u64),
        Items::Computed(_) => None,
    })
}

/// A computed list counts as one item.
fn literal_iterations(over: &[(String, Items)], zip: bool) -> u64 {
    match zip {
        true => literal_lengths(over).max().unwrap_or(1),
        false => literal_lengths(over).fold(1, u64::saturating_mul),
    }
}
