//! Starts the runs of an entry in the outbox.

use futures::future::join_all;
use meson_core::automation::outbox::{Occasion, Start, Starts};
use meson_core::owner::Owner;
use tracing::warn;

use super::schedules::Registered;
use crate::actors::submit::submit;
use crate::actors::{ActorLeader, ActorNode, control};
use crate::admission::Submission;
use crate::foundation::error::{EngineError, ErrorKind};
use crate::runs::ids::{generation, keyed_run_id};
use crate::runs::summary;

/// Returns why a run cannot be started, if trying again would not help.
pub(super) async fn start(
    leader: &ActorLeader,
    starts: &Starts,
) -> Result<Option<String>, EngineError> {
    // A coordinator without contact to the majority must not start runs: another one leads by now.
    leader.read().await?;
    let Starts {
        workflow: name,
        version,
        owner,
        runs,
    } = starts;
    let Some(workflow) = Registered::read(leader, name, Some(*version)).await? else {
        return Ok(Some(format!(
            "cannot start a run: version {version} is deleted"
        )));
    };
    let start = |run| start_one(&leader.node, &workflow, owner, run);
    // The refusal of one run must not interrupt the commits of the others.
    let results = join_all(runs.iter().map(start)).await;
    let problems = results.into_iter().collect::<Result<Vec<_>, _>>()?;
    let problem = problems.into_iter().flatten().next();
    Ok(problem.inspect(|error| warn!(workflow = name, error, "cannot start a run")))
}

async fn start_one(
    node: &ActorNode,
    workflow: &Registered<'_>,
    owner: &Owner,
    start: &Start,
) -> Result<Option<String>, EngineError> {
    let definition = &*workflow.version.definition;
    let mut submission = Submission {
        generation: Some(generation(node)),
        bundle: workflow.version.entry.bundle.clone(),
        owner: Some(owner.clone()),
        version: Some(workflow.version.entry.number),
        started_by: Some(start.by.clone()),
        ..Submission::new(definition.clone())
    };
    match start.occasion.params(definition) {
        Ok(params) => submission.params = params,
        Err(problem) => return Ok(Some(problem)),
    }
    let id = match &start.occasion {
        Occasion::Schedule { time, replaces } => {
            if let Some(previous) = *replaces
                && let Some(run) = workflow.find_active(previous).await?
            {
                let reason = "the next run of the schedule replaces it";
                match control::cancel(node, &run, reason).await {
                    // It has ended in the meantime.
                    Err(error) if error.kind() != ErrorKind::Conflict => return Err(error),
                    _ => {}
                }
            }
            submission.is_replacement = replaces.is_some();
            submission.scheduled_at = Some(*time);
            workflow.run_id(*time).await?
        }
        Occasion::Backfill { time } => {
            match workflow.find_former(*time).await {
                Ok(None) => submission.scheduled_at = Some(*time),
                Ok(Some(_)) => return Ok(None),
                // Waiting for the former region would stop the schedule too.
                Err(error) => {
                    let time = time.to_rfc3339();
                    return Ok(Some(format!(
                        "cannot find out whether {time} has a run: {error}; repeat the backfill"
                    )));
                }
            }
            workflow.run_id(*time).await?
        }
        Occasion::Event { key, tags, .. } => {
            submission.tags.clone_from(tags);
            keyed_run_id(node, definition, key).await?
        }
    };
    submission.id = Some(id.clone());
    match submit(node, submission).await {
        Ok(_) => Ok(None),
        Err(error) if error.is_transient() => Err(error),
        // Another version has started it, or it is being deleted.
        Err(error)
            if error.code() == "run_exists"
                && summary::find(node, &id)
                    .await?
                    .is_none_or(|run| workflow.owns(&run)) =>
        {
            Ok(None)
        }
        Err(error) => Ok(Some(error.to_string())),
    }
}
