//! Checks a definition, for a run or a deployment. Asks no other node.

use std::sync::Arc;

use bytes::Bytes;
use meson_core::definition::{Definition, NodeKind, StepKind};
use meson_core::run::Plan;

use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::machine::{digest_of, to_bytes};

/// Fails if a client has chosen the bundle of a called workflow. With a digest, it could read the files of a private owner.
pub(crate) fn refuse_bundles(nodes: &[meson_core::definition::Node]) -> Result<(), EngineError> {
    for node in nodes {
        if let NodeKind::Step(step) = &node.kind
            && let StepKind::Workflow {
                definition, bundle, ..
            } = &step.kind
        {
            if bundle.is_some() {
                return Err(EngineError::Rejected {
                    workflow: definition.name.clone(),
                    problems: vec![format!(
                        "step {}: only a coordinator can set `bundle`; remove it",
                        step.name
                    )],
                });
            }
            refuse_bundles(&definition.nodes)?;
        }
    }
    Ok(())
}

/// Checks a definition, and returns it as [`validate`] does.
pub(crate) fn accept(
    node: &Cluster,
    definition: Definition,
) -> Result<(Bytes, String, Arc<Plan>), EngineError> {
    refuse_bundles(&definition.nodes)?;
    let (bytes, digest, plan) = validate(node, definition)?;
    let definition = plan.definition();
    let problems = node.misplaced_steps(definition);
    if !problems.is_empty() {
        let workflow = definition.name.clone();
        return Err(EngineError::Rejected { workflow, problems });
    }
    Ok((bytes, digest, plan))
}

/// Checks a definition. Returns it as bytes, with their digest, and as a plan. The plan is cached.
pub(super) fn validate(
    node: &Cluster,
    definition: Definition,
) -> Result<(Bytes, String, Arc<Plan>), EngineError> {
    let bytes = Bytes::from(to_bytes(&definition)?);
    let limit = node.limits().definition_bytes;
    if bytes.len() > limit {
        return Err(EngineError::TooLarge {
            what: "a definition",
            bytes: bytes.len(),
            limit,
            remedy: "use a loop instead of many steps, and move long texts and lists into files",
        });
    }
    let digest = digest_of(&bytes);
    let definitions = node.definitions();
    if let Some(plan) = definitions.cached(&digest) {
        return Ok((bytes, digest, plan));
    }
    let workflow = definition.name.clone();
    let plan = Plan::new(Arc::new(definition)).map_err(|problems| EngineError::Rejected {
        workflow,
        problems: problems.iter().map(ToString::to_string).collect(),
    })?;
    let plan = Arc::new(plan);
    definitions.insert(&digest, Arc::clone(&plan));
    Ok((bytes, digest, plan))
}
