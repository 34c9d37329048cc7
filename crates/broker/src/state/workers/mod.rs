//! Workers: tasks that run several attempts of one owner, one after the other. See [`meson_protocol::worker`].
//!
//! ```text
//!   launch ──► Busy ── success ──► Idle ── placement ──► Busy …
//!               │                   │
//!               │ failure, kill     └── idle for too long, or its room is needed ──► Leaving
//!               ▼                                                                       │
//!             Ended ◄────────────── terminal update of the resource manager ────────────┘
//! ```
//!
//! The resource manager knows only the worker. While the worker runs an attempt, its state is the state of that attempt,
//! and a kill of the attempt ends the worker. So workers need no heartbeats, and a lost one is noticed like any task.
//!
//! The committed agent of an attempt names its worker ([`meson_core::run::Seat`]). This is how the next broker finds the attempt.
//!
//! * `commit_check`: when to ask whether a success is committed.
//! * `placing`: the room of idle workers in the matching.
//! * `requests`: requests of workers.
//! * `translation`: updates and commands between the attempts and their workers.
//! * `turns`: which attempts a worker gets ahead. `windows`: the reports of such a worker.

mod commit_check;
mod placing;
mod requests;
mod translation;
mod turns;
mod windows;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::matching::Shape;
use meson_core::resources::Resources;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::worker::{WindowAnswer, WorkerAnswer};

use self::commit_check::CommitCheck;
use self::turns::{Durations, Turn};
use self::windows::Window;
use super::agents::Room;
use super::{Broker, Output, TaskSignal};
use crate::manager::Command;
use crate::messages::AttemptState;

/// A worker leaves if it gets no attempt for this time, or if its last result is not committed by then.
const IDLE: Duration = Duration::from_secs(5);
/// A worker that should leave is killed after this time.
const LEAVE_WITHIN: Duration = Duration::from_secs(60);
/// How long an ended worker is remembered if its terminal update is not acknowledged.
const REMEMBER: Duration = Duration::from_secs(600);

/// All workers that have reported a success, or that a committed attempt names.
#[derive(Debug, Default)]
pub(super) struct Workers {
    all: BTreeMap<TaskId, Worker>,
    /// No worker is due earlier.
    next_due: Option<Timestamp>,
    /// How many workers have to leave for tasks that cannot start, and when that is counted again.
    surplus: (usize, Timestamp),
    /// By worker. After a change of the broker, a window can be known before its worker.
    windows: BTreeMap<TaskId, Window>,
    turns: BTreeMap<TaskId, Turn>,
    durations: Durations,
    /// Workers whose windows may have room, and those that may get an answer at the next tick.
    hungry: BTreeSet<TaskId>,
    changed: BTreeSet<TaskId>,
}

#[derive(Debug, Default)]
struct Worker {
    agent: String,
    /// The owner and the resources of its attempts. Unknown until it reports a success to this broker.
    owner: String,
    resources: Resources,
    /// The machine that the resource manager has chosen, and the request for which it has done so.
    host: Option<String>,
    shape: Option<Shape>,
    phase: Phase,
    /// When the phase ends, or when the last result must be committed.
    until: Option<Timestamp>,
    /// The attempts that are placed in it and have not ended. There are several only in a window, or after a change of the broker.
    attempts: Vec<TaskId>,
    /// The last success that it has reported without a window.
    succeeded: Option<TaskId>,
    is_committed: bool,
    /// For that success. It also ends if the worker leaves.
    check: CommitCheck,
    takes_window: bool,
    /// The description of its next attempt. It is kept until the attempt ends, because an answer may get lost.
    next: Option<Bytes>,
    /// Whether its resources count as [room](Room) on its agent.
    room: Option<Room>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Busy,
    Idle,
    Leaving,
    /// The terminal update went to this attempt, and is not acknowledged.
    Ended(Option<TaskId>),
}

impl Worker {
    fn new(agent: String) -> Self {
        Self {
            agent,
            resources: Resources::ZERO,
            ..Self::default()
        }
    }

    /// Returns the answer to its request. `None`: it has to wait.
    fn answer(&self, has_window: bool) -> Option<WorkerAnswer> {
        let is_committed = self.is_committed;
        match &self.phase {
            Phase::Busy if is_committed && has_window => {
                Some(WorkerAnswer::Window(WindowAnswer::default()))
            }
            Phase::Busy if is_committed => self.next.clone().map(WorkerAnswer::Run),
            Phase::Busy | Phase::Idle => None,
            Phase::Leaving | Phase::Ended(_) => Some(WorkerAnswer::Leave { is_committed }),
        }
    }
}

impl Workers {
    pub(super) fn next_due(&self) -> Option<Timestamp> {
        self.next_due
    }

    fn wake_at(&mut self, at: Timestamp) {
        self.next_due = Some(self.next_due.map_or(at, |it| it.min(at)));
    }

    fn remove(&mut self, id: &TaskId) {
        self.all.remove(id);
        self.windows.remove(id);
        self.turns.remove(id);
    }

    /// Forgets an ended worker with the id of a new attempt. Returns false if that worker can still get updates,
    /// or if the attempt's own `worker` has just reported this id: its next report would look like a repetition.
    /// A run that is deleted and started again has the same ids.
    pub(super) fn free_id(&mut self, id: &TaskId, worker: Option<&TaskId>) -> bool {
        if self
            .all
            .get(id)
            .is_none_or(|it| it.phase == Phase::Ended(None))
        {
            self.remove(id);
        }
        let last = worker.and_then(|it| self.all.get(it)?.succeeded.as_ref());
        !self.all.contains_key(id) && last != Some(id)
    }

    /// Returns the numbers of workers that run an attempt, and of those that wait for one.
    pub(super) fn count(&self) -> (usize, usize) {
        let count = |phase| self.all.values().filter(|it| it.phase == phase).count();
        (count(Phase::Busy), count(Phase::Idle))
    }

    /// Returns whether a request can expect the room of workers soon.
    pub(super) fn are_leaving(&self) -> bool {
        self.all.values().any(|it| it.room == Some(Room::Leaving))
    }
}

impl Broker {
    /// Changes the phase of a worker, and the room that it gives its agent.
    fn set_phase(&mut self, id: &TaskId, phase: Phase, now: Timestamp) {
        let Some(worker) = self.workers.all.get_mut(id) else {
            return;
        };
        let room = match phase {
            Phase::Idle => Some(Room::Idle),
            // Otherwise its attempt holds the resources.
            Phase::Leaving if worker.attempts.is_empty() => Some(Room::Leaving),
            _ => None,
        };
        let lasts = match phase {
            Phase::Busy | Phase::Idle => IDLE,
            Phase::Leaving => LEAVE_WITHIN,
            Phase::Ended(_) => REMEMBER,
        };
        let until = now.after(lasts);
        (worker.phase, worker.until) = (phase, Some(until));
        let before = std::mem::replace(&mut worker.room, room);
        if let Some(role) = self.roles.get_mut(self.settings.role_of(&worker.owner)) {
            if let Some(agent) = role.agents.get_mut(&worker.agent) {
                agent.change_room(&worker.resources, before, room);
            }
            role.room_changed(&worker.agent);
        }
        self.workers.wake_at(until);
    }

    /// Lets a worker leave, unless it is doing so already.
    fn dismiss(&mut self, id: &TaskId, now: Timestamp, out: &mut Vec<Output>) {
        let worker = self.workers.all.get(id);
        if worker.is_some_and(|it| matches!(it.phase, Phase::Busy | Phase::Idle)) {
            self.set_phase(id, Phase::Leaving, now);
            self.answer_worker(id, out);
        }
    }

    /// Answers the request of a worker, if there is an answer now.
    fn answer_worker(&mut self, id: &TaskId, out: &mut Vec<Output>) {
        let Some(worker) = self.workers.all.get_mut(id) else {
            return;
        };
        let window = self.workers.windows.get(id);
        if window.is_some_and(Window::is_in_use) {
            self.workers.changed.insert(id.clone());
            return;
        }
        let Some(answer) = worker.answer(window.is_some()) else {
            return;
        };
        let is_new = matches!(answer, WorkerAnswer::Run(_)) && worker.until.take().is_some();
        out.push(Output::Worker(id.clone(), answer));
        if let (true, [task]) = (is_new, &worker.attempts[..]) {
            let running = TaskSignal::state(AttemptState::Running { url: None });
            out.push(Output::Signal(task.clone(), running));
        }
    }

    /// Ends the phases that have lasted too long.
    pub(super) fn expire_workers(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        if self.workers.next_due.is_none_or(|at| at > now) {
            return;
        }
        let all = self.workers.all.iter();
        let due = all.filter(|(_, it)| it.until.is_some_and(|at| at <= now));
        for id in due.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            let Some(worker) = self.workers.all.get(&id) else {
                continue;
            };
            match worker.phase {
                Phase::Busy | Phase::Idle => self.dismiss(&id, now, out),
                Phase::Leaving => {
                    let (task, agent) = (id.clone(), Some(worker.agent.clone()));
                    out.push(Output::Command(Command::Kill { task, agent }));
                    let next = match worker.attempts.is_empty() {
                        true => Phase::Ended(None),
                        false => Phase::Leaving,
                    };
                    self.set_phase(&id, next, now);
                }
                Phase::Ended(_) => self.workers.remove(&id),
            }
        }
        self.ask_about_results(now, out);
        let all = self.workers.all.values();
        self.workers.next_due = all
            .flat_map(|it| [it.until, it.check.due()])
            .flatten()
            .min();
    }

    /// Notes that an attempt in a worker is not tracked any more.
    pub(super) fn left_worker(&mut self, id: &TaskId, task: &TaskId, was_launched: bool) {
        let Some(worker) = self.workers.all.get_mut(id) else {
            return;
        };
        if let Some(index) = worker.attempts.iter().position(|it| it == task) {
            worker.attempts.remove(index);
        }
        let mut is_free = !was_launched;
        if let Some(window) = self.workers.windows.get_mut(id) {
            window.remove(task);
            is_free &= window.is_free();
        }
        if worker.phase != Phase::Busy || !worker.attempts.is_empty() {
            return;
        }
        worker.next = None;
        let phase = match is_free {
            true => Phase::Idle,
            false => Phase::Leaving,
        };
        self.set_phase(id, phase, self.last_tick);
    }
}
