//! The room of idle workers in the matching.
//!
//! The matching sees this room as free capacity of the agent. So shares, quotas, deadlines and conditions decide who gets
//! it, exactly as without workers. If the winner cannot run in one of the workers, they leave.

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::matching::Shape;
use meson_core::resources::Resources;
use meson_core::run::Seat;
use meson_core::run::TaskPlacement;
use meson_core::units::Timestamp;

use super::{IDLE, Phase, Worker};
use crate::state::gang::placed;
use crate::state::queue::QueuedRequest;
use crate::state::task::{Stage, TrackedTask};
use crate::state::{Broker, Output};
use crate::stats::Timing;

impl Broker {
    fn workers_with_room<'a>(
        &'a self,
        agent: &'a str,
    ) -> impl Iterator<Item = (&'a TaskId, &'a Worker)> {
        let all = self.workers.all.iter();
        all.filter(move |(_, it)| it.room.is_some() && it.agent == agent)
    }

    /// Returns an idle worker for a request that holds these resources on this agent.
    ///
    /// A repeated attempt gets a task of its own: the worker may have caused the failure.
    pub(in crate::state) fn idle_worker(
        &self,
        task: &TaskId,
        request: &QueuedRequest,
        agent: &str,
        resources: &Resources,
    ) -> Option<TaskId> {
        if !request.shape.in_worker || request.is_repetition(task) {
            return None;
        }
        let has_same_terms =
            |it: &Shape| it.require == request.shape.require && it.lasts == request.shape.lasts;
        let fitting = self.workers_with_room(agent).filter(|(_, it)| {
            it.phase == Phase::Idle
                && it.owner == request.owner
                && (!self.settings.manager_places || it.shape.as_ref().is_some_and(has_same_terms))
                && it.resources.fits_in(resources)
                && resources.fits_in(&it.resources)
        });
        // The others can then leave.
        let last_used = fitting.max_by_key(|(_, it)| it.until);
        last_used.map(|(id, _)| id.clone())
    }

    /// Holds an idle worker for a request.
    pub(in crate::state) fn place_in_worker(
        &mut self,
        id: &TaskId,
        task: TaskId,
        request: QueuedRequest,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let Some(worker) = self.workers.all.get_mut(id) else {
            return;
        };
        worker.attempts.push(task.clone());
        let (agent, resources) = (worker.agent.clone(), worker.resources);
        let host = worker.host.clone();
        self.set_phase(id, Phase::Busy, now);
        let owner = request.owner.clone();
        let held = self.held.entry(owner.clone()).or_insert(Resources::ZERO);
        *held = held.plus(&resources);
        if let Some(role) = self.role_of_mut(&owner) {
            role.agents.hold(&agent, &resources);
        }
        let seat = TaskPlacement {
            agent: Seat::in_worker(&agent, id, &task),
            host: host.unwrap_or_else(|| self.settings.planned_host(&self.host_of(&agent))),
        };
        self.begin_turn(id, &task, &request, &seat, now);
        // The commit may wait behind those of a whole window.
        let hold = match self.workers.windows.contains_key(id) {
            true => IDLE,
            false => self.hold_timeout.get(),
        };
        let stage = Stage::Placed {
            request: Box::new(request),
            revocable: Resources::ZERO,
            since: now,
            until: now.after(hold),
        };
        let state = TrackedTask::placed(seat.agent.clone(), resources, owner, stage);
        self.tasks.insert(task.clone(), state);
        out.extend(placed(&task, vec![seat]));
    }

    /// Passes an attempt to its worker after the commit of its placement.
    pub(in crate::state) fn confirm_in_worker(
        &mut self,
        id: &TaskId,
        task: &TaskId,
        payload: Bytes,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let (Some(known), Some(worker)) = (self.tasks.get_mut(task), self.workers.all.get_mut(id))
        else {
            return;
        };
        let stage = std::mem::replace(&mut known.stage, Stage::Launched);
        if let Stage::Placed { request, since, .. } = stage {
            self.hold_timeout.confirmed(now.since(since));
            let waited = now.since(request.since);
            out.push(Output::Measured(Timing::RequestToLaunch(waited)));
        }
        match self.workers.windows.get_mut(id) {
            Some(window) => window.add(task.clone(), payload),
            None => worker.next = Some(payload),
        }
        self.stats.launched += 1;
        self.answer_worker(id, out);
    }

    /// Dismisses idle workers until those that leave have the `missing` resources of an agent.
    pub(in crate::state) fn make_room(
        &mut self,
        role: &str,
        agent: &str,
        mut missing: Resources,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let mut candidates: Vec<_> = self
            .workers_with_room(agent)
            .filter(|(_, it)| self.settings.role_of(&it.owner) == role)
            .map(|(id, it)| (it.phase == Phase::Idle, it.until, id.clone(), it.resources))
            .collect();
        candidates.sort_by_key(|(is_idle, until, ..)| (*is_idle, *until));
        for (_, _, id, resources) in candidates {
            let rest = missing.minus(&resources);
            if !missing.fits_in(&rest) {
                self.dismiss(&id, now, out);
            }
            missing = rest;
        }
    }
}
