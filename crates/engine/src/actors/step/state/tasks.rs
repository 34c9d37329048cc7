//! The tasks of a launched attempt: one, or all tasks of a gang.

use meson_core::run::{Failure, FailureClass, Outcome};
use meson_core::sizing::Usage;

use crate::actors::step::events::Action;
use crate::actors::step::phase::TaskStatus;
use crate::actors::step::result::Measured;

/// Returns whether a task has failed or was killed.
pub(super) fn has_failed(tasks: &[TaskStatus]) -> bool {
    let mut ended = tasks.iter().filter(|task| task.has_ended());
    ended.any(|task| !task.has_succeeded())
}

/// Returns the highest current usage of a task. All tasks requested the same resources, so this
/// value can be compared with the request.
pub(super) fn live_usage(tasks: &[TaskStatus]) -> Option<Usage> {
    let used = tasks.iter().filter_map(|task| task.usage);
    used.reduce(Usage::most)
}

/// Returns the outcome of the attempt, the highest usage of a task, and all acknowledgements.
/// `None`: some tasks have not ended.
pub(super) fn result(tasks: &mut [TaskStatus]) -> Option<(Outcome, Measured, Vec<Action>)> {
    if !tasks.iter().all(TaskStatus::has_ended) {
        return None;
    }
    let outcome = outcome(tasks)?;
    let used = tasks
        .iter()
        .filter_map(|task| task.end.as_ref()?.measured.usage);
    let measured = Measured {
        usage: used.reduce(Usage::most),
        // The record of a gang's first task allows for the others.
        reads: tasks.first_mut()?.end.as_mut()?.measured.reads.take(),
    };
    let ends = tasks.iter_mut().filter_map(|task| task.end.take());
    let acknowledge = ends.filter_map(|end| end.acknowledge).collect();
    Some((outcome, measured, acknowledge))
}

/// Returns the outcome of the attempt. If all tasks succeeded, it is the outcome of the first task,
/// because only this task has outputs.
///
/// Otherwise it is the failure that probably caused the others: an infrastructure failure, or else
/// a lack of memory, or else one that is no error of the program, or else the first one. When an agent is lost, the other tasks often fail
/// before the loss is noticed, and this must not use one of the step's retries.
fn outcome(tasks: &[TaskStatus]) -> Option<Outcome> {
    let ends = || tasks.iter().filter_map(|task| task.end.as_ref());
    let priority = |failure: &Failure| match failure.class {
        FailureClass::Infrastructure => 0,
        FailureClass::OutOfMemory => 1,
        _ if failure.is_own_error() => 3,
        FailureClass::Step | FailureClass::Timeout => 2,
    };
    let failures = (0..).zip(tasks).filter_map(|(rank, task)| {
        let end = task.end.as_ref()?;
        match &end.outcome {
            Outcome::Failed(failure) => Some((priority(failure), end.position, rank, failure)),
            _ => None,
        }
    });
    let failure = failures.min_by_key(|(priority, position, ..)| (*priority, *position));
    if let Some((_, _, rank, failure)) = failure {
        return Some(Outcome::Failed(name_task(tasks, rank, failure)));
    }
    if ends().any(|end| end.outcome == Outcome::Killed) {
        return Some(Outcome::Killed);
    }
    ends().next().map(|end| end.outcome.clone())
}

/// Adds the task to the message of a failure, if the attempt has several tasks.
fn name_task(tasks: &[TaskStatus], rank: usize, failure: &Failure) -> Failure {
    if tasks.len() == 1 {
        return failure.clone();
    }
    let on = match tasks[rank].host.as_str() {
        "" => String::new(),
        host => format!(" on {host}"),
    };
    Failure {
        message: format!("task {rank} of {}{on}: {}", tasks.len(), failure.message),
        ..failure.clone()
    }
}
