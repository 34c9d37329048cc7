//! The progress of live attempts, as their executors report it.
//!
//! It is neither replicated nor reliable: only the last report is kept, in memory. If the table is
//! full, the progress of further attempts is not stored.

use std::sync::atomic::{AtomicUsize, Ordering};

use dashmap::DashMap;
use dashmap::mapref::entry::Entry;
use meson_core::ids::TaskId;
use meson_core::sizing::Usage;

/// The last report about an attempt.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// 0 to 100.
    pub(crate) percent: Option<u8>,
    pub(crate) message: String,
    /// A page about the attempt, such as a dashboard.
    pub(crate) url: Option<String>,
    pub(crate) host: Option<String>,
    pub(crate) usage: Option<Usage>,
}

/// Progress by attempt.
pub(crate) struct ProgressTable {
    entries: DashMap<TaskId, Progress>,
    count: AtomicUsize,
    limit: usize,
}

impl ProgressTable {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            entries: DashMap::new(),
            count: AtomicUsize::new(0),
            limit,
        }
    }

    pub(crate) fn get(&self, task: &TaskId) -> Option<Progress> {
        self.entries.get(task).map(|entry| entry.clone())
    }

    pub(crate) fn update(&self, task: &TaskId, change: impl FnOnce(&mut Progress)) {
        match self.entries.entry(task.clone()) {
            Entry::Occupied(mut entry) => change(entry.get_mut()),
            Entry::Vacant(entry) => {
                if self.count.fetch_add(1, Ordering::Relaxed) < self.limit {
                    change(&mut entry.insert(Progress::default()));
                } else {
                    self.count.fetch_sub(1, Ordering::Relaxed);
                }
            }
        }
    }

    pub(crate) fn remove(&self, task: &TaskId) {
        if self.entries.remove(task).is_some() {
            self.count.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_table_keeps_old_entries_and_accepts_new_ones_later() {
        let task = |n: u32| format!("w-1.step.{n}").parse::<TaskId>().unwrap();
        let table = ProgressTable::new(2);
        for n in 1..=3 {
            table.update(&task(n), |p| p.percent = Some(7));
        }
        assert_eq!(table.get(&task(1)).and_then(|p| p.percent), Some(7));
        assert_eq!(table.get(&task(3)), None);
        table.remove(&task(1));
        table.update(&task(3), |p| p.percent = Some(9));
        assert_eq!(table.get(&task(3)).and_then(|p| p.percent), Some(9));
    }
}
