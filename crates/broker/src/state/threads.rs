//! Divides the idle cores of one machine among the steps that request no particular number.

use std::collections::BTreeMap;

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::resources::Resources;
use meson_protocol::task::TaskPayload;

use super::Broker;
use super::step::{Step, step_of};

const MAX_REMEMBERED: usize = 1_000;

/// The smallest share of each step. Libraries read it during their import, so the last iterations of a loop would need new
/// templates for a larger one.
pub(super) type ThreadShares = BTreeMap<Step, u64>;

impl Broker {
    /// Returns the payload with the task's share of the cores. `None`: the request of the task decides.
    pub(super) fn with_threads(&mut self, task: &TaskId, payload: &[u8]) -> Option<Bytes> {
        let (machine, own) = (self.settings.machine_cpus?, Resources::DEFAULT.cpus);
        self.tasks.get(task).filter(|it| it.resources.cpus == own)?;
        let held: u64 = self.held.values().map(|it| it.cpus.0).sum();
        let wanted = held + self.queued() as u64 * own.0;
        let share = (machine.0 * own.0).checked_div(wanted * 1000)?;
        if self.thread_shares.len() > MAX_REMEMBERED {
            self.thread_shares.clear();
        }
        let least = self.thread_shares.entry(step_of(task));
        let least = least.and_modify(|it| *it = share.min(*it)).or_insert(share);
        if *least <= 1 {
            return None;
        }
        let mut payload = TaskPayload::decode(payload).ok()?;
        // Each share needs another warm process, so there are only two.
        if payload.spec.options.warm && (wanted > own.0 || !task.path.0.is_empty()) {
            return None;
        }
        payload.spec.threads = Some(*least);
        payload.encode().ok().map(Bytes::from)
    }
}
