//! The actor of an attempt that runs another workflow. It submits a child run and waits for its end.
//!
//! The id of the child run is derived from the attempt. So if the actor restarts, it finds the same
//! run. The attempt itself needs no resources from a broker.

use std::time::Duration;

use actix::prelude::*;
use meson_actors::ChildSpec;
use meson_core::ids::{NodeId, RunId, TaskId};
use meson_core::run::{Failure, FailureCause, FailureClass, Input, LaunchKind, Outcome, RunState};
use tokio::sync::watch;
use tracing::warn;

use super::actor::{KillStep, StepSeed};
use super::lineage;
use crate::actors::control;
use crate::actors::messages::ReportError;
use crate::actors::submit::submit;
use crate::admission::Submission;
use crate::catalog::limits::{Claim, Hold};
use crate::foundation::error::{EngineError, ErrorKind};
use crate::foundation::layout::ShardKey;
use crate::runs::ids::child_run_id;
use crate::runs::summary::{self, AwaitEnd, RunEnd};

/// Pause before a failed call is repeated.
const RETRY: Duration = Duration::from_millis(100);
/// Pause before the state of a stuck child run is read again, or a start is repeated that may wait for long.
const CHECK_STUCK: Duration = Duration::from_secs(2);

pub(in crate::actors) struct ChildRunActor {
    seed: StepSeed,
    /// Whether an earlier incarnation has crashed.
    restarted: bool,
    killed: watch::Sender<bool>,
}

/// Returns the child that a run starts for such an attempt.
pub(in crate::actors) fn child_run(seed: StepSeed) -> ChildSpec<ChildRunActor> {
    seed.into_child(|seed, restarted| async move {
        Ok(ChildRunActor {
            seed,
            restarted,
            killed: watch::Sender::new(false),
        })
    })
}

impl Actor for ChildRunActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.seed.node.metrics().active_steps.inc();
        let work = run_with_limits(self.seed.clone(), self.killed.subscribe());
        ctx.spawn(work.into_actor(self).map(|(), _, ctx| ctx.stop()));
        if self.restarted {
            // The previous incarnation may have received the kill request.
            let details = self.seed.describe();
            ctx.spawn(details.into_actor(self).map(|details, actor, ctx| {
                if matches!(details, Ok(Some(details)) if details.kill) {
                    actor.kill(ctx);
                }
            }));
        }
    }
}

impl Drop for ChildRunActor {
    fn drop(&mut self) {
        self.seed.node.progress().remove(&self.seed.task);
        self.seed.node.metrics().active_steps.dec();
    }
}

impl Handler<KillStep> for ChildRunActor {
    type Result = ();

    fn handle(&mut self, _: KillStep, ctx: &mut Self::Context) {
        self.kill(ctx);
    }
}

impl ChildRunActor {
    /// Cancels the child run. [`run_child`] then reports its end.
    fn kill(&mut self, ctx: &mut Context<Self>) {
        if self.killed.send_replace(true) {
            return;
        }
        let seed = self.seed.clone();
        let cancelled = async move {
            let Some((run, _)) = submission(&seed).await else {
                return;
            };
            let reason = format!("its parent {} was stopped", seed.task);
            // A user can force the cancellation later, while the child runs its cleanup steps.
            while let Ok(Some(details)) = seed.describe().await {
                let cancelled = match details.is_forced {
                    true => control::force_cancel(&seed.node, &run, &reason).await,
                    false => control::cancel(&seed.node, &run, &reason).await,
                };
                match cancelled {
                    Ok(()) => tokio::time::sleep(CHECK_STUCK).await,
                    // The child run has ended, but its retry may be on the way.
                    Err(error) if error.kind() == ErrorKind::Conflict => {}
                    // It may not exist yet.
                    Err(error) => warn!(%run, %error, "cannot cancel the child run, trying again"),
                }
                tokio::time::sleep(RETRY).await;
            }
        };
        ctx.spawn(cancelled.into_actor(self));
    }
}

/// Returns the id of the child run, and the submission that starts a new one. If the submission has another id, the attempt
/// continues an earlier run. `None`: the attempt has ended, or it was failed because its
/// definition is invalid.
async fn submission(seed: &StepSeed) -> Option<(RunId, Submission)> {
    let details = seed.describe().await.ok()??;
    let spec = match details.spec {
        Ok(spec) => *spec,
        Err(failure) => {
            report_end(seed, Outcome::Failed(failure)).await;
            return None;
        }
    };
    let LaunchKind::Workflow { definition, params } = spec.kind else {
        let failure = step_failure("the step is not a workflow".to_owned());
        report_end(seed, Outcome::Failed(failure)).await;
        return None;
    };
    let ending = seed.node.topology().ending_of(&seed.task.run);
    let id_of =
        |task: &TaskId| child_run_id(&definition.name, task, ending, details.date_of_children);
    let earlier = loop {
        match details
            .lineage
            .continued(&seed.node, &seed.task, |it| id_of(it).ok())
            .await
        {
            Ok(earlier) => break earlier,
            Err(error) => {
                warn!(task = %seed.task, %error, "cannot find the child run, trying again")
            }
        }
        tokio::time::sleep(RETRY).await;
    };
    let tags = details.lineage.tags();
    match id_of(&seed.task) {
        Ok(run) => {
            let submission = Submission {
                id: Some(run.clone()),
                params,
                tags,
                time: Some(details.time),
                bundle: details.bundle,
                force: details.force,
                from: details.from,
                code: details.code,
                owner: Some(spec.owner),
                parent: Some(seed.task.clone()),
                variables_of: details.shares_code.then(|| seed.task.run.clone()),
                ..Submission::new(*definition)
            };
            Some((earlier.unwrap_or(run), submission))
        }
        Err(error) => {
            report_end(seed, Outcome::Failed(step_failure(error.to_string()))).await;
            None
        }
    }
}

/// Takes the limits of the attempt, and releases them when the child run has ended.
async fn run_with_limits(seed: StepSeed, mut killed: watch::Receiver<bool>) {
    let claims = Claim::of_attempt(&seed.task, &seed.limits, seed.node.now());
    let slots = Hold::take(&seed.node, seed.node.lines(), claims);
    let killed = async move { killed.wait_for(|killed| *killed).await.map(drop) };
    let has_started = tokio::select! {
        biased;
        () = slots.taken() => true,
        _ = killed => has_child(&seed).await,
    };
    let has_ended = if has_started {
        run_child(&seed).await
    } else {
        report_end(&seed, Outcome::Killed).await;
        true
    };
    if has_ended {
        slots.release();
    }
}

/// Returns whether an earlier incarnation of the actor has submitted the child run.
async fn has_child(seed: &StepSeed) -> bool {
    let Some((run, _)) = submission(seed).await else {
        return true;
    };
    loop {
        match summary::find(&seed.node, &run).await {
            Ok(found) => return found.is_some(),
            Err(error) => warn!(%run, %error, "cannot find the child run, trying again"),
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Submits a new child run, or retries an earlier one.
async fn start(seed: &StepSeed, run: &RunId, submission: Submission) -> Result<(), EngineError> {
    let Ok(Some(details)) = seed.describe().await else {
        return Ok(());
    };
    if submission.id.as_ref() != Some(run) {
        return match details.kill || details.lineage.is_running {
            true => Ok(()),
            false => lineage::resume(&seed.node, run).await,
        };
    }
    Box::pin(submit(&seed.node, submission)).await.map(drop)
}

/// Submits the child run, waits for it, and reports its end. Returns false if the end is unknown.
async fn run_child(seed: &StepSeed) -> bool {
    let (run, last_step) = loop {
        let Some((run, submission)) = submission(seed).await else {
            return false;
        };
        let last_step = submission.definition.last_step().map(|(node, _)| node);
        match start(seed, &run, submission).await {
            Ok(()) => break (run, last_step),
            Err(error) if !error.refuses_start() => {
                warn!(%run, %error, "cannot submit a child run, trying again");
                let message = format!("its run waits: {error}");
                let progress = seed.node.progress();
                progress.update(&seed.task, |it| it.message = message);
                tokio::time::sleep(if error.is_brief() { RETRY } else { CHECK_STUCK }).await;
            }
            // An accepted child continues, even if a pool or a secret that it names is gone.
            Err(error) if error.code() != "run_exists" && has_child(seed).await => {
                break (run, last_step);
            }
            Err(error) => {
                let failure = step_failure(error.to_string());
                report_end(seed, Outcome::Failed(failure)).await;
                return true;
            }
        }
    };
    let running = Input::Running {
        instance: seed.instance.clone(),
        attempt: seed.task.attempt,
        url: None,
    };
    report(seed, running).await;
    let outcome = wait_for(seed, &run, last_step).await;
    report_end(seed, outcome).await;
    true
}

/// Waits until the child run has ended.
async fn wait_for(seed: &StepSeed, run: &RunId, last_step: Option<NodeId>) -> Outcome {
    let details = seed.describe().await.ok().flatten();
    let spec = details.and_then(|details| details.spec.ok());
    let wanted = spec.map(|spec| spec.outputs).unwrap_or_default();
    let key = ShardKey::run(run);
    let call = AwaitEnd {
        run: run.clone(),
        wait: seed.node.timing().long_poll,
        outputs_of: last_step.filter(|_| !wanted.is_empty()),
    };
    let show = |message: String| {
        let progress = seed.node.progress();
        progress.update(&seed.task, |it| it.message = message);
    };
    let pointer = || format!("`mesonctl explain {run}` shows its steps");
    show(pointer());
    loop {
        let RunEnd {
            state,
            error,
            stuck,
            mut outputs,
        } = match seed.node.call(&key, call.clone()).await {
            Ok(end) => end,
            Err(error) => {
                warn!(%run, %error, "cannot read the state of a child run, trying again");
                tokio::time::sleep(RETRY).await;
                continue;
            }
        };
        match state {
            RunState::Running => match stuck {
                None => show(pointer()),
                // The attempt waits until a person resumes or cancels the child run.
                Some(reason) => {
                    show(format!("run {run} is stuck: {reason}"));
                    tokio::time::sleep(CHECK_STUCK).await;
                }
            },
            RunState::Succeeded => {
                outputs.retain(|name, _| wanted.contains(name));
                return Outcome::Succeeded { outputs };
            }
            RunState::Cancelled => return Outcome::Failed(cancelled(run, error)),
            RunState::Failed => {
                let reason = error.unwrap_or_else(|| "unknown reason".to_owned());
                let failure = step_failure(format!("run {run} failed: {reason}"));
                return Outcome::Failed(failure.because(FailureCause::ChildRun(run.clone())));
            }
        }
    }
}

fn step_failure(message: String) -> Failure {
    Failure::new(FailureClass::Step, message)
}

/// Returns the failure of an attempt after its child run was cancelled. It is not retried, because
/// a retry would start this run again. If the parent itself cancelled the run, the attempt counts
/// as killed, and this failure is ignored.
fn cancelled(run: &RunId, reason: Option<String>) -> Failure {
    let reason = reason
        .filter(|reason| !reason.is_empty())
        .map_or_else(String::new, |reason| format!(": {reason}"));
    Failure {
        retryable: false,
        cause: Some(FailureCause::ChildRun(run.clone())),
        ..step_failure(format!("run {run} was cancelled{reason}"))
    }
}

pub(super) async fn report_end(seed: &StepSeed, outcome: Outcome) {
    let ended = Input::ended(seed.instance.clone(), seed.task.attempt, outcome);
    report(seed, ended).await;
}

pub(super) async fn report(seed: &StepSeed, input: Input) {
    match seed.parent.report(input).await {
        // If the run's actor stops, its supervisor stops this one.
        Ok(Ok(()) | Err(ReportError::NotCommitted)) | Err(_) => {}
        Ok(Err(ReportError::Rejected(reason))) => {
            warn!(task = %seed.task, reason, "run rejected a report");
        }
    }
}
