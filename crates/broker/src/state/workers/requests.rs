//! Requests of workers. A worker runs code of its owner, so the broker believes it only about attempts that are committed
//! to it.

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::run::Seat;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::worker::{WorkerAnswer, WorkerRequest};

use super::commit_check::CommitCheck;
use super::{Phase, Worker};
use crate::manager::{TaskReport, TaskUpdate};
use crate::state::{Broker, Output};

/// The id of an update that a worker has sent itself. The resource manager does not know it.
pub(super) const OWN_UPDATE: &[u8] = b"worker";
/// A launched task that does not run after this time may wait for the room of a worker.
const STUCK_AFTER: Duration = Duration::from_secs(15);

impl Broker {
    pub(in crate::state) fn work(
        &mut self,
        id: &TaskId,
        request: WorkerRequest,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        if let Some(report) = request.window {
            return self.window_reported(id, *report, now, out);
        }
        let task = request.succeeded;
        if let Some(micros) = request.micros
            && self.tasks.contains_key(&task)
            && self.task_of(&task) == *id
        {
            self.workers.durations.add(&task, micros);
        }
        self.worker_succeeded(id.clone(), task, request.result, now, out);
        if let Some(worker) = self.workers.all.get_mut(id) {
            worker.takes_window = request.micros.is_some();
        }
    }

    /// Handles the success of a worker's attempt. The worker repeats it until it has an answer.
    pub(in crate::state) fn worker_succeeded(
        &mut self,
        id: TaskId,
        task: TaskId,
        result: Bytes,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let worker = self.workers.all.get(&id);
        if worker.is_some_and(|it| it.succeeded.as_ref() == Some(&task)) {
            return self.answer_worker(&id, out);
        }
        let is_there = match worker {
            Some(worker) => worker.phase == Phase::Busy && worker.attempts.contains(&task),
            None => task == id,
        };
        let known = self.tasks.get(&task).filter(|it| {
            is_there && it.is_launched() && it.observed && !it.killing && !it.is_uncounted()
        });
        let Some((known, agent)) = known.and_then(|it| Some((it, it.agent.clone()?))) else {
            // The result reaches its run through the resource manager.
            let is_committed = false;
            return out.push(Output::Worker(id, WorkerAnswer::Leave { is_committed }));
        };
        if self.settings.manager_places && known.launched_at.is_some() && known.host.is_none() {
            if let Some(known) = self.tasks.get_mut(&task) {
                known.early_result = Some(result);
            }
            return;
        }
        let update = TaskUpdate {
            agent: Some(Seat::in_worker(&agent, &id, &task)),
            task: task.clone(),
            uuid: Some(OWN_UPDATE.to_vec()),
            report: TaskReport::Finished { result },
            container: None,
        };
        let worker = self.workers.all.entry(id.clone());
        let worker = worker.or_insert_with(|| Worker {
            host: known.host.clone(),
            shape: known.request.as_ref().map(|it| it.shape.clone()),
            ..Worker::new(agent)
        });
        (worker.owner, worker.resources) = (known.owner.clone(), known.resources);
        (worker.succeeded, worker.is_committed) = (Some(task), false);
        worker.check = CommitCheck::start(now);
        if let Some(due) = worker.check.due() {
            self.workers.wake_at(due);
        }
        self.update(update, now, out);
        // An earlier broker has placed another attempt here, and the worker has not received it.
        let worker = self.workers.all.get(&id);
        let is_awaited = worker.is_some_and(|it| !it.attempts.is_empty());
        let phase = match is_awaited || self.has_surplus_worker(now) {
            true => Phase::Leaving,
            false => Phase::Idle,
        };
        self.set_phase(&id, phase, now);
        self.answer_worker(&id, out);
    }

    /// Notes that the last result of a worker is committed.
    pub(super) fn worker_committed(&mut self, id: &TaskId, task: &TaskId, out: &mut Vec<Output>) {
        if self
            .workers
            .windows
            .get_mut(id)
            .is_some_and(|it| it.commit(task))
        {
            self.workers.changed.insert(id.clone());
        }
        let worker = self.workers.all.get_mut(id);
        if let Some(worker) = worker.filter(|it| it.succeeded.as_ref() == Some(task)) {
            worker.is_committed = true;
            worker.check.end();
            self.answer_worker(id, out);
        }
    }

    /// Lets a worker drop the result of an attempt that has ended in its run.
    pub(in crate::state) fn drop_success(&mut self, task: &TaskId, out: &mut Vec<Output>) {
        let mut all = self.workers.all.iter();
        let waiting = all.find(|(_, it)| it.check.is_open() && it.succeeded.as_ref() == Some(task));
        if let Some(id) = waiting.map(|(id, _)| id.clone()) {
            self.worker_committed(&id, task, out);
        }
        for (id, window) in &mut self.workers.windows {
            if window.commit(task) {
                self.workers.changed.insert(id.clone());
            }
        }
    }

    /// Asks the runs about the results that waiting workers have reported a while ago.
    pub(super) fn ask_about_results(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        for worker in self.workers.all.values_mut() {
            if !worker.check.poll(now) {
                continue;
            }
            match worker.phase {
                Phase::Busy | Phase::Idle => {
                    out.extend(worker.succeeded.clone().map(Output::CheckWanted))
                }
                Phase::Leaving | Phase::Ended(_) => worker.check.end(),
            }
        }
    }

    /// Returns whether a worker has to leave for a task that cannot start. Reported capacity is no promise, so such a task
    /// would otherwise wait behind all attempts that the workers take.
    pub(super) fn has_surplus_worker(&mut self, now: Timestamp) -> bool {
        let (surplus, count_at) = &mut self.workers.surplus;
        if self.starting == 0 {
            *surplus = 0;
        } else if *count_at <= now {
            let launches = self.tasks.values().filter_map(|it| it.launched_at);
            *surplus = launches.filter(|at| now.since(*at) >= STUCK_AFTER).count();
            *count_at = now.after(STUCK_AFTER);
        }
        surplus.checked_sub(1).map(|rest| *surplus = rest).is_some()
    }

    /// Notes that a committed attempt is in a worker. Returns false if it cannot be there.
    pub(in crate::state) fn adopt_in_worker(
        &mut self,
        seat: &Seat,
        task: &TaskId,
        kept: &mut Vec<TaskUpdate>,
    ) -> bool {
        let id = seat.worker.as_deref().unwrap_or(task);
        if let Some(worker) = self.workers.all.get_mut(id) {
            // This broker knows what a worker runs that it has heard from.
            if worker.succeeded.is_some() || worker.attempts.contains(task) {
                return worker.attempts.contains(task);
            }
            if matches!(&worker.phase, Phase::Ended(receiver) if receiver.as_ref() != Some(task)) {
                return false;
            }
            worker.attempts.push(task.clone());
            // Its window has looked empty, but this attempt may run for long.
            if worker.phase == Phase::Leaving && self.workers.windows.contains_key(id) {
                (worker.phase, worker.until) = (Phase::Busy, None);
            }
            return true;
        }
        if id == task {
            return true;
        }
        let mut worker = Worker::new(seat.id.clone());
        worker.attempts.push(task.clone());
        match self.tasks.get(id).map(|first| first.observed) {
            Some(true) => worker.attempts.push(id.clone()),
            // The worker has looked like a task that no run needs.
            Some(false) => kept.extend(self.forget(id).into_iter().flat_map(|it| it.kept_updates)),
            None => {}
        }
        self.workers.all.insert(id.clone(), worker);
        true
    }
}
