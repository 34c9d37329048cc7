//! Completes the steps of `batches` and `concat`, which the prelude creates. `meson.batch_steps` does the same for Python.

use std::collections::BTreeSet;
use std::sync::Arc;

use meson_core::definition::{
    Batching, Command, Items, Node, NodeKind, PYTHON_ENVIRONMENT, Step, StepKind,
};
use meson_core::expression::{Expression, Template};
use meson_core::ids::NodeId;
use meson_core::run::limits::PAGES;

use crate::model::StepDef;
use crate::scope::step_name;

/// Names these steps after their function, unless the file has named them.
pub(crate) fn name_steps(steps: &[Arc<StepDef>]) {
    let is_unnamed = |it: &StepDef| it.name.get().is_none() && Batching::of(&it.step).is_some();
    for step in steps.iter().filter(|it| is_unnamed(it)) {
        let function = step.step.function_name();
        let numbered = (2..).map(|number| format!("{function}_{number}"));
        let mut names = std::iter::once(function.to_owned()).chain(numbered);
        let free = names.find(|name| steps.iter().all(|it| it.name() != Some(name)));
        let _ = step.name.set(free.unwrap_or_default());
    }
}

/// Gives both steps the packages and the place of the steps that they work for, and lets `concat` read pages.
pub(crate) fn complete(nodes: &mut Vec<Node>) {
    for (id, index) in (0u32..).map(NodeId).zip(0..nodes.len()) {
        let Some((job, step)) = step_of(&nodes[index]).and_then(|it| Some((Batching::of(it)?, it)))
        else {
            continue;
        };
        let Some(Ok(data)) = step.inputs.get(job.input()).map(|it| it.compile()) else {
            continue;
        };
        let references = data.references();
        let sources = references.iter().filter_map(step_name);
        let named = |name: &str| nodes.iter().filter_map(step_of).find(|it| it.name == name);
        let sources: Vec<&Step> = sources.filter_map(named).collect();
        let is_paged =
            job == Batching::Join && !sources.is_empty() && data.as_reference().is_some();
        let mut neighbors = users(nodes, &step.name);
        neighbors.extend(sources);
        let until = Expression(format!("{}.next == null", step.name));
        let step = NodeKind::Step(Box::new(adopted(step.clone(), &neighbors)));
        if !is_paged {
            nodes[index].kind = step;
            continue;
        }
        for source in references.iter().filter_map(step_name) {
            refuse_tuples(nodes, source, index);
        }
        nodes[index].kind = NodeKind::Repeat {
            body: NodeId(u32::try_from(nodes.len()).unwrap_or(u32::MAX)),
            until,
            max_rounds: PAGES,
            carry: Vec::new(),
        };
        nodes.push(Node {
            parent: Some(id),
            kind: step,
        });
    }
}

/// Tells the Python function in a loop that `concat` joins its results. A stored tuple is a list, whose parts it would mix.
fn refuse_tuples(nodes: &mut [Node], name: &str, concat: usize) {
    let loops_around = |index: usize| {
        let parent = |node: &Node| nodes.get(node.parent?.0 as usize);
        let around = std::iter::successors(parent(&nodes[index]), |it| parent(it));
        around
            .filter(|it| matches!(it.kind, NodeKind::ForEach { .. }))
            .count()
    };
    let is_source = |node: &Node| step_of(node).is_some_and(|it| it.name == name);
    if let Some(source) = nodes.iter().position(is_source)
        && loops_around(source) == loops_around(concat) + 1
        && let NodeKind::Step(step) = &mut nodes[source].kind
        && step.outputs.len() + step.produces.len() == 1
        && let StepKind::Command(Command::Function(words)) = &mut step.kind
        // Another `concat` may have added the options.
        && words.len() == 1
    {
        words.push(Template(r#"{"joined": true}"#.to_owned()));
    }
}

fn step_of(node: &Node) -> Option<&Step> {
    match &node.kind {
        NodeKind::Step(step) => Some(step),
        _ => None,
    }
}

/// Returns the steps of the user in the loops over the batches of a step.
fn users<'n>(nodes: &'n [Node], name: &str) -> Vec<&'n Step> {
    let list = Items::Computed(Expression(format!("{name}.batches")));
    let (mut inside, mut found) = (BTreeSet::new(), Vec::new());
    for (id, node) in (0u32..).map(NodeId).zip(nodes) {
        let is_loop = matches!(&node.kind, NodeKind::ForEach { over, .. } if over.iter().any(|(_, it)| *it == list));
        if is_loop || node.parent.is_some_and(|it| inside.contains(&it)) {
            inside.insert(id);
            found.extend(step_of(node).filter(|it| Batching::of(it).is_none()));
        }
    }
    found
}

/// Adds the packages and the place of the first neighbor with packages, or else of the first one. A step with its own keeps them.
fn adopted(mut step: Step, neighbors: &[&Step]) -> Step {
    let has_packages = |step: &Step| step.inputs.contains_key(PYTHON_ENVIRONMENT);
    let has_place = step.require.is_some()
        || !step.regions.is_empty()
        || !step.pool.is_empty()
        || !step.owner.is_default();
    let tasks = || neighbors.iter().filter(|it| it.kind.has_task());
    let model = tasks()
        .find(|it| has_packages(it))
        .or_else(|| tasks().next());
    if let Some(model) = model.filter(|_| !has_place && !has_packages(&step)) {
        step.require.clone_from(&model.require);
        step.regions.clone_from(&model.regions);
        step.pool.clone_from(&model.pool);
        step.owner.clone_from(&model.owner);
        let packages = model.inputs.get_key_value(PYTHON_ENVIRONMENT);
        step.inputs
            .extend(packages.map(|(name, it)| (name.clone(), it.clone())));
    }
    step
}
