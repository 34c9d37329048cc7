//! Explains from a run's records why a step is not running. [`explain`](super) adds what the broker
//! knows.

use meson_core::definition::{Step, StepKind};
use meson_core::ids::{Instance, IterPath, NodeId, TaskId};
use meson_core::run::backlog::unstarted;
use meson_core::run::record::{StepPhase, StepRecord, StepSummary};
use meson_core::run::view::{PauseView, is_beyond};
use meson_core::run::{
    Family, Plan, Record, Records, RunHeader, RunState, Scan, StepState, gate, status, step_record,
    summary,
};
use meson_protocol::api::IterationCounts;
use serde::{Deserialize, Serialize};

use super::blocked::{behind_requests, ended, why_not_started};
use super::limits::{claim_of_queued, claims_of, may_wait};
use crate::catalog::limits::Claim;
use crate::foundation::error::EngineError;
use crate::service::gates;

/// When no iteration is given, this many live ones are searched for one that waits for resources. If
/// none is live, this many are searched for a failed one.
const SEARCHED: usize = 200;

/// The state of a step or of one of its iterations, with an explanation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepStatus {
    pub(crate) step: String,
    /// `None`: the step is not in a loop.
    pub(crate) iteration: Option<String>,
    pub(crate) state: StepState,
    /// `None`: the step is not in a loop.
    pub(crate) iterations: Option<IterationCounts>,
    pub(crate) summary: String,
    /// Set if the broker may know more about this attempt.
    pub(crate) queued: Option<QueuedAttempt>,
    /// The slots that it needs first.
    pub(crate) claims: Vec<Claim>,
    /// Set if the step waits, and the run is paused.
    pub(crate) paused: Option<PauseView>,
}

/// The unfinished steps of a run, in the order of the flow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UnfinishedSteps {
    pub(crate) state: RunState,
    /// Set if the run is stuck.
    pub(crate) stuck: Option<String>,
    /// Set if the run is paused.
    pub(crate) paused: Option<PauseView>,
    pub(crate) steps: Vec<StepStatus>,
    /// Number of steps left out.
    pub(crate) more: usize,
    /// Set if the run is queued.
    pub(crate) slot: Option<Claim>,
}

/// An attempt that waits in the queue of a pool's broker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueuedAttempt {
    pub(crate) pool: String,
    pub(crate) task: TaskId,
    /// Whether the pool is unreachable.
    pub(crate) lost: bool,
    /// Follows the broker's reason: a displacement, and resources that differ from the step's definition.
    pub(crate) asked: Option<String>,
}

/// The pool of an attempt.
pub(crate) struct PoolStatus {
    pub(crate) name: String,
    /// An explanation if the pool is unreachable.
    pub(crate) outage: Option<String>,
    /// The last progress of the attempt's task, like that of a download. Empty: none is known.
    pub(crate) progress: String,
}

/// Explains a step. Without an `iteration`, selects one that waits for resources, else one that is
/// live, else a failed one, else the first.
pub(crate) fn step_status(
    plan: &Plan,
    records: &dyn Records,
    header: &RunHeader,
    node: NodeId,
    iteration: Option<IterPath>,
    pool_of: &dyn Fn(&Step, &IterPath, &StepRecord) -> PoolStatus,
) -> Result<StepStatus, EngineError> {
    let Some(step) = plan.step(node) else {
        return Err(EngineError::Internal {
            action: "explain the step",
            reason: format!("node {node:?} is not a step"),
        });
    };
    let depth = plan.loops(node).len();
    let explains_all = depth > 0 && iteration.is_none();
    let path = match iteration {
        Some(path) if path.0.len() == depth && !is_beyond(plan, records, node, &path) => path,
        Some(path) => {
            return Err(EngineError::IterationNotFound {
                run: header.id.clone(),
                step: step.name.clone(),
                iteration: path.to_string(),
            });
        }
        None => select_iteration(records, node, step).unwrap_or_default(),
    };
    let instance = Instance { node, path };
    let prefix = if instance.path.0.is_empty() {
        String::new()
    } else {
        format!("iteration {}: ", instance.path)
    };
    let mut status = StepStatus {
        step: step.name.clone(),
        iteration: (depth > 0).then(|| instance.path.to_string()),
        state: StepState::Waiting,
        iterations: (depth > 0).then(|| counts(plan, records, node)),
        summary: String::new(),
        queued: None,
        claims: Vec::new(),
        paused: None,
    };
    let Some(record) = step_record(records, &instance) else {
        let (state, text) = why_not_started(plan, records, &instance);
        status.summary = format!("{prefix}{text}");
        status.state = state;
        status.claims.extend(claim_of_queued(records, header));
        return Ok(status);
    };
    let is_waiting = record.phase == StepPhase::Attempt && record.kill.is_none();
    let gate = gate(plan, records, &instance).filter(|_| is_waiting);
    let mut text = match gate {
        Some(Ok(gate)) => gates::describe(&gate, &header.id, &step.name, &instance.path),
        _ => describe(&record, &step.kind),
    };
    if is_waiting
        && record.state == StepState::Ready
        && let Some(behind) = behind_requests(plan, records, node)
    {
        text = behind;
    }
    if let Some(end) = end_of_wait(&record, step, header) {
        text = format!("{text}; {end}");
    }
    if let Some(reuse) = record.reuse.as_deref() {
        text = match record.state {
            StepState::Memoized => format!("not run, {reuse}"),
            _ => format!("{text}; {reuse}"),
        };
    }
    let is_call = matches!(step.kind, StepKind::Workflow { .. });
    let is_live = record.phase == StepPhase::Attempt && record.attempt.0 > 0;
    let live = (is_live && (is_call || step.kind.has_task()))
        .then(|| pool_of(step, &instance.path, &record));
    let progress = live.as_ref().map(|it| it.progress.clone());
    let pool = live.filter(|_| !is_call);
    if let Some(outage) = pool.as_ref().and_then(|pool| pool.outage.as_deref()) {
        text = format!("{text}; {outage}");
    }
    if let Some(progress) = progress.filter(|it| !it.is_empty()) {
        text = format!("{text}; {progress}");
    }
    if explains_all
        && record.state.is_ended()
        && let Some(failures) = failed_iterations(&summary(records, node))
    {
        text = format!("{text}; {failures}");
    }
    // The broker of an unreachable pool is asked too. It may answer, and know the reason.
    let waits = matches!(record.state, StepState::Requested | StepState::Ready);
    let task = TaskId::of_attempt(&header.id, &step.name, &instance.path, record.attempt);
    if record.phase == StepPhase::Attempt && record.state == StepState::Ready {
        status.claims = claims_of(records, header, step, &task);
    }
    let displaced = record.failure.as_deref().filter(|it| it.is_free());
    let displaced = displaced
        .filter(|_| record.phase != StepPhase::BackOff)
        .map(|it| format!("an earlier attempt has ended: {}", it.message));
    let remarks = displaced.into_iter().chain(requested_resources(&record));
    let asked = remarks.reduce(|all, next| format!("{all}; {next}"));
    if let Some(asked) = asked.as_ref().filter(|_| !waits) {
        text.push_str(&format!("; {asked}"));
    }
    let is_launching = record.state == StepState::Launching && record.kill.is_none();
    status.state = record.state;
    status.summary = format!("{prefix}{text}");
    status.queued = pool
        .filter(|_| waits || is_launching)
        .map(|pool| QueuedAttempt {
            lost: pool.outage.is_some(),
            pool: pool.name,
            task,
            asked,
        });
    Ok(status)
}

/// Explains at most `limit` steps that have not ended.
pub(crate) fn unfinished_steps(
    plan: &Plan,
    records: &dyn Records,
    header: &RunHeader,
    limit: usize,
    pool_of: &dyn Fn(&Step, &IterPath, &StepRecord) -> PoolStatus,
) -> Result<UnfinishedSteps, EngineError> {
    let state = status(records).map_or(RunState::Running, |status| status.state);
    let mut found = UnfinishedSteps {
        state,
        stuck: None,
        paused: pause_of(records),
        steps: Vec::new(),
        more: 0,
        slot: claim_of_queued(records, header),
    };
    if state != RunState::Running {
        return Ok(found);
    }
    for (node, _) in plan.definition().steps() {
        let summary = summary(records, node);
        let started: u32 = summary.counts.iter().sum();
        // Outside of loops a step has only one instance.
        if started > 0 && ended(&summary) == started && plan.loops(node).is_empty() {
            continue;
        }
        if found.steps.len() >= limit {
            found.more += 1;
            continue;
        }
        let step = step_status(plan, records, header, node, None, pool_of)?;
        if !step.state.is_ended() {
            found.steps.push(step);
        }
    }
    Ok(found)
}

/// Returns the pause of the run. `None`: the run is not paused.
pub(super) fn pause_of(records: &dyn Records) -> Option<PauseView> {
    status(records)?.paused.as_ref().map(PauseView::from)
}

/// Describes how many iterations failed. `None`: no iteration did. Counts like the view of a run.
fn failed_iterations(summary: &StepSummary) -> Option<String> {
    let failures = [
        StepState::Failed,
        StepState::TimedOut,
        StepState::Killed,
        StepState::UpstreamFailed,
    ];
    let failed: u32 = failures.iter().map(|state| summary.count(*state)).sum();
    let started: u32 = summary.counts.iter().sum();
    (failed > 0).then(|| format!("{failed} of {started} started iterations failed"))
}

fn counts(plan: &Plan, records: &dyn Records, node: NodeId) -> IterationCounts {
    let summary = summary(records, node);
    let count = |states: &[StepState]| states.iter().map(|state| summary.count(*state)).sum();
    IterationCounts {
        begun: summary.counts.iter().sum(),
        waiting: unstarted(plan, records, node)
            + count(&[
                StepState::Waiting,
                StepState::Activated,
                StepState::Ready,
                StepState::Requested,
            ]),
        running: count(&[
            StepState::Launching,
            StepState::Running,
            StepState::Unreachable,
        ]),
        ended: ended(&summary),
    }
}

fn select_iteration(records: &dyn Records, node: NodeId, step: &Step) -> Option<IterPath> {
    let below = |family| Scan::below(family, node, IterPath::default());
    let live = records.scan(&below(Family::Live), None, SEARCHED);
    let waits = live.iter().find_map(|(key, _)| {
        let instance = key.instance()?;
        let record = step_record(records, instance)?;
        let waits = record.state == StepState::Requested || may_wait(step, &record);
        waits.then(|| instance.path.clone())
    });
    if waits.is_some() {
        return waits;
    }
    let failed_or_first = || {
        let mut started = records.scan(&below(Family::Instance), None, SEARCHED);
        let failed = started.iter().position(|(_, record)| match record {
            Record::Step(step) => step.state.has_failed(),
            _ => false,
        });
        (!started.is_empty()).then(|| started.swap_remove(failed.unwrap_or(0)))
    };
    let (key, _) = live.into_iter().next().or_else(failed_or_first)?;
    Some(key.instance()?.path.clone())
}

/// Describes the requested resources of a live attempt, if they differ from the step's definition.
fn requested_resources(record: &StepRecord) -> Option<String> {
    let asked = record.asked.as_deref()?;
    let cpus = asked.cpus.0 as f64 / 1000.0;
    (!record.state.is_ended()).then(|| {
        format!(
            "it requests {} of memory and {cpus} CPUs: {}",
            asked.mem, asked.why
        )
    })
}

/// Names what ends a wait that has no time limit.
fn end_of_wait(record: &StepRecord, step: &Step, header: &RunHeader) -> Option<String> {
    let (run, saved) = (&header.id, record.training.as_ref().map(|it| &it.next));
    Some(match saved.filter(|it| !it.is_empty()) {
        _ if record.phase != StepPhase::Attempt => return None,
        _ if record.kill.is_some() => match record
            .timer
            .filter(|_| record.state == StepState::Unreachable)
        {
            Some(at) => format!(
                "its agent is unreachable, and it is given up at {}",
                at.to_rfc3339()
            ),
            None if step.kind.has_task() => "it ends when its agent confirms this".to_owned(),
            None => format!(
                "it ends with the cleanup steps of its inner run, or with `mesonctl cancel {run} --force`"
            ),
        },
        _ if step.cleanup => {
            format!("the run waits for this cleanup step; `mesonctl cancel {run} --force` stops it")
        }
        _ if record.state == StepState::Unreachable && record.timer.is_none() => {
            format!("the step waits for this agent, or for `mesonctl cancel {run}`")
        }
        Some(saved) => format!(
            "{} of its {} tasks wait until all have called checkpoint()",
            saved.len(),
            step.gang.tasks
        ),
        None => return None,
    })
}

/// Describes the state of a step that has started.
fn describe(record: &StepRecord, kind: &StepKind) -> String {
    let failure = record.failure.as_deref();
    let host = record.place.as_deref().map_or_else(
        || "an agent".to_owned(),
        |place| match &place.agent.worker {
            Some(worker) => format!("{} (in the worker {worker})", place.host),
            None => place.host.clone(),
        },
    );
    if record.training.as_ref().is_some_and(|it| it.is_paused)
        && !record.state.has_failed()
        && record.skipped_by.is_none()
    {
        return "the search has stopped this trial; it continues if later trials are worse and it has a checkpoint".to_owned();
    }
    if let (StepPhase::BackOff, Some(at), Some(failure)) = (record.phase, record.timer, failure) {
        if failure.cause() == meson_core::run::FailureCause::DataMissing {
            return format!(
                "waiting for its data: {}; the next look is at {}",
                failure.message,
                at.to_rfc3339()
            );
        }
        return format!(
            "attempt {} failed ({}); the next attempt starts at {}",
            record.attempt.0,
            failure.message,
            at.to_rfc3339()
        );
    }
    if record.phase == StepPhase::BackOff && record.timer.is_none() {
        return "the function has freed its resources; it runs again when the call for which it waits has ended".to_owned();
    }
    if let (StepPhase::BackOff, StepState::Waiting, Some(at)) =
        (record.phase, record.state, record.timer)
        && record.started_at.is_some()
    {
        return format!(
            "the function has freed its resources; it runs again at {}, or when a call ends",
            at.to_rfc3339()
        );
    }
    if record.phase == StepPhase::BackOff {
        return "ready to start".to_owned();
    }
    if record.kill.is_some() && !record.state.is_ended() {
        return "the attempt is being stopped".to_owned();
    }
    match record.state {
        StepState::Ready if record.phase == StepPhase::LookUp => {
            "searching for an earlier result".to_owned()
        }
        StepState::Waiting | StepState::Activated | StepState::Ready if record.phase == StepPhase::Attempt && matches!(kind, StepKind::Builtin(_)) => {
            "waiting for its alias, which needs a leader in the first group of shards; a promotion also copies its file".to_owned()
        }
        StepState::Waiting | StepState::Activated | StepState::Ready => {
            "about to request resources".to_owned()
        }
        StepState::Requested if matches!(kind, StepKind::Workflow { .. }) => {
            "its child run is starting".to_owned()
        }
        StepState::Requested => "waiting for resources in the broker's queue".to_owned(),
        StepState::Launching => format!("starting on {host}"),
        StepState::Running if matches!(kind, StepKind::Workflow { .. }) => {
            "waiting for its child run".to_owned()
        }
        StepState::Running => match record.started_at {
            Some(at) => format!("running on {host} since {}", at.to_rfc3339()),
            None => format!("running on {host}"),
        },
        StepState::Unreachable => match record.timer {
            Some(at) => format!(
                "{host} is unreachable; the attempt may still be running, and is given up at {}",
                at.to_rfc3339()
            ),
            None => format!("{host} is unreachable; the attempt may still be running"),
        },
        StepState::Succeeded => "succeeded".to_owned(),
        StepState::Memoized => "not run, because its artifacts already exist".to_owned(),
        StepState::Skipped => match record.skipped_by.as_deref() {
            Some("") | None => "skipped by a user".to_owned(),
            Some(by) => format!("skipped by {by}"),
        },
        StepState::Killed => "stopped, because the run no longer needs it".to_owned(),
        StepState::UpstreamFailed => "not started, because an earlier step failed".to_owned(),
        StepState::Failed | StepState::TimedOut => match failure {
            Some(failure) => format!("failed: {}", failure.message),
            None => "failed".to_owned(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_iterations_are_counted() {
        let mut summary = StepSummary::default();
        for (state, count) in [(StepState::Succeeded, 3), (StepState::Ready, 1)] {
            summary.counts[state as usize] = count;
        }
        assert_eq!(failed_iterations(&summary), None);
        summary.counts[StepState::Failed as usize] = 2;
        assert_eq!(
            failed_iterations(&summary).as_deref(),
            Some("2 of 6 started iterations failed")
        );
    }
}
