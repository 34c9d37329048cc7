//! Updates about the state of tasks.

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::run::{Allocation, FailureCause, FailureClass};
use meson_core::units::Timestamp;

use super::task::TrackedTask;
use super::{Broker, MAX_TASKS, Output, TaskSignal};
use crate::manager::{Command, TaskFailure, TaskReport, TaskUpdate};
use crate::messages::AttemptState;
use crate::stats::Timing;

/// What a report means for an attempt.
#[derive(Debug, Clone, PartialEq)]
enum Meaning {
    State(AttemptState),
    /// The manager does not know the task. It has to be asked again.
    Unknown,
    /// The report is about another launch of the task.
    Ignore,
}

/// Interprets a report. `reported`: the task is known to have started. `killing`: the broker asked for its end.
fn interpret(report: TaskReport, reported: bool, killing: bool) -> Meaning {
    Meaning::State(match report {
        TaskReport::Launching | TaskReport::Queued { .. } => AttemptState::Launching,
        TaskReport::Running { url } => AttemptState::Running { url },
        TaskReport::Killing => AttemptState::Killing,
        TaskReport::Finished { result } => AttemptState::Finished { data: result },
        TaskReport::Killed(_) | TaskReport::ResultFollows { killed: true } if killing => {
            AttemptState::Killed
        }
        TaskReport::Killed(failure) | TaskReport::Failed(failure) | TaskReport::Lost(failure) => {
            failed_with(failure)
        }
        TaskReport::Refused(_) if reported => return Meaning::Ignore,
        TaskReport::Refused(failure) => failed_with(failure),
        // The step actor waits for the result, and only then decides about the attempt.
        TaskReport::ResultFollows { .. } => AttemptState::Finished { data: Bytes::new() },
        TaskReport::Unreachable => AttemptState::Unreachable,
        TaskReport::Unknown => return Meaning::Unknown,
    })
}

impl Broker {
    pub(super) fn update(&mut self, update: TaskUpdate, now: Timestamp, out: &mut Vec<Output>) {
        let task = update.task.clone();
        let uuid = update.uuid.as_deref();
        if uuid.is_some_and(|uuid| self.recent.contains(&task, uuid)) {
            // It was committed already, but the acknowledgement was lost or late.
            self.stats.repeated_updates += 1;
            out.extend(acknowledge(&update));
            return;
        }
        let known = self.tasks.contains_key(&task);
        let sent = self.unacknowledged.get(&task);
        if !known
            && let Some(sent) = sent.filter(|sent| sent.uuid == update.uuid)
            && let Meaning::State(state) = interpret(sent.report.clone(), true, true)
        {
            // The end of the attempt is not committed yet. It is sent again, in case the step actor has ended.
            self.stats.repeated_updates += 1;
            let signal = TaskSignal::State {
                agent: update.agent,
                uuid: update.uuid,
                state,
            };
            out.push(Output::Signal(task, signal));
            return;
        }
        if !known {
            // It matters only if the task lives, or if the update has to be acknowledged.
            let matters = update.uuid.is_some() || update.report.is_alive();
            if !matters || self.tasks.len() >= MAX_TASKS {
                return;
            }
        }
        if let Some(request) = self.withdraw(&task) {
            // The task is in the queue, but an earlier broker has launched it.
            let launched = TrackedTask {
                observed: true,
                ..TrackedTask::found(update.agent.clone())
            };
            self.tasks.insert(task.clone(), launched);
            self.count_claim(&task, &Allocation::from(&request), now);
        }
        match self.tasks.get(&task) {
            Some(known) if known.observed => self.observed_update(update, now, out),
            _ => self.unobserved_update(update, now, out),
        }
    }

    /// Handles an update of a task without a step actor.
    pub(super) fn unobserved_update(
        &mut self,
        update: TaskUpdate,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let check_at = now.after(self.settings.orphan_grace);
        let known = self.tasks.get_or_insert_with(&update.task, || TrackedTask {
            next_action: Some(check_at),
            ..TrackedTask::found(None)
        });
        known.found_at(update.agent.as_ref());
        if known.killing && known.vacating && update.report.is_final() {
            // The broker has ended it, and not its run. So the run may still have to commit this end.
            known.killing = false;
            known.next_action = Some(now);
        }
        if !known.killing {
            known.keep_update(update);
            return;
        }
        // No run needs the task, and it is being killed.
        out.extend(acknowledge(&update));
        match update.report {
            TaskReport::Running { .. } | TaskReport::Launching | TaskReport::Queued { .. } => {
                known.still_alive(now)
            }
            TaskReport::Unreachable => known.unreachable = true,
            TaskReport::Killing => {}
            _ => {
                self.forget(&update.task);
            }
        }
    }

    /// Handles an update of a task that has a step actor.
    fn observed_update(&mut self, mut update: TaskUpdate, now: Timestamp, out: &mut Vec<Output>) {
        if let Some(failure) = self.give_up_launch(&update, now) {
            self.reconciler.answered(&update.task);
            let signal = TaskSignal::state(failed_with(failure));
            return out.push(Output::Signal(update.task, signal));
        }
        self.judge_launch(&mut update, now);
        let task = update.task.clone();
        let Some(known) = self.tasks.get_mut(&task) else {
            return;
        };
        known.found_at(update.agent.as_ref());
        if update.container.is_some() {
            known.container.clone_from(&update.container);
        }
        if let TaskReport::Queued { reason, lacks_room } = update.report {
            // The step actor would count it as a launch that has not reached its agent.
            self.note_state(&task, &AttemptState::Launching, false, now, out);
            return self.waits(&task, reason, lacks_room, now);
        }
        known.wait = None;
        let is_evicted = update.report == TaskReport::Killing && !known.killing;
        let killing = known.killing && !known.vacating;
        let meaning = interpret(update.report.clone(), known.reported, killing);
        known.reported |= update.uuid.is_some();
        let state = match meaning {
            Meaning::Ignore => return,
            Meaning::Unknown => {
                let agent = known.agent.clone();
                if self.reconciler.unknown(&task, agent, now) {
                    failed("no agent knows the task any more")
                } else {
                    AttemptState::Unreachable
                }
            }
            Meaning::State(state) => {
                if state != AttemptState::Unreachable {
                    self.reconciler.answered(&task);
                }
                state
            }
        };
        if is_evicted {
            // The checkpoint of a gang needs all of its tasks, so all get the notice.
            for mate in self.members(&task).iter().filter(|it| **it != task) {
                if let Some(mate) = self.tasks.get_mut(mate) {
                    mate.vacate(None, now);
                }
            }
        }
        let state = self.excuse_memory(&task, state);
        let state = self.name_displacement(&task, state);
        let state = self.name_maintenance(&task, state);
        if state == AttemptState::Unreachable {
            let agent = self.tasks.get(&task).and_then(|known| known.agent.clone());
            self.reconciler.unreachable(task.clone(), agent, now);
        }
        let is_lost = matches!(update.report, TaskReport::Unreachable | TaskReport::Lost(_));
        self.note_state(&task, &state, is_lost, now, out);
        let result_follows = matches!(update.report, TaskReport::ResultFollows { .. });
        if !result_follows {
            self.note_outcome(&task, &state, now);
        }
        let has_ended = matches!(
            state,
            AttemptState::Finished { .. } | AttemptState::Failed { .. } | AttemptState::Killed
        );
        if has_ended
            && !result_follows
            && let Some(known) = self.forget(&task)
            && let Some(role) = self.role_of_mut(&known.owner)
        {
            role.room_changed(known.agent.as_deref().unwrap_or_default());
        }
        let signal = TaskSignal::State {
            agent: update.agent.clone(),
            uuid: update.uuid.clone(),
            state,
        };
        if update.uuid.is_some() {
            self.unacknowledged.insert(task.clone(), update);
        }
        out.push(Output::Signal(task, signal));
    }

    /// Turns "out of memory" into an infrastructure failure if another task in the same container is the cause.
    fn excuse_memory(&mut self, task: &TaskId, state: AttemptState) -> AttemptState {
        match state {
            AttemptState::Failed {
                class: FailureClass::OutOfMemory,
                data,
                ..
            } if self.is_bystander(task) => AttemptState::Failed {
                class: FailureClass::Infrastructure,
                cause: Some(FailureCause::Other),
                message: "another task in the same container used too much memory".to_owned(),
                data,
            },
            state => state,
        }
    }

    /// Updates what follows from a state: losses, limits for starting tasks, and kills that got lost.
    fn note_state(
        &mut self,
        task: &TaskId,
        state: &AttemptState,
        is_lost: bool,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let Some(known) = self.tasks.get_mut(task) else {
            return;
        };
        if is_lost {
            let agent = known.agent.as_deref().unwrap_or_default();
            // A window counts as one task.
            if known.worker.is_none() || !known.is_uncounted() {
                self.breaker.task_lost(task, agent, now);
            }
            // A master reports the loss of an agent only once, maybe to an earlier broker.
            if self.exclusive && *state == AttemptState::Unreachable {
                for role in self.roles.values_mut() {
                    role.agents.lost(agent, now);
                }
            }
        } else if matches!(
            state,
            AttemptState::Running { .. } | AttemptState::Launching
        ) {
            self.breaker.task_returned(task);
            known.still_alive(now);
        }
        known.unreachable = matches!(state, AttemptState::Unreachable);
        if matches!(state, AttemptState::Launching) {
            return;
        }
        let Some(launched_at) = known.launched_at.take() else {
            return;
        };
        self.starting = self.starting.saturating_sub(1);
        let role = self.settings.role_of(&known.owner);
        if let (Some(role), Some(agent)) = (self.roles.get_mut(role), &known.agent) {
            role.task_started(agent);
        }
        if matches!(state, AttemptState::Running { .. }) {
            let took = now.since(launched_at);
            out.push(Output::Measured(Timing::LaunchToRunning(took)));
        }
    }

    /// Remembers how long a task took and what it used, for other tasks of its step.
    fn note_outcome(&mut self, task: &TaskId, state: &AttemptState, now: Timestamp) {
        let Some(known) = self.tasks.get(task) else {
            return;
        };
        let role = self.settings.role_of(&known.owner);
        let Some(role) = self.roles.get_mut(role) else {
            return;
        };
        if let AttemptState::Finished { data } = state {
            role.queue.ledger.finished(task, now);
            self.note_success(task, data);
        }
    }
}

fn failed_with(failure: TaskFailure) -> AttemptState {
    AttemptState::Failed {
        class: failure.class,
        cause: Some(failure.cause),
        message: failure.message,
        data: failure.result,
    }
}

/// Returns the state of an attempt that failed because of the infrastructure.
pub(super) fn failed(message: &str) -> AttemptState {
    failed_with(TaskFailure::infrastructure(message))
}

/// Returns the command that acknowledges an update, if it needs one.
pub(super) fn acknowledge(update: &TaskUpdate) -> Option<Output> {
    Some(Output::Command(Command::Acknowledge {
        task: update.task.clone(),
        agent: update.agent.clone()?,
        uuid: update.uuid.clone()?,
    }))
}
