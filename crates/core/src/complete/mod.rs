//! Adds to a definition what follows from it. Starlark, Python and Metaflow only describe what the user wants.
//!
//! ```text
//!   edges       a step in a parallel group waits for the steps whose outputs it uses
//!   installers  the `packages` of steps become steps before the flow, and inputs
//!   batches     `batches` and `concat` get the software and the place of their neighbors, and `concat` reads pages
//! ```
//!
//! A coordinator completes each submitted definition, and stores the result. A complete definition stays as it is.

mod batches;
pub mod edges;
mod flow;
mod installers;

use self::flow::Flow;
use crate::definition::{Batching, Definition, FORMAT_1, Node, StepKind};
use crate::ids::NodeId;
use crate::validate::validate_structure;

/// Completes a definition, and the workflows that it calls. [Validation](crate::validate) reports what it cannot complete.
pub fn complete(definition: &mut Definition) {
    if !complete_called(definition) {
        return;
    }
    let first = installers::take_requests(&mut definition.nodes);
    let mut flow = Flow::of(&definition.nodes, definition.root);
    if flow.add_edges() || !first.is_empty() {
        let groups = first.into_iter().map(Flow::at_once);
        definition.nodes = Flow::sequence(groups.chain([flow]).collect()).into_nodes();
        definition.root = NodeId(0);
    }
    batches::complete(&mut definition.nodes);
}

/// Completes the nodes that a dynamic function calls in a run of `around`, which has their installers.
///
/// # Errors
/// The run has not installed the packages of a step.
pub fn complete_callee(callee: &mut Definition, around: &Definition) -> Result<(), String> {
    let function = around.function().and_then(|it| around.step(it));
    if complete_called(callee) {
        for step in callee.nodes.iter_mut().filter_map(Node::step_mut) {
            installers::connect(step, around)?;
            if let (Some(_), Some(function)) = (Batching::of(step), function) {
                batches::take_software(step, function);
            }
        }
    }
    Ok(())
}

/// Completes the called workflows. Returns false if the definition is invalid, or has format 1, which is complete.
fn complete_called(definition: &mut Definition) -> bool {
    for step in definition.nodes.iter_mut().filter_map(Node::step_mut) {
        if let StepKind::Workflow { definition, .. } = &mut step.kind {
            complete(definition);
        }
    }
    definition.format > FORMAT_1 && validate_structure(definition).is_ok()
}
