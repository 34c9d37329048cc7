//! Reduces a workflow to one of its steps, so that the step can run alone.
//!
//! The other values that the step reads become variables of a loop with one iteration. So an expression like
//! `split.data` works without the step `split`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::definition::{Automation, Definition, Items, Node, NodeKind, Step};
use crate::expression::{Reference, Template};
use crate::ids::NodeId;
use crate::suggest::hint;

/// Why a step cannot run alone.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AloneError {
    #[error("the workflow has no step {name:?}{hint}")]
    UnknownStep { name: String, hint: String },
    #[error("step {step} does not use {name:?}{hint}")]
    Unused {
        step: String,
        name: String,
        hint: String,
    },
    #[error(
        "cannot run step {step} alone: it needs {}; add {}, or --from RUN for the outputs of a run",
        missing.join(" and "),
        missing.iter().map(|name| format!("--set {name}=…")).collect::<Vec<_>>().join(" ")
    )]
    Missing { step: String, missing: Vec<String> },
}

/// Returns what a step reads from the rest of its workflow: loop variables like `region`, and outputs like
/// `split.data`.
///
/// # Errors
/// The workflow has no such step.
pub fn needs(definition: &Definition, step: &str) -> Result<BTreeSet<String>, AloneError> {
    let Some((id, step)) = definition.step_named(step) else {
        let names = definition.steps().map(|(_, step)| step.name.as_str());
        return Err(AloneError::UnknownStep {
            name: step.to_owned(),
            hint: hint(step, names),
        });
    };
    let mut needs = BTreeSet::new();
    let mut around = definition.node(id).parent;
    while let Some(node) = around.map(|around| definition.node(around)) {
        if let NodeKind::ForEach { over, .. } = &node.kind {
            needs.extend(over.iter().map(|(name, _)| name.clone()));
        }
        if let NodeKind::Repeat { carry, .. } = &node.kind {
            let used = references(step).into_iter().map(|it| it.root);
            needs.extend(used.filter(|name| carry.iter().any(|it| it.name == *name)));
        }
        around = node.parent;
    }
    let outputs: Vec<String> = references(step)
        .into_iter()
        .filter_map(|Reference { root, path, .. }| {
            let path: Vec<&str> = match root.as_str() {
                "steps" => path.iter().map(String::as_str).collect(),
                _ => std::iter::once(&root)
                    .chain(&path)
                    .map(String::as_str)
                    .collect(),
            };
            let name = *path.first()?;
            let is_round = name == "round" && path.len() == 1;
            let is_output = !needs.contains(name) && definition.step_named(name).is_some();
            (is_round || is_output).then(|| path[..path.len().min(2)].join("."))
        })
        .collect();
    needs.extend(outputs);
    Ok(needs)
}

fn references(step: &Step) -> Vec<Reference> {
    let mut found = step.references();
    found.retain(|reference| !reference.is_type());
    found
}

/// Returns a workflow that runs only this step. `values` has what the step [`needs`], by name.
///
/// If an artifact is missing in `values` and its step needs nothing, that step runs first, or its artifact is reused.
/// The new workflow always runs `step`. Other runs do not reuse the artifacts that it produces.
///
/// # Errors
/// There is no such step, a value is missing, or the step does not use one of them.
pub fn alone(
    definition: &Definition,
    step: &str,
    values: &BTreeMap<String, Value>,
) -> Result<Definition, AloneError> {
    let mut missing = needs(definition, step)?;
    let unused = values.keys().find(|name| !missing.contains(*name));
    if let Some(unused) = unused {
        return Err(AloneError::Unused {
            step: step.to_owned(),
            name: unused.clone(),
            hint: hint(unused, missing.iter().map(String::as_str)),
        });
    }
    missing.retain(|name| !values.contains_key(name));
    let sources: BTreeSet<NodeId> = missing
        .iter()
        .filter_map(|name| sources_of(definition, name))
        .flatten()
        .collect();
    missing.retain(|name| sources_of(definition, name).is_none());
    if !missing.is_empty() {
        return Err(AloneError::Missing {
            step: step.to_owned(),
            missing: missing.into_iter().collect(),
        });
    }
    let copy = |name: &str| definition.step_named(name).map(|(_, step)| step.clone());
    let mut flow: Vec<NodeKind> = sources
        .into_iter()
        .filter_map(|id| definition.step(id).cloned())
        .map(|step| NodeKind::Step(Box::new(step)))
        .collect();
    flow.extend(copy(step).map(|mut step| {
        step.retries = Some(0);
        step.cache = None;
        step.cleanup = false;
        for artifact in &mut step.produces {
            artifact.id = Template("${{ run.id }}".to_owned());
        }
        NodeKind::Step(Box::new(step))
    }));
    let name: String = format!("{}-{step}", definition.name);
    Ok(Definition {
        name: name.chars().take(64).collect(),
        automation: Automation::default(),
        nodes: nodes(flow, variables(values)),
        root: NodeId(0),
        ..definition.clone()
    })
}

/// Returns the step that produces an artifact and reads nothing from the rest of the workflow. An installer of packages
/// comes with the step that finds its interpreter.
fn sources_of(definition: &Definition, name: &str) -> Option<Vec<NodeId>> {
    let (step, output) = name.split_once('.')?;
    let (id, step) = definition.step_named(step)?;
    step.produces.iter().find(|it| it.name == output)?;
    let probe = |need: String| {
        let (id, step) = definition.step_named(need.split_once('.')?.0)?;
        (step.is_probe() && references(step).is_empty()).then_some(id)
    };
    let needs = needs(definition, &step.name).ok()?.into_iter();
    needs.map(probe).chain([Some(id)]).collect()
}

/// Returns the loop variables. The outputs of a step are the fields of one variable.
fn variables(values: &BTreeMap<String, Value>) -> Vec<(String, Items)> {
    let mut variables: BTreeMap<&str, Value> = BTreeMap::new();
    for (name, value) in values {
        match name.split_once('.') {
            None => drop(variables.insert(name, value.clone())),
            Some((step, output)) => {
                let outputs = variables.entry(step).or_insert_with(|| Map::new().into());
                if let Value::Object(outputs) = outputs {
                    outputs.insert(output.to_owned(), value.clone());
                }
            }
        }
    }
    let list = |(name, value): (&str, Value)| (name.to_owned(), Items::Literal(vec![value]));
    variables.into_iter().map(list).collect()
}

/// Returns the nodes of a sequence. Its last step is in a loop over these variables.
fn nodes(flow: Vec<NodeKind>, over: Vec<(String, Items)>) -> Vec<Node> {
    let children = (1_u32..).map(NodeId).take(flow.len()).collect();
    let mut nodes = vec![Node {
        parent: None,
        kind: NodeKind::Sequence(children),
    }];
    let below = |kind| Node {
        parent: Some(NodeId(0)),
        kind,
    };
    nodes.extend(flow.into_iter().map(below));
    if over.is_empty() {
        return nodes;
    }
    let body = NodeId(u32::try_from(nodes.len()).unwrap_or(u32::MAX));
    let around = NodeId(body.0 - 1);
    let each = below(NodeKind::ForEach {
        over,
        zip: false,
        body,
        max_parallel: None,
        max_failures: 0.0,
    });
    if let Some(step) = nodes.pop() {
        nodes.push(each);
        nodes.push(Node {
            parent: Some(around),
            kind: step.kind,
        });
    }
    nodes
}
