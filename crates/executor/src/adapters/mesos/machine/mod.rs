//! The life of each task on Mesos, as a pure state machine. [`Machine::decide`] takes an input and returns the
//! actions to execute. It uses no clock, socket or process.
//!
//! ```text
//!   Launch ──► Starting ──Started──► Running ──Ended──► terminal status update
//!                  └──────── Kill ──────► Killing ──Ended──┘
//! ```
//!
//! An agent passes on the next status update of a task when the framework has acknowledged the last one. So a task that ends
//! within [`SHORT`] has only one.
//!
//! The machine keeps each status update until the agent acknowledges it, and each task until its first
//! acknowledgement. Both are part of every new subscription:
//! <https://github.com/apache/mesos/blob/master/docs/executor-http-api.md>.

use std::collections::BTreeMap;
use std::time::Duration;

use meson_mesos::executor::{Kill, Subscribe, Update};
use meson_mesos::types::{Data, TaskId, TaskInfo, TaskState, TaskStatus};
use meson_protocol::task::{Started, TaskPayload};

use crate::adapters::wire::{self, Stamp};
use crate::attempt::outcome::Outcome;
use crate::attempt::runner::DEFAULT_GRACE;
use crate::failure::TaskFailure;

/// Tasks that take longer report that they start and run.
pub const SHORT: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub enum Input {
    Launch(Box<TaskInfo>),
    /// A task was launched [`SHORT`] ago.
    Lasts(TaskId),
    Kill(Kill),
    /// The framework has acknowledged a status update.
    Acknowledged {
        task: TaskId,
        /// The id of the update.
        uuid: Data,
    },
    /// Whether the framework accepts the state TASK_KILLING.
    KillingState(bool),
    /// The process of a task runs.
    Started {
        task: TaskId,
        started: Started,
    },
    /// A task has ended, and none of its processes is left.
    Ended {
        task: TaskId,
        outcome: Outcome,
    },
    /// The executor is exiting. All tasks must end.
    Shutdown {
        /// The time between SIGTERM and SIGKILL.
        grace: Duration,
    },
}

#[derive(Debug, PartialEq)]
pub enum Action {
    /// Start a worker for the task.
    Run {
        task: TaskId,
        payload: Box<TaskPayload>,
    },
    /// Stop the processes of the task.
    Stop {
        task: TaskId,
        /// The time between SIGTERM and SIGKILL.
        grace: Duration,
        /// Whether `grace` comes from a kill policy, as in a drain. It then includes the notice.
        is_limit: bool,
    },
    /// Send a status update to the agent.
    Send(Box<Update>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Starting,
    Running,
    Killing,
    Ended,
}

#[derive(Debug)]
struct Task {
    info: TaskInfo,
    phase: Phase,
    /// Whether the task takes longer than [`SHORT`].
    lasts: bool,
    started: Started,
    /// Whether at least one status update was acknowledged.
    acknowledged: bool,
}

/// The state of all tasks of an executor.
#[derive(Debug, Default)]
pub struct Machine {
    /// Includes ended tasks with unacknowledged updates.
    tasks: BTreeMap<TaskId, Task>,
    /// Unacknowledged updates, oldest first.
    updates: Vec<Update>,
    killing_state: bool,
    shutting_down: bool,
}

impl Machine {
    /// Returns the body of the next subscription.
    pub fn subscription(&self) -> Subscribe {
        Subscribe {
            unacknowledged_tasks: self
                .tasks
                .values()
                .filter(|task| !task.acknowledged)
                .map(|task| task.info.clone())
                .collect(),
            unacknowledged_updates: self.updates.clone(),
        }
    }

    /// Changes the state, and returns the actions to execute. Calls `stamp` for each status update.
    pub fn decide(&mut self, input: Input, stamp: &mut dyn FnMut() -> Stamp) -> Vec<Action> {
        let mut actions = Vec::new();
        // An input causes at most one status update, which comes before the other actions.
        let status = match input {
            Input::Launch(info) => self.launch(*info, &mut actions),
            Input::Lasts(task) => self.lasts(&task),
            Input::Kill(kill) => self.kill(kill, &mut actions),
            Input::Acknowledged { task, uuid } => {
                self.acknowledged(&task, &uuid);
                None
            }
            Input::KillingState(known) => {
                self.killing_state = known;
                None
            }
            Input::Started { task, started } => self.started(&task, started),
            Input::Ended { task, outcome } => self.ended(&task, outcome),
            Input::Shutdown { grace } => return self.shutdown(grace),
        };
        if let Some(status) = status.map(|it| stamp().on(it)) {
            let update = Update { status };
            self.updates.push(update.clone());
            actions.insert(0, Action::Send(Box::new(update)));
        }
        actions
    }

    fn launch(&mut self, info: TaskInfo, actions: &mut Vec<Action>) -> Option<TaskStatus> {
        let id = info.task_id.clone();
        if self.tasks.contains_key(&id) {
            // The attempt must run at most once.
            tracing::warn!(task = %id, "ignored the second launch of a task");
            return None;
        }
        let decoded = match self.shutting_down {
            true => Err(TaskFailure::infrastructure(
                "cannot start the task: the executor is shutting down",
            )),
            false => wire::payload(&info),
        };
        let phase = if decoded.is_ok() {
            Phase::Starting
        } else {
            Phase::Ended
        };
        self.tasks.insert(
            id.clone(),
            Task {
                info,
                phase,
                lasts: false,
                started: Started::default(),
                acknowledged: false,
            },
        );
        match decoded {
            Ok(payload) => {
                actions.push(Action::Run { task: id, payload });
                None
            }
            Err(failure) => Some(wire::terminal(&id, &mut Outcome::failed(failure))),
        }
    }

    fn kill(&mut self, kill: Kill, actions: &mut Vec<Action>) -> Option<TaskStatus> {
        let Some(task) = self
            .tasks
            .get_mut(&kill.task_id)
            .filter(|task| task.phase != Phase::Ended)
        else {
            // If the task has ended, its terminal update is being sent. The agent answers for unknown tasks.
            tracing::info!(task = %kill.task_id, "ignored a kill request: the task is not running");
            return None;
        };
        let grace = kill
            .kill_policy
            .or(task.info.kill_policy)
            .and_then(|policy| policy.grace_period)
            .map(|grace| grace.to_duration());
        let first = std::mem::replace(&mut task.phase, Phase::Killing) != Phase::Killing;
        actions.push(Action::Stop {
            task: kill.task_id.clone(),
            grace: grace.unwrap_or(DEFAULT_GRACE),
            is_limit: grace.is_some(),
        });
        (first && self.killing_state).then(|| TaskStatus::new(kill.task_id, TaskState::Killing))
    }

    fn acknowledged(&mut self, id: &TaskId, uuid: &Data) {
        self.updates
            .retain(|update| update.status.uuid.as_ref() != Some(uuid));
        let pending = self
            .updates
            .iter()
            .any(|update| update.status.task_id == *id);
        if let Some(task) = self.tasks.get_mut(id) {
            task.acknowledged = true;
            if task.phase == Phase::Ended && !pending {
                self.tasks.remove(id);
            }
        }
    }

    fn lasts(&mut self, id: &TaskId) -> Option<TaskStatus> {
        let task = self.tasks.get_mut(id)?;
        task.lasts = true;
        match task.phase {
            Phase::Starting => Some(TaskStatus::new(id.clone(), TaskState::Starting)),
            Phase::Running => Some(wire::running(id, &task.started)),
            Phase::Killing | Phase::Ended => None,
        }
    }

    fn started(&mut self, id: &TaskId, started: Started) -> Option<TaskStatus> {
        let task = self.tasks.get_mut(id);
        // TASK_RUNNING must not follow TASK_KILLING.
        let task = task.filter(|task| task.phase == Phase::Starting)?;
        task.phase = Phase::Running;
        if task.lasts {
            return Some(wire::running(id, &started));
        }
        task.started = started;
        None
    }

    fn ended(&mut self, id: &TaskId, mut outcome: Outcome) -> Option<TaskStatus> {
        match self.tasks.get_mut(id) {
            Some(task) if task.phase != Phase::Ended => task.phase = Phase::Ended,
            _ => return None,
        }
        Some(wire::terminal(id, &mut outcome))
    }

    fn shutdown(&mut self, grace: Duration) -> Vec<Action> {
        self.shutting_down = true;
        let mut actions = Vec::new();
        for (id, task) in &mut self.tasks {
            if task.phase != Phase::Ended {
                task.phase = Phase::Killing;
                actions.push(Action::Stop {
                    task: id.clone(),
                    grace,
                    is_limit: false,
                });
            }
        }
        actions
    }
}

#[cfg(test)]
mod tests;
