//! All tasks that have left the queue, with an index of their due times. So the cost of a tick does not grow with the
//! number of tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use meson_core::ids::TaskId;
use meson_core::units::Timestamp;

use super::task::{Due, TrackedTask};

/// Tasks by id. It reads like a map. All changes go through the methods here, which update the index.
#[derive(Debug, Default)]
pub(super) struct Tasks {
    all: BTreeMap<TaskId, TrackedTask>,
    /// Tasks that may have changed since the last [`reindex`](Self::reindex).
    touched: Vec<TaskId>,
    holds: DueTimes,
    kills: DueTimes,
    checks: DueTimes,
    /// The attempts of async steps without a request.
    asynchronous: BTreeSet<TaskId>,
}

/// The earliest first.
type DueTimes = BTreeSet<(Timestamp, TaskId)>;

impl Deref for Tasks {
    type Target = BTreeMap<TaskId, TrackedTask>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl Tasks {
    pub(super) fn insert(&mut self, id: TaskId, task: TrackedTask) {
        self.remove(&id);
        self.touched.push(id.clone());
        self.all.insert(id, task);
    }

    pub(super) fn remove(&mut self, id: &TaskId) -> Option<TrackedTask> {
        let task = self.all.remove(id)?;
        self.asynchronous.remove(id);
        if let Some((times, at)) = task.indexed.map(|due| self.times(due)) {
            times.remove(&(at, id.clone()));
        }
        Some(task)
    }

    pub(super) fn get_mut(&mut self, id: &TaskId) -> Option<&mut TrackedTask> {
        let task = self.all.get_mut(id)?;
        self.touched.push(id.clone());
        Some(task)
    }

    /// Returns the task, and adds it first if it is missing.
    pub(super) fn get_or_insert_with(
        &mut self,
        id: &TaskId,
        new: impl FnOnce() -> TrackedTask,
    ) -> &mut TrackedTask {
        self.touched.push(id.clone());
        self.all.entry(id.clone()).or_insert_with(new)
    }

    /// Changes all tasks. Use it for rare events only, because it visits every task.
    pub(super) fn change_all(&mut self, change: impl FnMut(&mut TrackedTask)) {
        self.all.values_mut().for_each(change);
        self.touched = self.all.keys().cloned().collect();
    }

    /// Updates the index.
    pub(super) fn reindex(&mut self) {
        for id in std::mem::take(&mut self.touched) {
            let Some(task) = self.all.get_mut(&id) else {
                continue;
            };
            if task.resources.is_for_waiting() && !self.asynchronous.contains(&id) {
                self.asynchronous.insert(id.clone());
            }
            let after = task.due();
            let before = std::mem::replace(&mut task.indexed, after);
            if before == after {
                continue;
            }
            if let Some((times, at)) = before.map(|due| self.times(due)) {
                times.remove(&(at, id.clone()));
            }
            if let Some((times, at)) = after.map(|due| self.times(due)) {
                times.insert((at, id));
            }
        }
    }

    fn times(&mut self, due: Due) -> (&mut DueTimes, Timestamp) {
        match due {
            Due::EndHold(at) => (&mut self.holds, at),
            Due::Kill(at) => (&mut self.kills, at),
            Due::Check(at) => (&mut self.checks, at),
        }
    }

    /// Returns the attempts of async steps without a request. The index must be up to date.
    pub(super) fn of_async_steps(&self) -> impl Iterator<Item = (&TaskId, &TrackedTask)> {
        let ids = self.asynchronous.iter();
        ids.filter_map(|id| self.all.get_key_value(id))
    }

    /// Returns placed tasks with an expired hold.
    pub(super) fn ended_holds(&mut self, now: Timestamp) -> Vec<TaskId> {
        self.reindex();
        until(&self.holds, now).cloned().collect()
    }

    /// Returns at most `most` tasks to kill now. Those that have waited longest come first.
    pub(super) fn due_kills(&mut self, now: Timestamp, most: usize) -> Vec<TaskId> {
        self.reindex();
        until(&self.kills, now).take(most).cloned().collect()
    }

    /// Returns launched tasks to check now: whether a run needs them.
    pub(super) fn due_checks(&mut self, now: Timestamp) -> Vec<TaskId> {
        self.reindex();
        until(&self.checks, now).cloned().collect()
    }

    /// Returns when the next task is due, if no task may be killed before `kills_from`. The index must be up to date.
    pub(super) fn next_due(&self, kills_from: Timestamp) -> Option<Timestamp> {
        let first = |times: &DueTimes| times.first().map(|(at, _)| *at);
        let kill = first(&self.kills).map(|at| at.max(kills_from));
        let others = [first(&self.holds), first(&self.checks)];
        others.into_iter().flatten().chain(kill).min()
    }
}

fn until(times: &DueTimes, now: Timestamp) -> impl Iterator<Item = &TaskId> {
    let due = times.iter().take_while(move |(at, _)| *at <= now);
    due.map(|(_, task)| task)
}

#[cfg(test)]
impl Tasks {
    /// Asserts that the index agrees with the tasks.
    pub(super) fn assert_indexed(&self) {
        let due = |wanted: fn(Due) -> Option<Timestamp>| -> DueTimes {
            let all = self.all.iter();
            all.filter_map(|(id, task)| Some((wanted(task.due()?)?, id.clone())))
                .collect()
        };
        let holds = due(|due| match due {
            Due::EndHold(at) => Some(at),
            _ => None,
        });
        let kills = due(|due| match due {
            Due::Kill(at) => Some(at),
            _ => None,
        });
        let checks = due(|due| match due {
            Due::Check(at) => Some(at),
            _ => None,
        });
        assert_eq!(
            (&self.holds, &self.kills, &self.checks),
            (&holds, &kills, &checks)
        );
    }
}
