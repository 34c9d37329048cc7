//! Final updates that were committed and acknowledged lately. An agent or master that restarts sends them again. They
//! are then acknowledged again, and step actors do not receive them.

use std::collections::{BTreeMap, VecDeque};

use meson_core::ids::TaskId;

/// Most updates that are remembered. For others, the broker checks whether a run needs the task.
const MOST: usize = 8_192;

#[derive(Debug, Default)]
pub(super) struct RecentAcknowledgements {
    order: VecDeque<TaskId>,
    uuids: BTreeMap<TaskId, Vec<u8>>,
}

impl RecentAcknowledgements {
    pub(super) fn add(&mut self, task: TaskId, uuid: Vec<u8>) {
        if self.uuids.insert(task.clone(), uuid).is_some() {
            return;
        }
        self.order.push_back(task);
        if self.order.len() > MOST
            && let Some(oldest) = self.order.pop_front()
        {
            self.uuids.remove(&oldest);
        }
    }

    /// Must be called before a launch. The task of a deleted run can have had the same id, and the same ids of updates.
    pub(super) fn forget(&mut self, task: &TaskId) {
        if let Some(uuid) = self.uuids.get_mut(task) {
            uuid.clear();
        }
    }

    pub(super) fn contains(&self, task: &TaskId, uuid: &[u8]) -> bool {
        self.uuids.get(task).is_some_and(|known| known == uuid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_of_remembered_updates_is_limited() {
        let mut recent = RecentAcknowledgements::default();
        for n in 0..MOST + 100 {
            let task: TaskId = format!("r-1.s.{n}.1").parse().unwrap();
            recent.add(task.clone(), vec![1]);
            recent.add(task.clone(), vec![2]);
            assert!(recent.contains(&task, &[2]) && !recent.contains(&task, &[1]));
        }
        assert_eq!((recent.order.len(), recent.uuids.len()), (MOST, MOST));
    }
}
