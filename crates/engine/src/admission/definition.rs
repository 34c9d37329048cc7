//! Checks a definition, for a run or a deployment. Asks no other node.

use std::sync::Arc;

use bytes::Bytes;
use meson_core::definition::{Definition, NodeKind, StepKind};
use meson_core::run::Plan;
use meson_core::version::ClusterVersion;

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

/// Checks a definition, and returns it as [`validate`] does. Below cluster version 3, it replaces its graphs.
pub(crate) async fn accept(
    node: &Cluster,
    mut definition: Definition,
) -> Result<(Bytes, String, Arc<Plan>), EngineError> {
    refuse_bundles(&definition.nodes)?;
    if definition.has_optional_params() {
        match node.require(ClusterVersion::OPTIONAL_PARAMS).await {
            // These parameters are then required, as in release 0.3.
            Err(EngineError::ClusterVersion { .. }) => {
                for param in &mut definition.params {
                    param.optional = None;
                }
            }
            other => other?,
        }
    }
    if definition.has_declared_types() {
        match node.require(ClusterVersion::DECLARED_TYPES).await {
            Err(EngineError::ClusterVersion { .. }) => {
                for param in &mut definition.params {
                    param.declared = None;
                }
            }
            other => other?,
        }
    }
    let (bytes, digest, plan) = validate(node, definition)?;
    let definition = plan.definition();
    let problems = node.misplaced_steps(definition);
    if !problems.is_empty() {
        let workflow = definition.name.clone();
        return Err(EngineError::Rejected { workflow, problems });
    }
    if definition.has_graphs()
        && let Err(error) = node.require(ClusterVersion::GRAPHS).await
    {
        let is_old = matches!(error, EngineError::ClusterVersion { .. });
        return match is_old.then(|| definition.without_graphs()) {
            Some(definition) if !definition.has_graphs() => validate(node, definition),
            _ => Err(error),
        };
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
