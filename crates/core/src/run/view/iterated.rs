//! Summarizes the iterations of a step.

use super::{Iterations, not_entered};
use crate::definition::NodeKind;
use crate::ids::{Instance, IterPath, NodeId};
use crate::run::record::{GroupProgress, GroupState, StepState, StepSummary};
use crate::run::state::{self, State};

/// Returns the path to the current round of the enclosing `repeat` nodes, the round of the
/// innermost one, and whether a `for_each` follows on the path.
pub(super) fn newest_path(state: &State<'_>, node: NodeId) -> (IterPath, Option<u32>, bool) {
    let mut path = IterPath::default();
    let mut newest = None;
    for around in state.plan.loops(node) {
        if matches!(state.plan.kind(*around), NodeKind::ForEach { .. }) {
            return (path, newest, true);
        }
        let round = state.round(&Instance {
            node: *around,
            path: path.clone(),
        });
        newest = round.or(newest);
        path = path.child(round.unwrap_or(0));
    }
    (path, newest, false)
}

/// Returns the path of a step in the current rounds of the enclosing `repeat` nodes. `None`: the step
/// is in a `for_each`.
pub(in crate::run) fn current_path(state: &State<'_>, node: NodeId) -> Option<IterPath> {
    let (path, _, iterated) = newest_path(state, node);
    (!iterated).then_some(path)
}

/// Counts the iterations of a step by state.
pub(super) fn count(state: &State<'_>, node: NodeId, summary: &StepSummary) -> Iterations {
    let loops = state.plan.loops(node);
    // The innermost `for_each` knows the number of iterations. If there is a `repeat` inside of it,
    // only started iterations are counted.
    let expected = match loops.last() {
        Some(innermost) if matches!(state.plan.kind(*innermost), NodeKind::ForEach { .. }) => {
            state::summary(state.records, *innermost).expected
        }
        _ => 0,
    };
    of_states(summary, expected)
}

/// Groups iterations by their result. There are at least `expected`.
pub(super) fn of_states(summary: &StepSummary, expected: u64) -> Iterations {
    let sum = |is_counted: fn(StepState) -> bool| {
        let states = StepState::ALL.into_iter();
        let counted = states.filter(|state| is_counted(*state));
        counted.map(|state| u64::from(summary.count(state))).sum()
    };
    Iterations {
        total: expected.max(sum(|_| true)),
        succeeded: sum(StepState::is_success),
        failed: sum(|state| state.is_ended() && !state.is_success()),
        running: sum(|state| !state.is_ended()),
    }
}

/// Returns the state for all iterations together: an active state if there is one, then a failure,
/// then the state of the successful ones.
pub(super) fn state_of(
    state: &State<'_>,
    node: NodeId,
    path: &IterPath,
    summary: &StepSummary,
    iterations: Iterations,
) -> StepState {
    let order = [
        StepState::Running,
        StepState::Unreachable,
        StepState::Launching,
        StepState::Requested,
        StepState::Ready,
    ];
    if let Some(active) = order.into_iter().find(|state| summary.count(*state) > 0) {
        return active;
    }
    // The outermost enclosing `for_each` knows whether more iterations follow.
    let around = state.plan.loops(node).get(path.0.len());
    let around = around.map(|&node| Instance {
        node,
        path: path.clone(),
    });
    let ended = iterations.succeeded + iterations.failed;
    let begun = ended > 0;
    let incomplete = around.as_ref().filter(|around| {
        ended < iterations.total
            && state.current_group(around).is_some_and(|group| {
                group.state == GroupState::Active && matches!(group.kind, GroupProgress::ForEach(_))
            })
    });
    // The loop stays active if the run was cancelled or has ended, but starts no more iterations.
    if incomplete.is_some_and(|around| state.is_running() && state.is_needed(around)) {
        return if begun {
            StepState::Running
        } else {
            StepState::Waiting
        };
    }
    let failures = [StepState::Failed, StepState::TimedOut, StepState::Killed];
    let ends = [
        StepState::Succeeded,
        StepState::Memoized,
        StepState::Skipped,
    ];
    let has_succeeded = |around: &Instance| {
        let group = state.group(around);
        group.is_some_and(|it| it.state == GroupState::Succeeded)
    };
    if let Some(failed) = failures.into_iter().find(|state| summary.count(*state) > 0)
        && (iterations.succeeded == 0 || !around.as_ref().is_some_and(has_succeeded))
    {
        return failed;
    }
    if begun && incomplete.is_some() {
        return StepState::Killed;
    }
    match ends.into_iter().find(|state| summary.count(*state) > 0) {
        Some(end) => end,
        None if begun => StepState::Failed,
        None => around.map_or(StepState::Waiting, |around| {
            not_entered::state_inside(state, &around)
        }),
    }
}
