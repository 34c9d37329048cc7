//! Finds the registered workflows that a dynamic function calls by name.
//!
//! The function sends a workflow without nodes, with a name like `train` or `train@3`. Its run stores the version that it
//! gets, so a later deployment changes neither a replay nor a retry.

use meson_core::definition::{Callee, NodeKind, StepKind};
use meson_core::ids::{RunId, TaskId};
use meson_protocol::api::VersionDetail;

use super::Engine;
use crate::admission::refuse_bundles;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::runs::summary::{self, ReadParent};

/// The kinds of steps whose output is the value that a workflow function returns.
const RETURNING: [&str; 2] = ["return", "dynamic"];

fn refused(workflow: &str, problem: String) -> EngineError {
    EngineError::Rejected {
        workflow: workflow.to_owned(),
        problems: vec![problem],
    }
}

impl Engine {
    /// Replaces the names of workflows in a callee of `run` by their definitions and bundles.
    pub(super) async fn resolve_names(
        &self,
        run: &RunId,
        callee: &mut Callee,
    ) -> Result<(), EngineError> {
        refuse_bundles(&callee.nodes)?;
        for node in &mut callee.nodes {
            if let NodeKind::Step(step) = &mut node.kind
                && let StepKind::Workflow {
                    definition, bundle, ..
                } = &mut step.kind
                && definition.nodes.is_empty()
            {
                let found = self.callable_version(run, &definition.name).await?;
                (**definition, *bundle) = (found.definition, found.version.bundle);
                if step.title.is_empty() {
                    step.title = format!("{}@{}", definition.name, found.version.version);
                }
                if let Some((_, last)) = definition.last_step()
                    && step.outputs.is_empty()
                    && RETURNING.contains(&last.function_name())
                {
                    step.outputs.clone_from(&last.outputs);
                }
            }
        }
        Ok(())
    }

    async fn callable_version(
        &self,
        run: &RunId,
        wanted: &str,
    ) -> Result<VersionDetail, EngineError> {
        let (name, number) = wanted
            .split_once('@')
            .and_then(|(name, number)| Some((name, Some(number.parse().ok()?))))
            .unwrap_or((wanted, None));
        let mut caller = summary::find(&self.node, run).await?;
        let owner = self.owner_if_registered(name).await?;
        // The message is the same for the workflow of another owner, who may be private.
        if caller
            .as_ref()
            .is_none_or(|it| owner.as_ref() != Some(&it.owner))
        {
            return Err(refused(
                name,
                format!(
                    "the owner of the run has no registered workflow {name:?}; deploy it, or see the names with `mesonctl workflows`"
                ),
            ));
        }
        while let Some(found) = caller {
            if found.workflow == name {
                return Err(refused(
                    name,
                    format!(
                        "the workflow {name} calls itself from run {}; for a recursion, call its function",
                        found.id
                    ),
                ));
            }
            let call = ReadParent {
                run: found.id.clone(),
            };
            let parent = self.node.call(&ShardKey::run(&found.id), call).await?;
            caller = match parent.and_then(|it| it.parse::<TaskId>().ok()) {
                Some(parent) => summary::find(&self.node, &parent.run).await?,
                None => None,
            };
        }
        self.version(name, number).await
    }
}
