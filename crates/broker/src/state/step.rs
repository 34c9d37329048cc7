//! The step that a task belongs to.

use std::collections::BTreeMap;

use meson_core::ids::{Attempt, IterPath, RunId, TaskId};

/// A run, and the name of one of its steps.
pub(super) type Step = (RunId, String);

pub(super) fn step_of(task: &TaskId) -> Step {
    (task.run.clone(), task.step.clone())
}

/// Returns the entries of the tasks of a step, in order.
pub(super) fn tasks_of<'a, T>(
    tasks: &'a BTreeMap<TaskId, T>,
    (run, step): &Step,
) -> impl Iterator<Item = (&'a TaskId, &'a T)> + use<'a, T> {
    // This id sorts directly before all tasks of the step.
    let first = TaskId {
        run: run.clone(),
        step: step.clone(),
        path: IterPath::default(),
        attempt: Attempt(0),
        rank: 0,
    };
    let from_first = tasks.range::<TaskId, _>(&first..);
    from_first.take_while(move |(task, _)| task.run == first.run && task.step == first.step)
}
