//! A start of a schedule, a trigger or a backfill has no caller that could get its error. So a refused one becomes a run
//! that fails before its first step. Lists, notifications and triggers then treat it like any failure.
//!
//! Such a run has skipped the stages of admission. It must pass them before its first retry.

use meson_core::definition::Definition;
use meson_core::run::RunHeader;
use meson_core::run::record::Refusal;
use meson_core::text::without_middle;

use super::{NewRun, Submission};
use crate::foundation::error::EngineError;
use crate::routing::Node;

/// Each list of runs reads their headers.
const REASON_BYTES: usize = 2_000;

/// Returns the run for a refused submission. `has_params`: the submission has the values of its event.
pub(crate) async fn run(
    node: &Node,
    mut submission: Submission,
    reason: &str,
    has_params: bool,
) -> Result<NewRun, EngineError> {
    submission.refusal = Some(Box::new(Refusal {
        reason: without_middle(reason, REASON_BYTES).into_owned(),
        is_final: !has_params,
    }));
    let mut run = NewRun::check(node, submission).await?;
    run.learn(node).await?;
    run.date(node);
    Ok(run)
}

/// Fails unless the cluster would accept a refused run now.
pub(crate) async fn admit(
    node: &Node,
    header: RunHeader,
    definition: Definition,
) -> Result<(), EngineError> {
    let needs_new_run = |reason: &str| EngineError::BadInput {
        action: "retry the run",
        reason: reason.to_owned(),
        remedy: format!("start a new run with `mesonctl run {}`", header.workflow),
    };
    if header.refusal.as_ref().is_some_and(|it| it.is_final) {
        return Err(needs_new_run("it has no valid parameters"));
    }
    let submission = Submission {
        id: Some(header.id.clone()),
        params: (*header.params).clone(),
        bundle: header.bundle.clone(),
        owner: Some(header.owner.clone()),
        version: header.version,
        ..Submission::new(definition)
    };
    let mut run = NewRun::check(node, submission).await?;
    if run.header.definition != header.definition {
        return Err(needs_new_run("the residency of its owner has changed"));
    }
    run.find_references(node).await?;
    run.place(node).await
}
