//! Handles status updates and timers of an attempt.

use std::collections::BTreeMap;

use super::{Rejected, Transition, back_off, outputs, truncate};
use crate::definition::{Builtin, Step, StepKind, UnreachablePolicy};
use crate::ids::{Attempt, Instance, TaskId};
use crate::run::event::{LateReport, RunEvent};
use crate::run::failure::{Failure, FailureCause, FailureClass};
use crate::run::input::{Input, Outcome};
use crate::run::journal::Cause;
use crate::run::limits;
use crate::run::reads::Reads;
use crate::run::record::{KillReason, StepPhase, StepRecord, StepState};
use crate::run::state::header;
use crate::run::training::SavedFolder;
use crate::sizing::Usage;
use crate::units::{Duration, Timestamp};

impl Transition<'_> {
    /// Returns the record of the step if the attempt is the current one. An update from another
    /// attempt is recorded as late.
    fn current(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        report: LateReport,
    ) -> Result<Option<StepRecord>, Rejected> {
        self.check(instance, attempt)?;
        let known = self
            .step_record(instance)
            .filter(|record| attempt.0 >= 1 && attempt <= record.attempt);
        let Some(record) = known else {
            return Err(Rejected::Unknown {
                instance: instance.clone(),
                attempt,
            });
        };
        if record.attempt == attempt && record.phase == StepPhase::Attempt {
            return Ok(Some(record));
        }
        self.emit(RunEvent::LateUpdate {
            instance: instance.clone(),
            attempt,
            update: report,
            at: self.now,
        });
        Ok(None)
    }

    /// Handles an update from an attempt that has not ended. An update that does not fit the state of the step changes nothing.
    pub(super) fn attempt_moved(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        update: &Input,
    ) -> Result<(), Rejected> {
        let Some(record) = self.current(instance, attempt, LateReport::Alive)? else {
            return Ok(());
        };
        let (instance, at, place) = (instance.clone(), self.now, record.place.as_deref());
        let is_waiting = record.awaits_launch() && record.kill.is_none();
        let shorten = |reason: &str| truncate(reason, limits::REASON_BYTES).to_owned();
        let event = match update {
            Input::Requested { .. } if record.state == StepState::Ready => {
                RunEvent::AttemptRequested {
                    instance,
                    attempt,
                    at,
                }
            }
            Input::Returned { .. } if place.is_some_and(|it| it.agent.worker.is_some()) => {
                RunEvent::AttemptReturned {
                    instance,
                    attempt,
                    at,
                }
            }
            // An attempt that has an agent does not move to another pool, because it may run there.
            Input::PoolChanged {
                from, to, reason, ..
            } if is_waiting && place.is_none_or(|it| it.agent.is_empty()) => {
                RunEvent::AttemptPoolChanged {
                    instance,
                    attempt,
                    from: from.clone(),
                    to: to.clone(),
                    reason: shorten(reason),
                    at,
                }
            }
            Input::Launching { .. } if is_waiting && self.is_paused() => {
                self.request_kill(&instance, attempt, KillReason::Withdrawn);
                return Ok(());
            }
            Input::Launching {
                pool,
                agent,
                host,
                mates,
                ..
            } => {
                let is_elsewhere = place
                    .is_none_or(|it| it.agent != *agent || it.host != *host || it.mates != *mates);
                let has_moved = record.state == StepState::Launching && is_elsewhere;
                if !record.awaits_launch() && !has_moved {
                    return Ok(());
                }
                RunEvent::AttemptLaunching {
                    instance,
                    attempt,
                    pool: pool.clone(),
                    agent: agent.clone(),
                    host: host.clone(),
                    mates: mates.clone(),
                    at,
                }
            }
            Input::Running { url, .. }
                if record.state != StepState::Running
                    || (url.is_some() && place.is_none_or(|it| it.url != *url)) =>
            {
                let (step, since) = (
                    self.plan.step(instance.node),
                    record.started_at.unwrap_or(at),
                );
                RunEvent::AttemptRunning {
                    instance,
                    attempt,
                    url: url.clone(),
                    timer: step.and_then(|step| latest_end(step, since)),
                    at,
                }
            }
            Input::Unreachable { reason, .. } if record.state != StepState::Unreachable => {
                let timer = self.unreachable_until(&instance, &record);
                RunEvent::AttemptUnreachable {
                    instance,
                    attempt,
                    reason: reason.as_deref().map(shorten),
                    timer,
                    at,
                }
            }
            _ => return Ok(()),
        };
        self.emit(event);
        Ok(())
    }

    pub(super) fn files_left(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        folder: &SavedFolder,
    ) {
        let record = self.step_record(instance);
        if record.is_some_and(|it| it.is_in_attempt(attempt) && it.left.is_none()) {
            self.emit(RunEvent::FilesLeft {
                instance: instance.clone(),
                attempt,
                folder: folder.clone(),
            });
            if self.resumes(instance) {
                self.give_files(instance, Some(folder.clone()));
            }
        }
    }

    pub(super) fn report_written(&mut self, instance: &Instance, attempt: Attempt) {
        let record = self.step_record(instance);
        if record.is_some_and(|it| it.is_in_attempt(attempt) && !it.has_report) {
            self.emit(RunEvent::ReportWritten {
                instance: instance.clone(),
                attempt,
            });
        }
    }

    /// Returns when to stop waiting for an attempt that becomes unreachable now. `None`: never.
    fn unreachable_until(&self, instance: &Instance, record: &StepRecord) -> Option<Timestamp> {
        if record.kill.is_some() {
            return Some(self.now.after(limits::UNWANTED_GRACE));
        }
        let step = self.plan.step(instance.node)?;
        match step.unreachable {
            UnreachablePolicy::ReplaceAfter(grace) => Some(self.now.after(grace)),
            UnreachablePolicy::Wait => {
                let limit = step.timeout?;
                Some(
                    record
                        .started_at
                        .unwrap_or(self.now)
                        .after(limit)
                        .max(self.now),
                )
            }
        }
    }

    pub(super) fn attempt_ended(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        outcome: &Outcome,
        usage: Option<&Usage>,
        reads: Option<&Reads>,
    ) -> Result<(), Rejected> {
        let report = match outcome {
            Outcome::Succeeded { .. } => LateReport::Succeeded,
            Outcome::Failed(_) => LateReport::Failed,
            Outcome::Killed => LateReport::Killed,
        };
        let Some(record) = self.current(instance, attempt, report)? else {
            return Ok(());
        };
        if record.started_at.is_none()
            && let Some(usage) = usage.filter(|usage| usage.is_measured())
        {
            // A short process reports only its end.
            self.emit(RunEvent::AttemptRunning {
                instance: instance.clone(),
                attempt,
                url: None,
                timer: None,
                at: Timestamp(self.now.0.saturating_sub(usage.wall_ms)),
            });
        }
        self.measure(instance, &record, outcome, usage);
        self.observe_end(instance, outcome, reads);
        if self.end_paused_trial(instance) || self.end_without_result(instance, &record, outcome) {
            return Ok(());
        }
        match outcome {
            Outcome::Succeeded { .. }
                if let Some(step) = self
                    .plan
                    .step(instance.node)
                    .filter(|it| it.kind == StepKind::Builtin(Builtin::BestTrial)) =>
            {
                self.return_best_trial(instance, step);
            }
            // If the attempt succeeded before the kill request arrived, the step succeeded.
            Outcome::Succeeded { outputs } => {
                let Some(step) = self.plan.step(instance.node) else {
                    return Ok(());
                };
                match outputs::check(step, outputs)
                    .and_then(|()| self.score_trial(instance, step, outputs))
                {
                    Ok(()) => self.end_step(instance, StepState::Succeeded, None, outputs.clone()),
                    Err(failure) => self.attempt_failed(instance, &record, failure),
                }
            }
            Outcome::Failed(failure) => self.attempt_failed(instance, &record, failure.clone()),
            Outcome::Killed => {
                let message = "the task was killed outside Meson".to_owned();
                self.attempt_failed(
                    instance,
                    &record,
                    Failure::new(FailureClass::Infrastructure, message),
                );
            }
        }
        Ok(())
    }

    /// Handles the end of an attempt that did not succeed.
    fn attempt_failed(&mut self, instance: &Instance, record: &StepRecord, failure: Failure) {
        match record.kill {
            Some(KillReason::Cancelled | KillReason::OtherBranchWon) => {
                self.end_step(instance, StepState::Killed, None, BTreeMap::new());
            }
            Some(KillReason::Timeout) => {
                self.retry_or_fail(instance, record, self.timeout_failure(instance), None);
            }
            Some(KillReason::Withdrawn) => self.withdrawn(instance, record),
            None if failure.cause == Some(FailureCause::DataMissing) => {
                self.data_is_missing(instance, record, failure);
            }
            None => self.retry_or_fail(instance, record, failure, None),
        }
    }

    /// Starts another attempt if the limit of retries allows it, otherwise ends the step.
    /// `given_up`: the attempt did not end, but the coordinator stops waiting for it, and the next
    /// one starts at this time.
    fn retry_or_fail(
        &mut self,
        instance: &Instance,
        record: &StepRecord,
        failure: Failure,
        given_up: Option<Timestamp>,
    ) {
        if failure.class == FailureClass::OutOfMemory {
            self.note_cause(instance, record.attempt, Cause::OutOfMemory);
        }
        let message = truncate(&failure.message, Failure::MAX_MESSAGE_BYTES).to_owned();
        let failure = self.check_memory_limit(instance, record, Failure { message, ..failure });
        let failures = record.failures[failure.class as usize];
        let retries = self.retries(instance, &failure);
        // Any other step would need the same time again.
        let continues = failure.class == FailureClass::Timeout && self.resumes(instance);
        let budget = match failure.class {
            FailureClass::Step => retries,
            FailureClass::Infrastructure => u32::from(limits::INFRASTRUCTURE_RETRIES),
            FailureClass::OutOfMemory => u32::from(limits::MEMORY_RETRIES),
            FailureClass::Timeout if continues => retries,
            FailureClass::Timeout => 0,
        };
        let is_allowed = u32::from(failures) < budget || failure.is_free();
        let again =
            (failure.retryable || continues) && is_allowed && self.state().is_needed(instance);
        if again || given_up.is_some() {
            // An attempt with a checkpoint has made progress, so the pause does not grow.
            let saved_at = record.training.as_ref().and_then(|it| it.saved_at);
            let in_a_row = match saved_at.zip(record.started_at) {
                Some((saved_at, started_at)) if saved_at >= started_at => 1,
                _ => failures.saturating_add(1),
            };
            let chosen = self.plan.step(instance.node).and_then(|it| it.retry_delay);
            let chosen = chosen
                .filter(|_| matches!(failure.class, FailureClass::Step | FailureClass::Timeout));
            let wait = || {
                let task = self.task(instance, record.attempt);
                chosen.or(task.map(|t| back_off(&t, failure.class, in_a_row)))
            };
            let retry_at = given_up.unwrap_or_else(|| self.now.after(wait().unwrap_or_default()));
            self.emit(RunEvent::AttemptFailed {
                instance: instance.clone(),
                attempt: record.attempt,
                failure: failure.clone(),
                given_up: given_up.is_some(),
                retry_at,
                at: self.now,
            });
        }
        if !again {
            let state = if failure.class == FailureClass::Timeout {
                StepState::TimedOut
            } else {
                StepState::Failed
            };
            self.end_step(instance, state, Some(failure), BTreeMap::new());
        }
    }

    /// Returns the limit for a failure that is no infrastructure failure.
    fn retries(&self, instance: &Instance, failure: &Failure) -> u32 {
        let stated = self
            .plan
            .step(instance.node)
            .map_or(Some(0), |it| it.retries);
        // A program that resumes does not repeat its work.
        let repeats_effects = failure.is_own_error() && !self.resumes(instance);
        stated.unwrap_or(if repeats_effects { 0 } else { limits::RESTARTS })
    }

    fn timeout_failure(&self, instance: &Instance) -> Failure {
        let step = self.plan.step(instance.node);
        let limit = step.and_then(|step| step.timeout).unwrap_or_default();
        let message = match step.map(|step| &step.kind) {
            Some(StepKind::Signal { .. }) => format!("no matching signal arrived within {limit}"),
            Some(StepKind::Approval { .. }) => format!("there was no decision within {limit}"),
            _ => format!("it ran longer than its timeout of {limit}"),
        };
        Failure::new(FailureClass::Timeout, message)
    }

    pub(super) fn task(&self, instance: &Instance, attempt: Attempt) -> Option<TaskId> {
        Some(TaskId {
            run: header(&self.records)?.id.clone(),
            step: self.plan.step(instance.node)?.name.clone(),
            path: instance.path.clone(),
            attempt,
            rank: 0,
        })
    }

    pub(super) fn request_kill(
        &mut self,
        instance: &Instance,
        attempt: Attempt,
        reason: KillReason,
    ) {
        self.emit(RunEvent::KillRequested {
            instance: instance.clone(),
            attempt,
            reason,
            at: self.now,
        });
    }

    pub(super) fn move_timer(&mut self, instance: &Instance, attempt: Attempt, timer: Timestamp) {
        self.emit(RunEvent::TimerMoved {
            instance: instance.clone(),
            attempt,
            timer,
        });
    }

    /// Handles a timer. It is ignored if the step no longer waits for it.
    pub(super) fn timer(&mut self, instance: &Instance, attempt: Attempt) {
        let Some(record) = self
            .step_record(instance)
            .filter(|record| record.attempt == attempt)
        else {
            return;
        };
        let Some(due) = record
            .timer
            .filter(|_| matches!(record.phase, StepPhase::Attempt | StepPhase::BackOff))
        else {
            return;
        };
        if self.now < due {
            return self.move_timer(instance, attempt, due);
        }
        if record.phase == StepPhase::BackOff {
            if self.state().is_needed(instance) {
                self.start_attempt(instance.clone());
            }
        } else if record.state == StepState::Unreachable {
            self.give_up(instance, &record);
        } else if record.kill.is_none() {
            self.request_kill(instance, attempt, KillReason::Timeout);
        }
    }

    /// Replaces an attempt after its agent was unreachable for too long.
    fn give_up(&mut self, instance: &Instance, record: &StepRecord) {
        if self.end_paused_trial(instance) {
            return;
        }
        let policy = self.plan.step(instance.node).map(|step| step.unreachable);
        let failure = match (record.kill, policy) {
            (Some(KillReason::Withdrawn), _) => return self.withdrawn(instance, record),
            (Some(KillReason::Cancelled | KillReason::OtherBranchWon), _) => {
                let failure = Some(unreachable_failure(limits::UNWANTED_GRACE));
                return self.end_step(instance, StepState::Killed, failure, BTreeMap::new());
            }
            // Only the step's own timeout ends the wait of this policy.
            (Some(KillReason::Timeout), _) | (None, Some(UnreachablePolicy::Wait)) => {
                self.timeout_failure(instance)
            }
            (None, Some(UnreachablePolicy::ReplaceAfter(grace))) => unreachable_failure(grace),
            (None, None) => unreachable_failure(limits::UNWANTED_GRACE),
        };
        self.retry_or_fail(instance, record, failure, Some(self.now));
        let waits = self
            .step_record(instance)
            .is_some_and(|record| record.phase == StepPhase::BackOff);
        if waits {
            self.start_attempt(instance.clone());
        }
    }
}

/// Returns when the run kills an attempt that is running `since` then. `None`: it has no timeout.
///
/// An executor applies the timeout itself, because only it knows when the process starts and ends. A Pod or a worker is
/// already running while it downloads inputs. So the run only kills a task whose executor has failed to do so.
fn latest_end(step: &Step, since: Timestamp) -> Option<Timestamp> {
    let end = since.after(step.timeout?);
    Some(match step.kind.has_task() {
        true => end.after(limits::preparation(step.timeout)),
        false => end,
    })
}

fn unreachable_failure(grace: Duration) -> Failure {
    Failure::new(
        FailureClass::Infrastructure,
        format!("its agent was unreachable for {grace}"),
    )
}
