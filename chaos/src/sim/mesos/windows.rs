//! Drives the real [`Window`] of a simulated worker.

use meson_executor::adapters::mesos::machine::Input;
use meson_executor::attempt::outcome::Outcome;
use meson_executor::worker::window::Window;
use meson_mesos::types::TaskId as MesosTaskId;
use meson_protocol::task::TaskResult;
use meson_protocol::worker::{WorkerAnswer, WorkerRequest};

use super::{Event, Mesos};

/// Milliseconds after which a request without an answer has failed.
const TIMEOUT: u64 = 2_500;

pub(super) struct OpenWindow {
    pub(super) state: Window,
    last: Outcome,
    /// When the open request fails.
    fails_at: Option<u64>,
    wakes_at: Option<u64>,
}

impl OpenWindow {
    pub(super) fn after(last: Box<TaskResult>) -> Self {
        Self {
            state: Window::default(),
            last: Outcome::Completed(last),
            fails_at: None,
            wakes_at: None,
        }
    }

    pub(super) fn ended(&mut self, outcome: &Outcome, is_stopped: bool, micros: u64) {
        match outcome {
            Outcome::Completed(result) if result.failure.is_none() && !is_stopped => {
                self.state
                    .succeed(result.encode().unwrap_or_default().into(), micros);
            }
            _ => self.state.end_with_current(),
        }
        self.last = outcome.clone();
    }

    pub(super) fn answer(&mut self, answer: WorkerAnswer, now: u64) {
        if self.fails_at.take().is_some() {
            self.state.answer(Some(answer), now);
        }
    }
}

impl Mesos {
    pub(super) fn wake_window(&mut self, task: &MesosTaskId) {
        let now = self.now;
        let window = self.worker(task).and_then(|(_, _, it)| it.window.as_mut());
        if window
            .and_then(|it| it.wakes_at.take_if(|at| *at <= now))
            .is_some()
        {
            self.drive_window(task);
        }
    }

    /// Does everything that is due in the window of a worker.
    pub(super) fn drive_window(&mut self, task: &MesosTaskId) {
        let now = self.now;
        let Some((number, container, worker)) = self.worker(task) else {
            return;
        };
        let (Some(window), Ok(id)) = (&mut worker.window, task.value.parse()) else {
            return;
        };
        if now >= worker.last_start {
            window.state.close();
        }
        if window.fails_at.take_if(|at| *at <= now).is_some() {
            window.state.answer(None, now);
        }
        if window.state.is_over(now) {
            let mut outcome = window.last.clone();
            let (Outcome::Completed(result) | Outcome::Killed(result)) = &mut outcome;
            window.state.conclude(result);
            if let Some(container) = self.agents[number].containers.get_mut(&container) {
                container.workers.remove(task);
            }
            let task = task.clone();
            return self.decide(number, &container, Input::Ended { task, outcome });
        }
        let next = window.state.begin(now);
        let request = (window.fails_at.is_none() && window.state.report_at() <= now).then(|| {
            window.fails_at = Some(now + TIMEOUT);
            WorkerRequest::of_window(worker.pool.clone(), id, window.state.report(now))
        });
        let due = window.fails_at.unwrap_or(window.state.report_at());
        if window.wakes_at.is_none_or(|at| due < at) {
            window.wakes_at = Some(due);
            self.later(due - now, Event::Window(task.clone()));
        }
        self.requests
            .extend(request.map(|it| (it.succeeded.clone(), it)));
        if let Some(payload) = next {
            self.run(number, &container, task.clone(), &payload);
        }
    }
}
