//! Tasks that become workers, by the rules of `meson_executor::worker`. The simulation passes their requests to a broker.

use std::collections::BTreeMap;

use meson_core::ids::TaskId;
use meson_executor::adapters::mesos::machine::Input;
use meson_executor::attempt::outcome::Outcome;
use meson_mesos::types::{ContainerId, TaskId as MesosTaskId};
use meson_protocol::{
    task::{TaskPayload, TaskResult},
    worker::{WorkerAnswer, WorkerRequest},
};

use super::windows::OpenWindow;
use super::{Container, Event, Mesos};

/// Milliseconds after which a request without an answer is repeated.
const ASK_AGAIN: u64 = 2_500;
/// Milliseconds without an answer after which a worker ends.
const PATIENCE: u64 = 6_000;

pub(super) struct Worker {
    pub(super) pool: String,
    pub(super) last_start: u64,
    attempt: TaskId,
    /// When the attempt began, and how long it took.
    since: u64,
    micros: u64,
    allows_window: bool,
    pub(super) window: Option<OpenWindow>,
    is_stopped: bool,
    /// The result that it has reported, and when it gives up.
    waiting: Option<(Box<TaskResult>, u64)>,
}

pub(super) type Workers = BTreeMap<MesosTaskId, Worker>;

impl Container {
    /// Notes the start of an attempt in a task.
    pub(super) fn start_attempt(&mut self, task: &MesosTaskId, payload: &TaskPayload, now: u64) {
        let Some(terms) = &payload.worker else {
            return;
        };
        let attempt = payload.spec.task.clone();
        let worker = self.workers.entry(task.clone()).or_insert(Worker {
            pool: terms.pool.clone(),
            last_start: now + terms.life.0,
            attempt: attempt.clone(),
            is_stopped: false,
            waiting: None,
            since: now,
            micros: 0,
            allows_window: terms.allows_window,
            window: None,
        });
        (worker.attempt, worker.since) = (attempt, now);
    }

    /// Handles the end of an attempt. Returns whether its task stays.
    pub(super) fn stays(&mut self, task: &MesosTaskId, outcome: &mut Outcome, now: u64) -> bool {
        let Some(worker) = self.workers.get_mut(task) else {
            return false;
        };
        let (Outcome::Completed(result) | Outcome::Killed(result)) = outcome;
        result.attempt = Some(worker.attempt.clone()).filter(|it| it.to_string() != task.value);
        worker.micros = (now - worker.since) * 1_000;
        if let Some(window) = &mut worker.window {
            window.ended(outcome, worker.is_stopped, worker.micros);
            return true;
        }
        match outcome {
            Outcome::Completed(result)
                if result.failure.is_none() && !worker.is_stopped && now < worker.last_start =>
            {
                worker.waiting = Some((result.clone(), now + PATIENCE));
                true
            }
            _ => self.workers.remove(task).is_none(),
        }
    }
}

impl Mesos {
    /// Returns the requests that workers have sent.
    pub(in crate::sim) fn take_requests(&mut self) -> Vec<(TaskId, WorkerRequest)> {
        std::mem::take(&mut self.requests)
    }

    pub(super) fn worker(
        &mut self,
        task: &MesosTaskId,
    ) -> Option<(usize, ContainerId, &mut Worker)> {
        let mut agents = self.agents.iter_mut().enumerate();
        agents.find_map(|(number, agent)| {
            let mut containers = agent.containers.iter_mut();
            containers.find_map(|(id, it)| Some((number, id.clone(), it.workers.get_mut(task)?)))
        })
    }

    /// Sends the request of a worker that waits after this attempt.
    pub(super) fn ask(&mut self, task: &MesosTaskId, after: Option<TaskId>) {
        let now = self.now;
        let Some((_, _, worker)) = self.worker(task) else {
            return;
        };
        if worker.window.is_some() {
            return self.drive_window(task);
        }
        let is_current = after.is_none_or(|it| it == worker.attempt);
        let Some((result, until)) = worker.waiting.as_ref().filter(|_| is_current) else {
            return;
        };
        if now >= *until {
            return self.leave(task);
        }
        let request = WorkerRequest {
            pool: worker.pool.clone(),
            succeeded: worker.attempt.clone(),
            result: result.encode().unwrap_or_default().into(),
            micros: worker.allows_window.then_some(worker.micros),
            window: None,
        };
        let again = Event::Ask(task.clone(), request.succeeded.clone());
        self.requests
            .extend(task.value.parse().ok().map(|id| (id, request)));
        self.later(ASK_AGAIN, again);
    }

    /// Passes the answer to the request after the attempt `succeeded`.
    pub(in crate::sim) fn answer(&mut self, id: &TaskId, succeeded: &TaskId, answer: WorkerAnswer) {
        let (task, now) = (MesosTaskId::new(id.to_string()), self.now);
        let Some((number, container, worker)) = self.worker(&task) else {
            return;
        };
        if let Some(window) = &mut worker.window {
            window.answer(answer, now);
            return self.drive_window(&task);
        }
        let is_current = worker.attempt == *succeeded;
        let Some((result, until)) = worker.waiting.as_mut().filter(|_| is_current) else {
            return;
        };
        match answer {
            WorkerAnswer::Wait => *until = now + PATIENCE,
            WorkerAnswer::Window(_) => {
                worker.window = worker
                    .waiting
                    .take()
                    .map(|(last, _)| OpenWindow::after(last));
                self.drive_window(&task);
            }
            WorkerAnswer::Run(payload) => {
                worker.waiting = None;
                if let Ok(payload) = TaskPayload::decode(&payload) {
                    self.run(number, &container, task, &payload);
                }
            }
            WorkerAnswer::Leave { is_committed } => {
                if is_committed {
                    result.outputs.clear();
                }
                self.leave(&task);
            }
        }
    }

    /// Handles a request to stop a task.
    pub(super) fn stop_worker(&mut self, task: &MesosTaskId) {
        if let Some((_, _, worker)) = self.worker(task) {
            worker.is_stopped = true;
            if let Some(window) = &mut worker.window {
                window.state.stop();
                return self.drive_window(task);
            }
            self.leave(task);
        }
    }

    /// Ends a worker that waits, with its last result.
    fn leave(&mut self, task: &MesosTaskId) {
        let Some((number, id, worker)) = self.worker(task) else {
            return;
        };
        let Some((result, _)) = worker.waiting.take() else {
            return;
        };
        if let Some(container) = self.agents[number].containers.get_mut(&id) {
            container.workers.remove(task);
        }
        let (task, outcome) = (task.clone(), Outcome::Completed(result));
        self.decide(number, &id, Input::Ended { task, outcome });
    }
}
