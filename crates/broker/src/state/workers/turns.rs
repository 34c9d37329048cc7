//! Places attempts ahead in the windows of workers.
//!
//! If the matching gives a worker an attempt of a short step, the step gets a turn. During the turn, equal requests of the step
//! follow without a matching. Then the window drains, and the matching decides again. So shares and quotas need no rules for windows.
//!
//! Only one attempt of a worker holds resources. It passes them on when it ends.

use std::collections::BTreeMap;

use meson_core::ids::TaskId;
use meson_core::resources::Resources;
use meson_core::run::TaskPlacement;
use meson_core::units::{Duration, Timestamp};

use super::{IDLE, Phase};
use crate::state::gang::placed;
use crate::state::queue::QueuedRequest;
use crate::state::step::{Step, step_of};
use crate::state::task::{Stage, TrackedTask};
use crate::state::{Broker, Output};

const TURN: Duration = Duration(400);
/// A full window has work for this time.
const WINDOW_MICROS: u64 = 100_000;
const MAX_WINDOW: u64 = 256;
/// A window grows by one attempt with this many successes of the step.
const SUCCESSES_PER_ATTEMPT: u64 = 4;
/// When more steps are measured, all are forgotten.
const MAX_STEPS: usize = 10_000;

/// The request that has won a worker.
#[derive(Debug)]
pub(super) struct Turn {
    task: TaskId,
    request: QueuedRequest,
    seat: TaskPlacement,
    until: Timestamp,
}

/// The number of successes of each step, and a moving average of their microseconds.
#[derive(Debug, Default)]
pub(super) struct Durations(BTreeMap<Step, (u64, u64)>);

impl Durations {
    pub(super) fn add(&mut self, task: &TaskId, micros: u64) {
        if self.0.len() > MAX_STEPS {
            self.0.clear();
        }
        // One long attempt must not hide many short ones.
        let micros = micros.min(2 * WINDOW_MICROS);
        let step = self.0.entry(step_of(task));
        let (count, average) = step.or_insert((0, micros));
        (*count, *average) = (*count + 1, (*average * 7 + micros) / 8);
    }

    /// Returns how many attempts of the task's step a worker may have.
    fn window(&self, task: &TaskId) -> usize {
        let step = self.0.get(&step_of(task));
        let (count, average) = step.copied().unwrap_or_default();
        let size = (WINDOW_MICROS / average.max(1)).min(count / SUCCESSES_PER_ATTEMPT);
        size.min(MAX_WINDOW) as usize
    }
}

impl Broker {
    /// Begins a turn for the step of a request that has got an idle worker, if the step is short and has more requests.
    pub(super) fn begin_turn(
        &mut self,
        id: &TaskId,
        task: &TaskId,
        request: &QueuedRequest,
        seat: &TaskPlacement,
        now: Timestamp,
    ) {
        self.workers.turns.remove(id);
        // Preemption and spreading count single attempts.
        let is_suitable = task != id
            && !request.shape.preemptible
            && request.shape.spread.is_none()
            && self.workers.all.get(id).is_some_and(|it| it.takes_window)
            && self.workers.durations.window(task) > 1
            && self
                .role_of(&request.owner)
                .is_some_and(|it| it.queue.next_like(task, request).is_some());
        if is_suitable {
            let turn = Turn {
                task: task.clone(),
                request: request.clone(),
                seat: seat.clone(),
                until: now.after(TURN),
            };
            self.workers.turns.insert(id.clone(), turn);
            self.workers.windows.entry(id.clone()).or_default();
            self.workers.hungry.insert(id.clone());
        }
    }

    /// Fills the windows evenly, with requests that the matching has left.
    pub(in crate::state) fn fill_windows(&mut self, now: Timestamp, out: &mut Vec<Output>) {
        let mut hungry = std::mem::take(&mut self.workers.hungry);
        while !hungry.is_empty() && self.breaker.pause().is_none() {
            hungry.retain(|id| self.place_ahead(id, now, out).is_some());
        }
    }

    /// Adds one attempt to a window. `None`: it gets no more.
    fn place_ahead(&mut self, id: &TaskId, now: Timestamp, out: &mut Vec<Output>) -> Option<()> {
        let turn = self.workers.turns.get(id).filter(|it| now < it.until)?;
        let size = self.workers.durations.window(&turn.task);
        let worker = self.workers.all.get_mut(id);
        let worker = worker.filter(|it| it.phase == Phase::Busy && it.attempts.len() < size)?;
        let queue = &mut self
            .roles
            .get_mut(self.settings.role_of(&worker.owner))?
            .queue;
        let task = queue.next_like(&turn.task, &turn.request);
        // A repeated attempt gets a task of its own, so the window drains for it.
        let task = task
            .filter(|it| !turn.request.is_repetition(it) && *it != id)?
            .clone();
        // The matching decides about it, and so waits for further requests only if their step is next.
        if queue.stands_for_backlog(&task) {
            return None;
        }
        let stage = Stage::Placed {
            request: Box::new(queue.remove(&task)?),
            revocable: Resources::ZERO,
            since: now,
            until: now.after(IDLE),
        };
        let (seat, owner) = (turn.seat.clone(), worker.owner.clone());
        let state = TrackedTask::placed(seat.agent.clone(), Resources::ZERO, owner, stage);
        out.extend(placed(&task, vec![seat]));
        worker.attempts.push(task.clone());
        self.tasks.insert(task, state);
        Some(())
    }

    /// Passes the resources of an attempt that has left its worker to the last one there.
    pub(in crate::state) fn pass_resources(
        &mut self,
        task: &TaskId,
        known: &mut TrackedTask,
    ) -> Option<()> {
        let id = known.worker.as_deref().unwrap_or(task);
        let worker = self
            .workers
            .all
            .get(id)
            .filter(|_| known.resources != Resources::ZERO)?;
        let last = worker.attempts.last()?;
        let heir = self.tasks.get_mut(last);
        let heir = heir.filter(|it| it.resources == Resources::ZERO && it.agent == known.agent)?;
        heir.resources = std::mem::replace(&mut known.resources, Resources::ZERO);
        heir.owner.clone_from(&known.owner);
        let role = self.roles.get_mut(self.settings.role_of(&known.owner))?;
        role.queue.ledger.pass(task, last);
        Some(())
    }

    /// Returns whether an attempt in the worker of this one holds the resources.
    pub(in crate::state) fn is_worker_counted(&self, task: &TaskId) -> bool {
        let worker = self.workers.all.get(&self.task_of(task));
        let mut attempts = worker.into_iter().flat_map(|it| &it.attempts);
        attempts.any(|it| {
            self.tasks
                .get(it)
                .is_some_and(|it| it.resources != Resources::ZERO)
        })
    }
}
