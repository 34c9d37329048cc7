//! Completes and checks a definition, for a run or a deployment.

use std::sync::Arc;

use bytes::Bytes;
use meson_core::definition::{Definition, FORMAT, FORMAT_1, NodeKind, StepKind};
use meson_core::run::{Plan, RunHeader};
use meson_core::version::ClusterVersion;

use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::machine::{self, Reader, digest_of, to_bytes};
use crate::routing::Node;
use crate::routing::version::cluster_has;

/// Completes the definition of a client, and gives it a format that all coordinators read.
pub(crate) async fn complete(node: &Node, definition: &mut Definition) -> Result<(), EngineError> {
    meson_core::complete::complete(definition);
    choose_format(node, definition).await
}

/// Below [`ClusterVersion::TYPED_STEPS`], chooses format 1. Fails if that would change a step.
pub(crate) async fn choose_format(
    node: &Node,
    definition: &mut Definition,
) -> Result<(), EngineError> {
    let needs = ClusterVersion::TYPED_STEPS;
    // Validation reports an unknown format.
    if definition.format > FORMAT || cluster_has(node, needs).await? {
        return Ok(());
    }
    if !definition.fits_format_1() {
        let has = ClusterVersion::FLOOR;
        return Err(EngineError::ClusterVersion { needs, has });
    }
    definition.set_format(FORMAT_1);
    Ok(())
}

/// Returns whether a stored run and a request differ only in what the cluster has added. A request may be repeated
/// while the cluster version rises, or after another deployment of the same content.
pub(crate) fn is_repeated_request(
    node: &Cluster,
    reader: &Reader,
    (stored, again): (&RunHeader, &RunHeader),
    definition: &[u8],
) -> Result<bool, EngineError> {
    let mut first = Definition::clone(reader.submitted(stored, node.definitions())?.definition());
    let mut second: Definition = serde_json::from_slice(definition).map_err(machine::codec)?;
    let may_be_equal = stored.definition == again.definition
        || (first.format != second.format && first.fits_format_1() && second.fits_format_1());
    first.set_format(FORMAT_1);
    second.set_format(FORMAT_1);
    let mut again = RunHeader {
        definition: stored.definition.clone(),
        ..again.clone()
    };
    if stored.parent.is_some() {
        (again.tags, again.scheduled_at) = (stored.tags.clone(), stored.scheduled_at);
    } else if stored.version.is_some() {
        let is_of_code = |name: &String| super::repeat::CODE_TAGS.contains(&name.as_str());
        again.tags.retain(|name, _| !is_of_code(name));
        again.tags.extend(
            stored
                .tags
                .clone()
                .into_iter()
                .filter(|it| is_of_code(&it.0)),
        );
    }
    Ok(may_be_equal
        && machine::same_request(stored, &again)
        && to_bytes(&first)? == to_bytes(&second)?)
}

/// Fails if a client has chosen the bundle of a called workflow. With a digest, it could read the files of a private owner.
pub(crate) fn refuse_bundles(nodes: &[meson_core::definition::Node]) -> Result<(), EngineError> {
    for node in nodes {
        if let NodeKind::Step(step) = &node.kind
            && let StepKind::Workflow {
                definition, bundle, ..
            } = &step.kind
        {
            if bundle.is_some() {
                let problem = format!(
                    "step {}: only a coordinator can set `bundle`; remove it",
                    step.name
                );
                return Err(EngineError::rejected(&definition.name, problem));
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
