//! Launched tasks that wait in the queue of their resource manager.

use std::cmp::Reverse;

use meson_core::ids::TaskId;
use meson_core::resources::Resources;
use meson_core::units::{Duration, Timestamp};
use meson_protocol::api::Reason;

use super::task::{Wait, members};
use super::{Broker, Output, TaskSignal};
use crate::messages::Waiting;

/// A task displaces another one if it has lacked room for this time. Its step actor asks for its state regularly.
const DISPLACE_AFTER: Duration = Duration::from_secs(20);

impl Broker {
    pub(super) fn waits(
        &mut self,
        task: &TaskId,
        reason: String,
        lacks_room: bool,
        now: Timestamp,
    ) {
        self.reconciler.answered(task);
        let before = self.tasks.get(task).and_then(|it| it.wait.as_deref());
        let mut since = before.and_then(|it| it.lacks_room_since).unwrap_or(now);
        let mut freed = before.map_or(Resources::ZERO, |it| it.freed);
        if lacks_room && now.since(since) >= DISPLACE_AFTER {
            since = now;
            let victim = self.victim_for(task, &freed);
            for member in victim.map(|it| self.members(&it)).unwrap_or_default() {
                if let Some(known) = self.tasks.get_mut(&member) {
                    known.vacate(Some(&task.first()), now);
                    freed = freed.plus(&known.resources);
                }
            }
        }
        if let Some(known) = self.tasks.get_mut(task) {
            let lacks_room_since = lacks_room.then_some(since);
            known.wait = Some(Box::new(Wait {
                reason,
                lacks_room_since,
                freed,
            }));
        }
    }

    /// Returns the next attempt that a task displaces. Other users may take the room, so it stops when it has `freed` as much as
    /// it needs.
    fn victim_for(&self, task: &TaskId, freed: &Resources) -> Option<TaskId> {
        let known = self.tasks.get(task).filter(|it| !it.killing)?;
        let shape = &known.request.as_ref()?.shape;
        let missing = known.resources.minus(freed);
        let mut candidates = Vec::new();
        for (id, holding, priority) in self.role_of(&known.owner)?.queue.preemptible() {
            let Some(other) = self.tasks.get(id) else {
                continue;
            };
            if other
                .displaced_by
                .as_ref()
                .is_some_and(|it| it.is_same_attempt(task))
            {
                return None;
            }
            let is_on_usable_node = shape.require.is_none()
                || other
                    .request
                    .as_ref()
                    .is_some_and(|it| it.shape.require == shape.require);
            let helps = match known.resources.gpus {
                0 => missing.cpus.0 > 0 || missing.mem.0 > 0,
                _ => missing.gpus > 0 && holding.resources.gpus > 0,
            };
            if priority < shape.priority && other.is_running() && is_on_usable_node && helps {
                candidates.push((priority, Reverse(holding.since), id));
            }
        }
        candidates.into_iter().min().map(|(.., id)| id.clone())
    }

    pub(super) fn located(
        &mut self,
        task: TaskId,
        host: String,
        now: Timestamp,
        out: &mut Vec<Output>,
    ) {
        let Some(known) = self
            .tasks
            .get_mut(&task)
            .filter(|it| it.observed && it.is_launched() && it.host.is_none())
        else {
            return;
        };
        known.host = Some(host.clone());
        out.push(Output::Signal(task.clone(), TaskSignal::Located(host)));
        if let Some(result) = known.early_result.take() {
            self.worker_succeeded(task.clone(), task, result, now, out);
        }
    }

    pub(super) fn explain_launched(&self, task: &TaskId) -> Option<Waiting> {
        let wait = members(&self.tasks, task).find_map(|(_, it)| it.wait.as_ref())?;
        Some(Waiting {
            reasons: vec![Reason::new("queued", &wait.reason)],
            ..Waiting::default()
        })
    }
}
