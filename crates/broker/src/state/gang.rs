//! Attempts from their placement to their launch. An attempt has one task, or several if it is a gang.
//!
//! The tasks of an attempt are placed together, and none is launched before all of them are confirmed. After the
//! launch, each task is tracked on its own.

use std::collections::BTreeMap;

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::run::{FailureCause, Seat};
use meson_core::run::{FailureClass, TaskPlacement};
use meson_core::units::Timestamp;
use meson_protocol::task::TaskPayload;
use meson_protocol::wire::WireError;

use super::agents::Agents;
use super::task::{Stage, TrackedTask, members};
use super::updates::failed;
use super::{Broker, Output, TaskSignal};
use crate::messages::AttemptState;

/// Returns whether a placed task may be launched: its own placement is confirmed, and each other task of the attempt is
/// confirmed or launched already.
pub(super) fn may_launch(
    tasks: &BTreeMap<TaskId, TrackedTask>,
    agents: &Agents,
    task: &TaskId,
) -> bool {
    let Some(TrackedTask {
        stage: Stage::Placed { request, .. },
        agent,
        ..
    }) = tasks.get(task)
    else {
        return false;
    };
    if !request.is_gang() {
        return agents.is_confirmed(agent.as_deref(), task);
    }
    let ready = members(tasks, task).filter(|(id, member)| {
        member.is_launched() || agents.is_confirmed(member.agent.as_deref(), id)
    });
    ready.count() == request.shape.gang.tasks as usize
}

/// Returns the payload of each task of an attempt. It contains the task's ports and, for a gang, its rank, the hosts of
/// all tasks and the first port of each.
fn payloads(payload: Bytes, hosts: &[String], ports: &[Vec<u16>]) -> Result<Vec<Bytes>, WireError> {
    let hosts = if hosts.len() > 1 { hosts } else { &[] };
    if hosts.is_empty() && ports.iter().all(Vec::is_empty) {
        return Ok(vec![payload]);
    }
    let first = ports.iter().filter_map(|ports| ports.first()).copied();
    let gang_ports: Vec<u16> = first.filter(|_| !hosts.is_empty()).collect();
    let of_member = |(rank, ports): (u32, &Vec<u16>)| {
        TaskPayload::for_rank(&payload, rank, hosts, &gang_ports, ports).map(Bytes::from)
    };
    (0..).zip(ports).map(of_member).collect()
}

/// Returns the signal that an attempt has a place for each of its tasks.
pub(super) fn placed(task: &TaskId, places: Vec<TaskPlacement>) -> Option<Output> {
    let mut places = places.into_iter();
    let TaskPlacement { agent, host } = places.next()?;
    let mates = places.collect();
    let signal = TaskSignal::Placed { agent, host, mates };
    Some(Output::Signal(task.first(), signal))
}

fn confirmed_too_late(task: TaskId) -> Output {
    let state = failed("the placement was confirmed too late: its capacity is gone");
    Output::Signal(task, TaskSignal::state(state))
}

impl Broker {
    /// Returns the tasks of an attempt that have left the queue.
    pub(super) fn members(&self, task: &TaskId) -> Vec<TaskId> {
        let members = members(&self.tasks, task);
        members.map(|(id, _)| id.clone()).collect()
    }

    /// Returns those of them that are not launched.
    pub(super) fn unlaunched(&self, task: &TaskId) -> Vec<TaskId> {
        let members = members(&self.tasks, task);
        let unlaunched = members.filter(|(_, member)| !member.is_launched());
        unlaunched.map(|(id, _)| id.clone()).collect()
    }

    /// Handles the request for an attempt that is placed or launched already.
    pub(super) fn enqueued_again(
        &mut self,
        task: &TaskId,
        known: Vec<TaskId>,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let mut places = Vec::new();
        for id in known {
            let Some(known) = self.tasks.get_mut(&id) else {
                continue;
            };
            known.observed = true;
            if !known.killing {
                known.next_action = None;
            }
            if let (Stage::Placed { .. }, Some(agent)) = (&known.stage, &known.agent) {
                let role = self.roles.get(self.settings.role_of(&known.owner));
                let host = role.and_then(|role| role.agents.hostname(agent));
                places.push(TaskPlacement {
                    agent: known.seat().unwrap_or_default(),
                    host: self.settings.planned_host(host.unwrap_or_default()),
                });
            } else {
                // An earlier broker has launched it, so its state has to be requested.
                let agent = known.agent.clone();
                self.reconciler.ask(id, agent, now);
            }
        }
        out.extend(placed(task, places));
    }

    pub(super) fn confirm(
        &mut self,
        task: TaskId,
        agents: &[Seat],
        payload: Bytes,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let members = self.members(&task);
        if members.is_empty() {
            // The hold has ended. The agents are committed, so the attempt cannot be placed again.
            let request = self.withdraw(&task);
            let tasks = request.map_or(1, |request| request.shape.gang.tasks);
            out.extend((0..tasks).map(|rank| confirmed_too_late(task.member(rank))));
            return;
        }
        let is_elsewhere = members.iter().any(|id| {
            let placed = self.tasks.get(id).filter(|member| !member.is_launched());
            let committed = agents.get(id.rank as usize);
            placed.is_some_and(|member| member.seat().as_ref() != committed)
        });
        if is_elsewhere {
            // The attempt was placed again while the message was on its way. It is launched on its committed agents
            // or not at all.
            tracing::debug!(%task, "ignored the confirmation of an earlier placement");
            return;
        }
        let launched = |id: &TaskId| self.tasks.get(id).is_some_and(TrackedTask::is_launched);
        if members.iter().any(launched) {
            // A repeated message: no task is launched before all are confirmed.
            return;
        }
        let worker = self.tasks.get(&task).and_then(|it| it.worker.clone());
        members.iter().for_each(|it| self.recent.forget(it));
        if !self.workers.free_id(&task, worker.as_deref()) {
            for member in members {
                self.forget(&member);
                let state = failed(
                    "an attempt was left out, because a task of a deleted run still had its id",
                );
                out.push(Output::Signal(member, TaskSignal::state(state)));
            }
            return;
        }
        let payload = self.with_threads(&task, &payload).unwrap_or(payload);
        if let Some(worker) = worker {
            return self.confirm_in_worker(&worker, &task, payload, now, out);
        }
        match self.payloads(&members, payload) {
            Ok(payloads) => {
                for (task, payload) in members.into_iter().zip(payloads) {
                    self.confirm_member(task, payload, now, out);
                }
            }
            Err(error) => {
                for member in &members {
                    self.forget(member);
                }
                let state = AttemptState::Failed {
                    class: FailureClass::Step,
                    cause: Some(FailureCause::Other),
                    message: format!("cannot describe the tasks of the gang: {error}"),
                    data: Bytes::new(),
                };
                out.push(Output::Signal(task, TaskSignal::state(state)));
            }
        }
    }

    fn payloads(&self, members: &[TaskId], payload: Bytes) -> Result<Vec<Bytes>, WireError> {
        let place = |id: &TaskId| {
            let task = self.tasks.get(id)?;
            let agents = &self.role_of(&task.owner)?.agents;
            let agent = task.agent.as_deref()?;
            let place = agents.get(agent)?.places.get(id)?;
            Some((agents.hostname(agent)?.to_owned(), place.ports.clone()))
        };
        let places = members.iter().map(|id| place(id).unwrap_or_default());
        let (hosts, ports): (Vec<String>, Vec<Vec<u16>>) = places.unzip();
        payloads(payload, &hosts, &ports)
    }

    fn confirm_member(
        &mut self,
        task: TaskId,
        payload: Bytes,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let Some(known) = self.tasks.get(&task) else {
            return;
        };
        let role = self.roles.get_mut(self.settings.role_of(&known.owner));
        let place = role
            .zip(known.agent.as_ref())
            .and_then(|(role, agent)| role.agents.get_mut(agent))
            .and_then(|agent| agent.places.get_mut(&task));
        let Some(place) = place else {
            self.forget(&task);
            out.push(confirmed_too_late(task));
            return;
        };
        let is_first = place.payload.replace(payload).is_none() && task.rank == 0;
        if let (true, Stage::Placed { since, .. }) = (is_first, &known.stage) {
            self.hold_timeout.confirmed(now.since(*since));
        }
    }

    /// Handles the loss of a task's place. If it was confirmed, the attempt fails, and none of its other tasks is launched.
    /// Otherwise the request returns to the queue.
    pub(super) fn displace(&mut self, task: TaskId, confirmed: bool, out: &mut Vec<Output>) {
        if !confirmed {
            self.requeue(&task, out);
            return;
        }
        for member in self.unlaunched(&task) {
            self.forget(&member);
            let state = failed("the agent's capacity was withdrawn before the launch");
            out.push(Output::Signal(member, TaskSignal::state(state)));
        }
    }

    /// Returns a request to its old queue position after its placement has failed. If its step actor has ended, the request is
    /// dropped: a new step actor enqueues it again.
    pub(super) fn requeue(&mut self, task: &TaskId, out: &mut Vec<Output>) {
        let Some(TrackedTask {
            stage: Stage::Placed { request, .. },
            owner,
            ..
        }) = self.tasks.get(task)
        else {
            return;
        };
        let role = self.role_of(owner);
        let tasks = request.shape.gang.tasks as usize;
        // If some tasks of a gang are confirmed, their agents are committed, and the gang cannot be placed again.
        let unconfirmed = members(&self.tasks, task).filter(|(id, member)| {
            let agent = member.agent.as_deref();
            !member.is_launched() && !role.is_some_and(|role| role.agents.is_confirmed(agent, id))
        });
        let can_wait_again = unconfirmed.count() == tasks;
        let mut last = None;
        for member in self.unlaunched(task) {
            last = self.forget(&member);
            if !can_wait_again {
                out.push(confirmed_too_late(member));
            }
        }
        let Some(TrackedTask {
            stage: Stage::Placed { request, .. },
            observed,
            ..
        }) = last.filter(|_| can_wait_again)
        else {
            return;
        };
        let task = task.first();
        match self.role_of_mut(&request.owner).filter(|_| observed) {
            Some(role) => {
                role.queue.add(task, *request);
                role.grow_demand();
            }
            None => out.push(Output::Signal(task, TaskSignal::Withdrawn)),
        }
    }
}
