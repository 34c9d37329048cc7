//! Starts the runs of an entry in the outbox. A start that the cluster refuses becomes a failed run.

use futures::future::join_all;
use meson_core::automation::days::{DayState, Turn};
use meson_core::automation::outbox::{Occasion, Start, Starts};
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::run_time::RunTime;
use tracing::warn;

use super::schedules::Registered;
use crate::actors::submit::{commit, submit};
use crate::actors::{ActorLeader, ActorNode, control};
use crate::admission::{Submission, refused};
use crate::foundation::error::EngineError;
use crate::runs::ids::keyed_run_id;
use crate::runs::{days, summary};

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
    let workflow = match Registered::read(leader, name, Some(*version)).await? {
        // Later deployments have replaced the version.
        None => Registered::read(leader, name, None).await?,
        found => found,
    };
    let Some(workflow) = workflow else {
        return Ok(None);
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
        generation: Some(workflow.generation),
        bundle: workflow.version.entry.bundle.clone(),
        owner: Some(owner.clone()),
        version: Some(workflow.version.entry.number),
        started_by: Some(start.by.clone()),
        code: workflow.version.code.code.clone(),
        ..Submission::new(definition.clone())
    };
    let params = start.occasion.params(definition);
    let mut has_params = params.is_ok();
    let problem = params.map(|it| submission.params = it).err();
    let mut problem = start.occasion.circle().or(problem);
    let scheduled = |time| {
        Some(RunTime::scheduled(
            time,
            definition.automation.schedule.as_ref(),
        ))
    };
    let id = match &start.occasion {
        Occasion::Schedule { time, replaces } => {
            if let Some(previous) = *replaces
                && let Some(run) = workflow.find_active(previous).await?
            {
                let reason = "the next run of the schedule replaces it";
                match control::cancel(node, &run, reason).await {
                    // It has ended in the meantime.
                    Err(error) if error.code() != "wrong_state" => return Err(error),
                    _ => {}
                }
            }
            submission.is_replacement = replaces.is_some();
            submission.time = scheduled(*time);
            workflow.run_id(Turn(*time, 0)).await?
        }
        Occasion::Backfill { time } => {
            if workflow.find_former(*time).await?.is_some() {
                return Ok(None);
            }
            submission.time = scheduled(*time);
            workflow.run_id(Turn(*time, 0)).await?
        }
        Occasion::Repeat(turn, options) => {
            let day = days::one(node, definition, owner, turn.0).await?;
            if day.next_turn() > *turn || day.state == DayState::Running {
                return Ok(None);
            }
            (submission.time, submission.force) = (scheduled(turn.0), options.force);
            submission.is_quiet = day.has_succeeded() && !options.trigger;
            if let Some(outcome) = day.runs.last().filter(|it| !it.has_expired) {
                match Box::pin(submission.repeat(node, &outcome.id, false)).await {
                    Ok(earlier) => submission.keep_tags(&earlier.header),
                    Err(error) if error.refuses_start() => {
                        (problem, has_params) =
                            (Some(format!("{error}; {}", error.remedy())), false);
                    }
                    Err(error) => return Err(error),
                }
            }
            workflow.run_id(*turn).await?
        }
        Occasion::Event {
            key, tags, time, ..
        } => {
            submission.time = *time;
            submission.tags.clone_from(tags);
            keyed_run_id(node, definition, key).await?
        }
    };
    submission.id = Some(id.clone());
    submission.add_tags(&workflow.version.code.tags);
    let problem = match problem {
        Some(problem) => problem,
        None => match submit(node, submission.clone()).await {
            Ok(_) => return Ok(None),
            Err(error) if !error.refuses_start() => return Err(error),
            Err(error) if is_started(workflow, &id, &error).await? => return Ok(None),
            // Its remedy is for a file, but the cause may be in an event or in the cluster.
            Err(error @ EngineError::Rejected { .. }) => error.to_string(),
            Err(error) => format!("{error}; {}", error.remedy()),
        },
    };
    match Box::pin(record(node, workflow, submission, id, &problem, has_params)).await {
        Err(error) if !error.refuses_start() => return Err(error),
        Err(error) => warn!(%error, "cannot record a refused start as a run"),
        Ok(()) => {}
    }
    Ok(Some(problem))
}

/// Returns whether an error only shows that another version has started the run, or that it is being deleted.
async fn is_started(
    workflow: &Registered<'_>,
    id: &RunId,
    error: &EngineError,
) -> Result<bool, EngineError> {
    if error.code() != "run_exists" {
        return Ok(false);
    }
    let run = summary::find(workflow.node, id).await?;
    Ok(run.is_none_or(|run| workflow.owns(&run)))
}

/// Creates the failed run for a refused submission.
async fn record(
    node: &ActorNode,
    workflow: &Registered<'_>,
    mut submission: Submission,
    id: RunId,
    problem: &str,
    has_params: bool,
) -> Result<(), EngineError> {
    let other = summary::find(node, &id).await?;
    if other.is_some_and(|run| !workflow.owns(&run)) {
        let key = format!("refused/{id}");
        submission.id = Some(keyed_run_id(node, &submission.definition, &key).await?);
    }
    let (generation, is_replacement) = (submission.generation, submission.is_replacement);
    let run = refused::run(node, submission, problem, has_params).await?;
    match commit(node, &run, generation, is_replacement).await {
        Err(error) if is_started(workflow, &run.header.id, &error).await? => Ok(()),
        committed => committed,
    }
}
