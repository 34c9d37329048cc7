//! Completes what a dynamic function calls, and finds the registered workflows that it calls by name.
//!
//! The function sends a workflow without nodes, with a name like `train` or `train@3`. Its run stores the version that it
//! gets, so a later deployment changes neither a replay nor a retry.

use meson_core::definition::{Callee, Definition, FORMAT_1, NodeKind, StepKind};
use meson_core::ids::{NodeId, RunId, TaskId};
use meson_protocol::api::VersionDetail;

use super::Engine;
use crate::admission::{choose_format, refuse_bundles};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::runs::summary::{self, ReadParent};

impl Engine {
    /// Does for a callee of `run` what a submission does for a definition.
    pub(super) async fn complete_callee(
        &self,
        run: &RunId,
        callee: &mut Callee,
    ) -> Result<(), EngineError> {
        if callee.format == FORMAT_1 {
            return Ok(());
        }
        let around = self.definition(run).await?;
        let mut own = Definition {
            format: callee.format,
            nodes: std::mem::take(&mut callee.nodes),
            root: NodeId(0),
            ..Definition::clone(&around)
        };
        meson_core::complete::complete_callee(&mut own, &around)
            .map_err(|it| EngineError::rejected(&around.name, it))?;
        choose_format(&self.node, &mut own).await?;
        (callee.format, callee.nodes) = (own.format, own.nodes);
        Ok(())
    }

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
                    && last.program().is_result()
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
            return Err(EngineError::rejected(
                name,
                format!(
                    "the owner of the run has no registered workflow {name:?}; deploy it, or see the names with `mesonctl workflows`"
                ),
            ));
        }
        while let Some(found) = caller {
            if found.workflow == name {
                return Err(EngineError::rejected(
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
