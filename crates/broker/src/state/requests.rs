//! Messages of step actors. Confirmations are in [`gang`](super::gang).

use meson_core::ids::TaskId;
use meson_core::resources::Resources;
use meson_core::run::Allocation;
use meson_core::run::Seat;
use meson_core::run::backlog::Backlog;
use meson_core::units::Timestamp;

use super::queue::{Holding, QueuedRequest};
use super::task::TrackedTask;
use super::updates::{acknowledge, failed};
use super::{Broker, Output, TaskSignal};
use crate::manager::Command;

impl Broker {
    pub(super) fn enqueue(
        &mut self,
        task: TaskId,
        mut request: QueuedRequest,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let priority = request.shape.priority;
        request.shape.priority = self.settings.priority_of(&request.owner, priority);
        let known = self.members(&task);
        if !known.is_empty() {
            // A new step actor repeats the request of an earlier one.
            let claim = Allocation::from(&request);
            for task in &known {
                self.count_claim(task, &claim, now);
            }
            self.enqueued_again(&task, known, now, out);
            return;
        }
        let Some(role) = self.role_of_mut(&request.owner) else {
            return;
        };
        if role.queue.add(task.clone(), request) {
            role.grow_demand();
        }
        out.push(Output::Signal(task, TaskSignal::Queued));
    }

    pub(super) fn set_backlog(&mut self, task: &TaskId, backlog: Backlog) {
        for role in self.roles.values_mut() {
            role.queue.set_backlog(task, backlog);
        }
    }

    /// Removes the request of a task from the queue, if it is there.
    pub(super) fn withdraw(&mut self, task: &TaskId) -> Option<QueuedRequest> {
        let attempt = task.first();
        let mut roles = self.roles.values_mut();
        let (role, request) = roles.find_map(|role| {
            let request = role.queue.remove(&attempt)?;
            Some((role, request))
        })?;
        // Room may have been reserved for it.
        role.grow_demand();
        Some(request)
    }

    /// Counts what a task holds that another broker has launched, unless it is counted already. If its agent is
    /// unknown, it is not counted, because it could not be subtracted later.
    pub(super) fn count_claim(&mut self, task: &TaskId, claim: &Allocation, now: Timestamp) {
        if self.is_worker_counted(task) {
            return;
        }
        let Some(known) = self.tasks.get_mut(task) else {
            return;
        };
        let Some(agent) = known.agent.as_ref().filter(|_| known.is_uncounted()) else {
            return;
        };
        let Some(role) = self.roles.get_mut(self.settings.role_of(&claim.owner)) else {
            return;
        };
        let resources = role.agents.amount_held(agent, &claim.resources);
        known.resources = resources;
        known.owner = claim.owner.to_string();
        let held = self.held.entry(known.owner.clone());
        let held = held.or_insert(Resources::ZERO);
        *held = held.plus(&resources);
        role.agents.hold_found(agent, &resources);
        let claim = Allocation {
            priority: self.settings.priority_of(&claim.owner, claim.priority),
            ..claim.clone()
        };
        let holding = Holding::new(agent, resources, &claim, now);
        role.queue.ledger.add(task.clone(), holding);
    }

    pub(super) fn adopt(
        &mut self,
        task: TaskId,
        agent: Seat,
        claim: Option<&Allocation>,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        // The task may be in the queue although an agent is committed. It must not be launched anywhere else.
        let queued = self.withdraw(&task).as_ref().map(Allocation::from);
        if let Some(known) = self.tasks.get(&task).filter(|known| !known.is_launched()) {
            if known.seat().as_ref() == Some(&agent) {
                // The earlier step actor ended between commit and confirmation. The new one receives the placement
                // again, and confirms it.
                let role = self.role_of(&known.owner);
                if !role.is_some_and(|role| role.agents.is_confirmed(Some(&agent.id), &task)) {
                    let members = self.members(&task);
                    self.enqueued_again(&task, members, now, out);
                }
                return;
            }
            // The task is placed on another agent than the committed one. A gang is not launched without it.
            for member in self.unlaunched(&task) {
                self.forget(&member);
                if member != task {
                    let state = failed("the gang was not launched on its committed agents");
                    out.push(Output::Signal(member, TaskSignal::state(state)));
                }
            }
        }
        let mut kept = Vec::new();
        if !self.adopt_in_worker(&agent, &task, &mut kept) && !self.has_result(&task) {
            self.forget(&task);
            let state = failed("the attempt has not reached its worker");
            return out.push(Output::Signal(task, TaskSignal::state(state)));
        }
        let new = || TrackedTask::found(Some(agent.clone()));
        let known = self.tasks.get_or_insert_with(&task, new);
        known.observed = true;
        known.found_at(Some(&agent));
        if !known.killing {
            known.next_action = None;
        }
        kept.append(&mut known.kept_updates);
        if let Some(claim) = claim.or(queued.as_ref()) {
            self.count_claim(&task, claim, now);
        }
        // The earlier step actor may not have committed the last update that it received.
        let sent = self.unacknowledged.remove(&task);
        self.reconciler.ask(task.clone(), Some(agent.id), now);
        for update in sent.into_iter().chain(kept) {
            match update.task == task {
                true => self.update(update, now, out),
                false => self.manager_update(update, now, out),
            }
        }
    }

    /// Returns whether the broker has an update of the task that is not committed.
    fn has_result(&self, task: &TaskId) -> bool {
        let kept = self.tasks.get(task).map(|it| &it.kept_updates);
        self.unacknowledged.contains_key(task) || kept.is_some_and(|it| !it.is_empty())
    }

    pub(super) fn kill(
        &mut self,
        task: TaskId,
        agent: Option<Seat>,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        if self.withdraw(&task).is_some() {
            out.push(Output::Signal(task, TaskSignal::Withdrawn));
            return;
        }
        match self.tasks.get_mut(&task) {
            Some(known) if !known.is_launched() => {
                if agent.is_none() {
                    // Without an agent, the whole attempt is meant, and not one task of a gang.
                    for member in self.unlaunched(&task) {
                        self.forget(&member);
                    }
                }
                self.forget(&task);
                out.push(Output::Signal(task, TaskSignal::Withdrawn));
            }
            Some(known) => {
                known.observed = true;
                known.vacating = false;
                if !known.killing {
                    known.kill(now);
                    self.spare_window(&task, now, out);
                }
            }
            None => match agent {
                Some(agent) => {
                    self.adopt(task.clone(), agent, None, now, out);
                    if let Some(known) = self.tasks.get_mut(&task) {
                        known.kill(now);
                    }
                }
                // It was neither placed nor enqueued, so it never ran.
                None => out.push(Output::Signal(task, TaskSignal::Withdrawn)),
            },
        }
    }

    pub(super) fn acknowledge(
        &mut self,
        task: TaskId,
        agent: Seat,
        uuid: Vec<u8>,
        out: &mut Vec<Output>,
    ) {
        let sent = self.unacknowledged.get(&task);
        if sent.is_some_and(|sent| sent.uuid.as_ref() == Some(&uuid)) {
            self.unacknowledged.remove(&task);
        }
        out.push(Output::Command(Command::Acknowledge {
            task: task.clone(),
            agent,
            uuid: uuid.clone(),
        }));
        if !self.tasks.contains_key(&task) {
            self.recent.add(task, uuid);
        }
    }

    /// Handles the end of a task's step actor. Another one may adopt the task, or may have done so already. If the task
    /// is not launched, it leaves the queue, and the new step actor is informed. If it runs, the broker checks after a
    /// while whether a run needs it.
    pub(super) fn unobserved(&mut self, task: &TaskId, now: Timestamp, out: &mut Vec<Output>) {
        if self.withdraw(task).is_some() {
            out.push(Output::Signal(task.clone(), TaskSignal::Withdrawn));
        }
        let Some(known) = self.tasks.get_mut(task) else {
            // The task has ended, but its end is not committed.
            if let Some(update) = self.unacknowledged.remove(task) {
                self.unobserved_update(update, now, out);
            }
            return;
        };
        if known.is_launched() {
            known.observed = false;
            if !known.killing {
                known.next_action = Some(now.after(self.settings.orphan_grace));
            }
            return;
        }
        let role = self.roles.get(self.settings.role_of(&known.owner));
        let agent = known.agent.as_deref();
        // A confirmed task is launched all the same, because its agent is committed. It is checked later.
        if !role.is_some_and(|role| role.agents.is_confirmed(agent, task)) {
            for member in self.unlaunched(task) {
                self.forget(&member);
            }
            out.push(Output::Signal(task.first(), TaskSignal::Withdrawn));
        }
    }

    /// Handles the answer whether a run needs a task. If not, the task is killed.
    pub(super) fn wanted(
        &mut self,
        task: &TaskId,
        wanted: Option<bool>,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        if wanted == Some(false) {
            self.drop_success(task, out);
        }
        let Some(known) = self.tasks.get_mut(task).filter(|known| !known.observed) else {
            return;
        };
        if !known.killing {
            known.next_action = Some(now.after(self.settings.orphan_grace));
        }
        if wanted != Some(false) {
            return;
        }
        // No step actor will commit these updates. They are acknowledged so that the agent forgets them.
        let mut updates = std::mem::take(&mut known.kept_updates);
        updates.extend(self.unacknowledged.remove(task));
        let has_ended = updates.iter().any(|update| update.report.is_final());
        out.extend(updates.iter().filter_map(acknowledge));
        if has_ended {
            self.forget(task);
        } else if !known.killing {
            known.kill(now);
            self.stats.orphans_killed += 1;
            self.spare_window(task, now, out);
        }
    }

    /// Removes a task, and everything that is counted for it.
    pub(super) fn forget(&mut self, task: &TaskId) -> Option<TrackedTask> {
        let mut known = self.tasks.remove(task)?;
        self.reconciler.answered(task);
        let worker = known.worker.as_deref().unwrap_or(task);
        self.left_worker(worker, task, known.is_launched());
        self.pass_resources(task, &mut known);
        if let Some(held) = self.held.get_mut(&known.owner) {
            *held = held.minus(&known.resources);
            if held.is_nothing() {
                self.held.remove(&known.owner);
            }
        }
        let role = self.roles.get_mut(self.settings.role_of(&known.owner))?;
        role.queue.ledger.released(task);
        if let Some(agent) = &known.agent {
            role.agents.release(agent, task, &known.resources);
            if known.launched_at.is_some() {
                self.starting = self.starting.saturating_sub(1);
                role.task_started(agent);
            }
        }
        Some(known)
    }
}
