//! Translates between attempts and their workers, which are the tasks of the resource manager.

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::run::FailureClass;
use meson_core::run::Seat;
use meson_core::units::Timestamp;
use meson_protocol::task::TaskResult;

use super::Phase;
use super::requests::OWN_UPDATE;
use crate::manager::{Command, TaskFailure, TaskReport, TaskUpdate};
use crate::state::updates::acknowledge;
use crate::state::{Broker, Output};

/// Returns the attempt whose result a worker's terminal update contains.
fn attempt_of(worker: &TaskId, report: &TaskReport) -> Option<TaskId> {
    let result = match report {
        TaskReport::Finished { result } => result,
        TaskReport::Failed(failure) | TaskReport::Killed(failure) => &failure.result,
        _ => return None,
    };
    let result = TaskResult::decode(result).ok()?;
    Some(result.attempt.unwrap_or_else(|| worker.clone()))
}

/// Returns the end of an attempt in a used worker. A time limit or a lack of memory may be due to earlier attempts, so only
/// a failure that the executor names in its result uses a retry.
fn excused(mut report: TaskReport) -> TaskReport {
    if let TaskReport::Failed(failure) | TaskReport::Killed(failure) = &mut report {
        failure.class = FailureClass::Infrastructure;
    }
    report
}

/// Returns the end of an attempt that its worker has not run.
fn not_started() -> TaskReport {
    let message = "the worker ended before it started the attempt";
    TaskReport::Killed(TaskFailure::infrastructure(message))
}

impl Broker {
    /// Handles an update of the resource manager. The update of a worker goes to its attempts.
    pub(in crate::state) fn manager_update(
        &mut self,
        update: TaskUpdate,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        if self.is_of_namesake(&update) {
            return out.extend(acknowledge(&update));
        }
        let id = update.task.clone();
        let worker = self.workers.all.get(&id);
        let Some(worker) = worker.filter(|_| update.uuid.as_deref() != Some(OWN_UPDATE)) else {
            return self.update(update, now, out);
        };
        let agent = worker.agent.clone();
        let is_launched = |task: &TaskId| self.tasks.get(task).is_some_and(|it| it.is_launched());
        let (launched, placed): (Vec<_>, Vec<_>) =
            worker.attempts.iter().cloned().partition(is_launched);
        let of = |task: &TaskId, report, uuid| TaskUpdate {
            task: task.clone(),
            agent: Some(Seat::in_worker(&agent, &id, task)),
            uuid,
            report,
            container: update.container.clone(),
        };
        let goes_on = matches!(
            update.report,
            TaskReport::ResultFollows { .. } | TaskReport::Refused(_)
        );
        if !update.report.is_final() || goes_on {
            out.extend(acknowledge(&update));
            if !update.report.is_alive() && launched.is_empty() {
                self.dismiss(&id, now, out);
            }
            // A refusal answers a second launch of the worker.
            if !matches!(update.report, TaskReport::Refused(_)) {
                for task in &launched {
                    self.update(of(task, update.report.clone(), None), now, out);
                }
            }
            return;
        }
        // One attempt gets the id of the update, so that the resource manager keeps it until the commit.
        let named = attempt_of(&id, &update.report);
        let uncommitted = worker.succeeded.as_ref().filter(|_| !worker.is_committed);
        let receiver = match (&worker.phase, &named) {
            (Phase::Ended(Some(receiver)), _) => Some(receiver.clone()),
            (_, Some(named)) if launched.contains(named) || uncommitted == Some(named) => {
                Some(named.clone())
            }
            (_, Some(_)) => None,
            // The worker gets its next attempt only after the commit, so that one has not started.
            (_, None) => uncommitted.or(launched.first()).cloned(),
        };
        self.set_phase(&id, Phase::Ended(receiver.clone()), now);
        for task in &placed {
            self.requeue(task, out);
        }
        let report = |task: &TaskId| match (&update.report, &named) {
            (report, Some(named)) if named == task && *task == id => report.clone(),
            (report, Some(named)) if named == task => excused(report.clone()),
            (TaskReport::Finished { .. }, _) | (_, Some(_)) => not_started(),
            (report, None) => excused(without_result(report.clone())),
        };
        for task in launched.iter().filter(|it| Some(*it) != receiver.as_ref()) {
            self.update(of(task, report(task), None), now, out);
        }
        match &receiver {
            Some(task) => self.update(of(task, report(task), update.uuid.clone()), now, out),
            None => out.extend(acknowledge(&update)),
        }
    }

    /// Returns whether an update is of an execution before a delete or a restore, whose agent has come back. Only Mesos can have two
    /// tasks with one id, and only on different agents.
    fn is_of_namesake(&self, update: &TaskUpdate) -> bool {
        let worker = self.workers.all.get(&update.task).map(|it| &it.agent);
        let own = worker.or_else(|| {
            self.tasks
                .get(&update.task)
                .filter(|it| it.observed && it.is_launched())?
                .agent
                .as_ref()
        });
        let is_other = own
            .zip(update.agent.as_ref())
            .is_some_and(|(own, seat)| !seat.is_empty() && *own != seat.id);
        is_other && !self.settings.manager_places
    }

    /// Addresses the commands from `start` on to the workers of their attempts.
    pub(in crate::state) fn address_workers(&mut self, out: &mut Vec<Output>, start: usize) {
        for mut output in out.split_off(start) {
            match &mut output {
                Output::Command(Command::Kill { task, .. }) => *task = self.task_of(task),
                Output::Command(Command::Reconcile(tasks)) => {
                    for (task, _) in tasks {
                        *task = self.task_of(task);
                    }
                }
                Output::Command(Command::Acknowledge { task, agent, uuid }) => {
                    let id = agent.worker.take().map_or_else(|| task.clone(), |it| *it);
                    if uuid == OWN_UPDATE {
                        self.worker_committed(&id, task, out);
                        continue;
                    }
                    *task = id;
                }
                _ => {}
            }
            out.push(output);
        }
    }

    /// Returns the task of the resource manager that runs an attempt.
    pub(super) fn task_of(&self, attempt: &TaskId) -> TaskId {
        let worker = self.tasks.get(attempt).and_then(|it| it.worker.as_deref());
        worker.unwrap_or(attempt).clone()
    }
}

/// Removes data that name no attempt.
fn without_result(mut report: TaskReport) -> TaskReport {
    if let TaskReport::Failed(failure) | TaskReport::Killed(failure) | TaskReport::Lost(failure) =
        &mut report
    {
        failure.result = Bytes::new();
    }
    report
}
