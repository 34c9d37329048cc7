//! Reports of workers that have a window, and the answers.
//!
//! Only the broker that has opened a window passes attempts to it. Any other broker closes it, and collects its results.

use std::collections::BTreeMap;

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::task::MAX_TASK_BYTES;
use meson_protocol::worker::{MAX_SUCCESSES, Success, WindowAnswer, WindowReport, WorkerAnswer};

use super::commit_check::CommitCheck;
use super::requests::OWN_UPDATE;
use super::{Phase, REMEMBER};
use crate::manager::{TaskReport, TaskUpdate};
use crate::messages::AttemptState;
use crate::state::task::TrackedTask;
use crate::state::{Broker, Output, TaskSignal};

/// How long step actors have to adopt the attempts in the window of an earlier broker, before its worker may end.
const ADOPT_WITHIN: Duration = Duration::from_secs(1);
/// A kill ends the whole worker. So it first gets this time to return the attempt, or the other ones.
const KILL_AFTER: Duration = Duration(500);

#[derive(Debug, Default)]
pub(super) struct Window {
    last_ticket: u64,
    /// The confirmed attempts that have not ended.
    tickets: BTreeMap<TaskId, u64>,
    /// The descriptions that the worker has not received, by ticket.
    unsent: BTreeMap<u64, Bytes>,
    /// The successes in the last report, by ticket.
    successes: BTreeMap<u64, Reported>,
    /// The last report without its successes, and its time. `None`: the worker does not know of the window yet.
    last: Option<(WindowReport, Timestamp)>,
    awaits_answer: bool,
    is_closed: bool,
    /// The time of the first report, if another broker has opened the window.
    found_at: Option<Timestamp>,
}

#[derive(Debug)]
struct Reported {
    task: TaskId,
    /// It ends with the commit.
    check: CommitCheck,
}

impl Window {
    pub(super) fn add(&mut self, task: TaskId, payload: Bytes) {
        self.last_ticket += 1;
        self.tickets.insert(task, self.last_ticket);
        self.unsent.insert(self.last_ticket, payload);
    }

    pub(super) fn remove(&mut self, task: &TaskId) {
        if let Some(ticket) = self.tickets.remove(task) {
            self.unsent.remove(&ticket);
        }
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.last.is_some()
    }

    /// Returns whether the worker would begin an attempt at once.
    pub(super) fn is_free(&self) -> bool {
        !self.is_closed
            && self
                .last
                .as_ref()
                .is_none_or(|(it, _)| it.current.is_none())
    }

    /// Notes the commit of a success. Returns whether it is news.
    pub(super) fn commit(&mut self, task: &TaskId) -> bool {
        let mut all = self.successes.values_mut();
        let open = all.find(|it| it.check.is_open() && it.task == *task);
        open.map(|it| it.check.end()).is_some()
    }

    /// Returns as many unsent attempts as fit into an answer.
    fn next_attempts(&self) -> Vec<(u64, Bytes)> {
        let mut bytes = 0;
        let fitting = self.unsent.iter().take_while(|(_, payload)| {
            bytes += payload.len();
            bytes <= MAX_TASK_BYTES
        });
        fitting
            .map(|(ticket, payload)| (*ticket, payload.clone()))
            .collect()
    }
}

impl Broker {
    pub(super) fn window_reported(
        &mut self,
        id: &TaskId,
        mut report: WindowReport,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        if report.successes.len() > MAX_SUCCESSES {
            return out.push(Output::Worker(id.clone(), WorkerAnswer::Wait));
        }
        if !self.workers.windows.contains_key(id) {
            self.find_window(id, now);
        }
        let successes = std::mem::take(&mut report.successes);
        let window = self.workers.windows.entry(id.clone()).or_default();
        window.unsent.retain(|ticket, _| *ticket > report.received);
        (window.last, window.awaits_answer) = (Some((report.clone(), now)), true);
        if report.is_closed || window.is_closed {
            self.close_window(id, now, out);
        } else if report.is_slow {
            self.workers.turns.remove(id);
        }
        let worker = self.workers.all.get_mut(id);
        let busy = worker.filter(|it| it.phase == Phase::Busy);
        let was_busy = busy.map(|it| it.until = None).is_some();
        self.take_successes(id, successes, now, out);
        self.take_returned(id, &report, out);
        if let Some(task) = report.current.filter(|_| report.is_slow)
            && self
                .launched_in(id, &task)
                .is_some_and(|it| it.observed && !it.unreachable)
        {
            let running = TaskSignal::state(AttemptState::Running { url: None });
            out.push(Output::Signal(task, running));
        }
        if was_busy
            && self
                .workers
                .all
                .get(id)
                .is_some_and(|it| it.attempts.is_empty())
            && self.workers.windows.get(id).is_some_and(Window::is_free)
            && !self.has_surplus_worker(now)
        {
            self.set_phase(id, Phase::Idle, now);
        }
        self.workers.hungry.insert(id.clone());
        self.workers.changed.insert(id.clone());
    }

    /// Adds the window of an earlier broker, and forgets those whose workers were never adopted.
    fn find_window(&mut self, id: &TaskId, now: Timestamp) {
        let all = &self.workers.all;
        self.workers.windows.retain(|id, it| {
            it.last
                .as_ref()
                .is_some_and(|(_, at)| now.since(*at) < REMEMBER)
                || all.contains_key(id)
        });
        let window = Window {
            is_closed: true,
            found_at: Some(now),
            ..Window::default()
        };
        self.workers.windows.insert(id.clone(), window);
    }

    /// Returns an attempt if it is committed to this worker.
    fn launched_in(&self, id: &TaskId, task: &TaskId) -> Option<&TrackedTask> {
        let known = self.tasks.get(task);
        known.filter(|it| it.is_launched() && it.worker.as_deref() == Some(id))
    }

    fn take_successes(
        &mut self,
        id: &TaskId,
        successes: Vec<Success>,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let window = self.workers.windows.entry(id.clone()).or_default();
        let mut before = std::mem::take(&mut window.successes);
        let mut new = Vec::new();
        for success in successes {
            let mut reported = before.remove(&success.ticket).unwrap_or_else(|| Reported {
                task: success.task.clone(),
                check: window
                    .found_at
                    .map_or_else(|| CommitCheck::start(now), CommitCheck::due_at),
            });
            // The acknowledgement may have gone to an earlier broker, or may have ended with its step actor.
            if reported.check.poll(now) {
                out.push(Output::CheckWanted(reported.task.clone()));
            }
            window.successes.insert(success.ticket, reported);
            if window.found_at.is_some()
                || window.tickets.get(&success.task) == Some(&success.ticket)
            {
                new.push(success);
            }
        }
        for Success {
            task,
            result,
            micros,
            ..
        } in new
        {
            let Some(known) = self.launched_in(id, &task) else {
                continue;
            };
            let agent = known.seat();
            if known.killing {
                self.close_window(id, now, out);
            }
            self.workers.durations.add(&task, micros);
            let update = TaskUpdate {
                agent,
                task,
                uuid: Some(OWN_UPDATE.to_vec()),
                report: TaskReport::Finished { result },
                container: None,
            };
            self.update(update, now, out);
        }
    }

    /// Releases the attempts that the worker has not begun, and never will.
    fn take_returned(&mut self, id: &TaskId, report: &WindowReport, out: &mut Vec<Output>) {
        let (Some(worker), Some(window)) = (self.workers.all.get(id), self.workers.windows.get(id))
        else {
            return;
        };
        let next = report
            .first_waiting
            .unwrap_or(report.received.saturating_add(1));
        let passed: Vec<&TaskId> = match report.is_closed {
            true => worker.attempts.iter().collect(),
            false => window
                .tickets
                .iter()
                .filter(|(_, it)| **it < next)
                .map(|(task, _)| task)
                .collect(),
        };
        let has_begun = |task: &TaskId| {
            report.current.as_ref() == Some(task)
                || window.successes.values().any(|it| it.task == *task)
        };
        let returned = passed.into_iter().filter(|it| !has_begun(it));
        for task in returned.cloned().collect::<Vec<_>>() {
            if let Some(agent) = self.launched_in(id, &task).map(TrackedTask::seat) {
                self.forget(&task);
                let (uuid, state) = (None, AttemptState::Returned);
                out.push(Output::Signal(
                    task,
                    TaskSignal::State { agent, uuid, state },
                ));
            }
        }
    }

    /// Lets a worker with a window leave after its current attempt.
    fn close_window(&mut self, id: &TaskId, now: Timestamp, out: &mut Vec<Output>) {
        let Some(window) = self.workers.windows.get_mut(id) else {
            return;
        };
        window.is_closed = true;
        self.workers.turns.remove(id);
        self.workers.changed.insert(id.clone());
        if self
            .workers
            .all
            .get(id)
            .is_some_and(|it| it.phase == Phase::Idle)
        {
            self.dismiss(id, now, out);
        }
    }

    /// Protects the other attempts in the worker of one whose kill has just been requested.
    pub(in crate::state) fn spare_window(
        &mut self,
        task: &TaskId,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let id = self.task_of(task);
        self.close_window(&id, now, out);
        if self
            .workers
            .all
            .get(&id)
            .is_some_and(|it| it.attempts.len() > 1)
            && let Some(known) = self.tasks.get_mut(task)
        {
            known.next_action = Some(now.after(KILL_AFTER));
        }
    }

    /// Answers the reports. Only a worker without work waits for news.
    pub(in crate::state) fn answer_windows(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        for id in std::mem::take(&mut self.workers.changed) {
            let Some(window) = self
                .workers
                .windows
                .get_mut(&id)
                .filter(|it| it.awaits_answer)
            else {
                continue;
            };
            let Some((report, _)) = &window.last else {
                continue;
            };
            let worker = self.workers.all.get(&id);
            let closes = window.is_closed
                || !worker.is_some_and(|it| matches!(it.phase, Phase::Busy | Phase::Idle));
            let is_idle = report.current.is_none() && report.first_waiting.is_none();
            let is_committed = !window.successes.is_empty()
                && window.successes.values().all(|it| !it.check.is_open());
            if is_idle && !closes && !is_committed && window.unsent.is_empty() {
                continue;
            }
            let committed = window
                .successes
                .iter()
                .filter(|(_, it)| !it.check.is_open());
            let mut attempts = worker.into_iter().flat_map(|it| &it.attempts);
            let answer = WindowAnswer {
                sequence: report.sequence,
                attempts: if closes {
                    Vec::new()
                } else {
                    window.next_attempts()
                },
                committed: committed.map(|(ticket, _)| *ticket).collect(),
                closes,
                is_empty: (report.is_slow || report.is_closed)
                    && window
                        .found_at
                        .is_none_or(|at| now.since(at) >= ADOPT_WITHIN)
                    && attempts.all(|it| report.current.as_ref() == Some(it)),
            };
            window.awaits_answer = false;
            out.push(Output::Worker(id, WorkerAnswer::Window(answer)));
        }
    }
}
