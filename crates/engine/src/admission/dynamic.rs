//! Checks the calls of a dynamic function.

use meson_core::definition::{Callee, Definition, StepKind};
use meson_core::run::journal::Request;

use super::residency;
use crate::catalog::copies::{Copier, files_in};
use crate::catalog::secrets;
use crate::foundation::error::EngineError;
use crate::routing::Node;
use crate::runs::attempts::StepOf;

/// Does for a request what a submission does for a definition and its parameters.
pub(crate) async fn admit(
    node: &Node,
    step: &StepOf,
    mut request: Request,
) -> Result<Request, EngineError> {
    if let Request::Define { callee, .. } = &mut request {
        admit_callee(node, step, callee).await?;
    }
    if let Some(copier) = Copier::of(node, step.plan.definition(), &step.header) {
        for part in request.parts() {
            if let Request::Start { arguments, .. } = part {
                copier
                    .copy_within(&files_in(arguments), node.timing().call / 2)
                    .await?;
            }
        }
    }
    Ok(request)
}

async fn admit_callee(node: &Node, step: &StepOf, callee: &mut Callee) -> Result<(), EngineError> {
    let header = &step.header;
    // These checks read only the steps. The run checks the tree.
    let mut definition = Definition {
        nodes: std::mem::take(&mut callee.nodes),
        ..Definition::clone(step.plan.definition())
    };
    let mut problems = node.misplaced_steps(&definition);
    let mut open = vec![&definition];
    while let Some(next) = open.pop() {
        for (_, step) in next.steps() {
            if *step.owner_or(&header.owner) != header.owner {
                problems.push(format!("step {} has another owner than the run, whose function has no token for that; remove `owner`", step.name));
            }
            if let StepKind::Workflow { definition, .. } = &step.kind {
                open.push(definition);
            }
        }
    }
    if !problems.is_empty() {
        return Err(EngineError::Rejected {
            workflow: definition.name,
            problems,
        });
    }
    residency::confine(node, &mut definition, &header.owner)?;
    residency::check(node, &definition, &header.id)?;
    secrets::check(node, &definition, &header.owner).await?;
    callee.nodes = definition.nodes;
    Ok(())
}
