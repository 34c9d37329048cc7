//! Keeps the messages of a loop over batches small, however many items it has.
//!
//! The step that [joins](Batching::Join) results is the body of a `repeat`. Each round gets one page as its input `results`:
//!
//! ```json
//! {"first": 1400, "results": ["…"], "next": null, "earlier": [{"result": "…", "missing": 0, "next": 1400}]}
//! ```
//!
//! `first` and `next` are the first iterations of this page and of the following one. The step copies `next` to its outputs,
//! and the `repeat` ends when it is null. Only the last page has the outputs of the `earlier` rounds, which are files.

use serde_json::{Value, json};

use super::key::RecordKey;
use super::limits;
use super::params::Params;
use super::plan::Plan;
use super::record::{Record, RunHeader};
use super::records::Records;
use super::scope::Scope;
use crate::definition::{Batching, Items, NodeKind, Step};
use crate::expression::{EvalError, Reference};
use crate::ids::{Instance, NodeId};

/// Returns the parameters that a step gets. An iteration does not get one that its loop divides: it would download all items,
/// and a change of one item would change the key of each batch.
pub(super) fn params(plan: &Plan, node: NodeId, header: &RunHeader) -> Params {
    if plan.step(node).and_then(Batching::of).is_some() {
        return Params::default();
    }
    let lists = plan.loops(node).iter().flat_map(|it| match plan.kind(*it) {
        NodeKind::ForEach { over, .. } => &over[..],
        _ => &[],
    });
    let divided: Vec<&str> = lists
        .filter_map(|(_, items)| divided_param(plan, items))
        .collect();
    if divided.is_empty() {
        return header.params.clone();
    }
    header.params.only(|name| !divided.contains(&name)).into()
}

fn divided_param<'p>(plan: &'p Plan, items: &Items) -> Option<&'p str> {
    let Items::Computed(list) = items else {
        return None;
    };
    let (node, _) = output_of(plan, plan.expression(list).ok()?.as_reference()?)?;
    let items = data_of(plan, plan.step(node)?, Batching::Divide)?;
    match &items.path[..] {
        [name] if items.root == "params" => Some(name),
        _ => None,
    }
}

/// Returns the data of a step with this job, if it is a plain reference.
fn data_of<'p>(plan: &'p Plan, step: &Step, job: Batching) -> Option<&'p Reference> {
    let input = step.inputs.get(job.input());
    let input = input.filter(|_| Batching::of(step) == Some(job))?;
    plan.template(input)?.as_reference()
}

/// Returns the step and the name, if a reference is a whole output.
fn output_of<'r>(plan: &Plan, reference: &'r Reference) -> Option<(NodeId, &'r str)> {
    let (step, output) = match (reference.root.as_str(), &reference.path[..]) {
        ("steps", [step, output]) => (step, output),
        (_, [output]) => (&reference.root, output),
        _ => return None,
    };
    Some((plan.step_named(step)?, output))
}

/// Returns a page that has all results. They are not those of a loop, and the step fails if they are not a list.
pub(super) fn only_page(results: &Value) -> Value {
    json!({"first": 0, "results": results, "next": null, "earlier": []})
}

/// Returns the page of a step that joins the results of a loop. `None`: it is another step.
pub(super) fn page(
    plan: &Plan,
    records: &dyn Records,
    at: &Instance,
) -> Result<Option<Value>, EvalError> {
    let repeat = plan.parent(at);
    let repeat = repeat.filter(|it| matches!(plan.kind(it.node), NodeKind::Repeat { .. }));
    let results = plan.step(at.node);
    let results = results.and_then(|step| output_of(plan, data_of(plan, step, Batching::Join)?));
    let (Some(repeat), Some((node, output)), Some(&round)) = (repeat, results, at.path.0.last())
    else {
        return Ok(None);
    };
    let scope = Scope::new(plan, records, at);
    let Some((around, total)) = scope.loop_around(node) else {
        return Ok(None);
    };
    // A retry invalidates the records of earlier rounds, but does not repeat them. If it repeats a result, the `repeat` starts
    // again with its first round.
    let outputs_in = |round: u32| {
        let path = repeat.path.child(round);
        let key = RecordKey::Outputs(Instance { path, ..*at });
        match records.get(&key).as_deref() {
            Some(Record::Outputs(outputs)) => Ok(json!(outputs)),
            _ => Err(lost(round)),
        }
    };
    let first = match round.checked_sub(1) {
        None => 0,
        Some(before) => {
            let next = outputs_in(before)?["next"].as_u64();
            next.and_then(|it| u32::try_from(it).ok())
                .ok_or_else(|| lost(before))?
        }
    };
    let (mut results, mut bytes, mut next) = (Vec::new(), 0, first);
    while next < total && bytes < limits::PAGE_BYTES && results.len() < limits::PAGE_RESULTS {
        let result = scope.output_below(node, output, around.child(next))?;
        bytes += result.to_string().len();
        results.push(result);
        next += 1;
    }
    let next = Some(next).filter(|next| *next < total);
    let earlier = (0..round).filter(|_| next.is_none()).map(outputs_in);
    let earlier: Vec<Value> = earlier.collect::<Result<_, _>>()?;
    Ok(Some(
        json!({"first": first, "results": results, "next": next, "earlier": earlier}),
    ))
}

fn lost(round: u32) -> EvalError {
    EvalError::State(format!(
        "cannot join the results: round {} of this step has no outputs; retry the run from the loop",
        round + 1
    ))
}
