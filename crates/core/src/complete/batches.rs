//! Completes the steps of `batches` and `concat`.

use std::collections::BTreeSet;

use crate::definition::{
    Batching, CallOption, Command, Items, Node, NodeKind, PYTHON_ENVIRONMENT, Step, StepKind,
};
use crate::expression::{Expression, Reference};
use crate::ids::NodeId;
use crate::run::limits::PAGES;

/// Gives both steps the packages and the place of the steps that they work for, and lets `concat` read pages.
pub(super) fn complete(nodes: &mut Vec<Node>) {
    for (id, index) in (0u32..).map(NodeId).zip(0..nodes.len()) {
        let Some((job, step)) = nodes[index]
            .step()
            .and_then(|it| Some((Batching::of(it)?, it)))
        else {
            continue;
        };
        let Some(Ok(data)) = step.inputs.get(job.input()).map(|it| it.compile()) else {
            continue;
        };
        let references = data.references();
        let sources = references.iter().filter_map(Reference::step);
        let named = |name: &str| {
            nodes
                .iter()
                .filter_map(Node::step)
                .find(|it| it.name == name)
        };
        let sources: Vec<&Step> = sources.filter_map(named).collect();
        let until = Expression(format!("{}.next == null", step.name));
        let around = nodes[index].parent.map(|it| &nodes[it.0 as usize].kind);
        let has_pages = matches!(around, Some(NodeKind::Repeat { until: it, .. }) if *it == until);
        let needs_pages =
            job == Batching::Join && !sources.is_empty() && data.as_reference().is_some();
        let mut neighbors = users(nodes, &step.name);
        neighbors.extend(sources);
        let step = NodeKind::Step(Box::new(adopted(step.clone(), &neighbors)));
        if has_pages || !needs_pages {
            nodes[index].kind = step;
            continue;
        }
        for source in references.iter().filter_map(Reference::step) {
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
    let is_source = |node: &Node| node.step().is_some_and(|it| it.name == name);
    if let Some(source) = nodes.iter().position(is_source)
        && loops_around(source) == loops_around(concat) + 1
        && let NodeKind::Step(step) = &mut nodes[source].kind
        && step.outputs.len() + step.produces.len() == 1
        && let StepKind::Command(Command::Function(function)) = &mut step.kind
        // Python adds this option itself, at its place among the others.
        && function.options.is_empty()
    {
        function.options.push(CallOption::Joined(true));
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
            found.extend(node.step().filter(|it| Batching::of(it).is_none()));
        }
    }
    found
}

/// Adds the software and the place of the first neighbor with packages, else with an image, else of the first one.
///
/// A step with its own keeps them.
fn adopted(mut step: Step, neighbors: &[&Step]) -> Step {
    let has_place = step.require.is_some()
        || !step.regions.is_empty()
        || !step.pool.is_empty()
        || !step.owner.is_default();
    let tasks = || neighbors.iter().filter(|it| it.kind.has_task());
    let model = tasks().find(|it| it.inputs.contains_key(PYTHON_ENVIRONMENT));
    let model = model.or_else(|| tasks().find(|it| has_fixed_image(it)));
    if let Some(model) = model.or_else(|| tasks().next())
        && !has_place
        && take_software(&mut step, model)
    {
        step.require.clone_from(&model.require);
        step.regions.clone_from(&model.regions);
        step.pool.clone_from(&model.pool);
        step.owner.clone_from(&model.owner);
    }
    step
}

/// Gives a step the packages or the image of another one. Returns false if it has its own.
pub(super) fn take_software(step: &mut Step, model: &Step) -> bool {
    if step.inputs.contains_key(PYTHON_ENVIRONMENT) || step.image.is_some() {
        return false;
    }
    let packages = model.inputs.get_key_value(PYTHON_ENVIRONMENT);
    step.inputs
        .extend(packages.map(|(name, it)| (name.clone(), it.clone())));
    step.image = model.image.clone().filter(|_| has_fixed_image(model));
    true
}

/// The name of an image can depend on the variable of a loop, which another step lacks.
fn has_fixed_image(step: &Step) -> bool {
    let references = step.image.as_ref().and_then(|it| it.references().ok());
    references.is_some_and(|all| all.iter().all(|it| it.root == "params"))
}
