//! Reads all iterations of a step in one pass, and returns their states.

use std::ops::ControlFlow;

use super::current_path;
use super::iterated::newest_path;
use crate::definition::NodeKind;
use crate::ids::{Instance, IterPath, NodeId};
use crate::run::key::{Family, RecordKey, Scan};
use crate::run::plan::Plan;
use crate::run::record::{Record, StepRecord};
use crate::run::records::Records;
use crate::run::state::State;

/// Number of records to read at once.
const PAGE: usize = 1_024;

/// The state of an iteration that has not reached the step. Other values are positions in
/// [`StepState::ALL`](crate::run::record::StepState::ALL).
pub const NOT_STARTED: u8 = 255;

/// Returns the states of a step's iterations, with one byte for each, in order.
///
/// The iterations are those of the innermost `for_each` around the step. In nested loops, `within`
/// is the iteration of the outer ones. A step outside of loops has one state. `None`: `within` does
/// not fit the loops.
pub fn states(
    plan: &Plan,
    records: &dyn Records,
    node: NodeId,
    within: Option<&IterPath>,
) -> Option<Vec<u8>> {
    let state = State::new(plan, records);
    let loops = plan.loops(node);
    let is_for_each = |node: &NodeId| matches!(plan.kind(*node), NodeKind::ForEach { .. });
    let innermost = loops.iter().rposition(is_for_each);
    let level = innermost.unwrap_or(loops.len());
    let around = loops.get(level).copied().unwrap_or(node);
    let path = match within {
        Some(within) => within.clone(),
        None => current_path(&state, around)?,
    };
    if path.0.len() != level {
        return None;
    }
    let around = Instance { node: around, path };
    if innermost.is_none() {
        let step = state.step(&around);
        return Some(vec![step.map_or(NOT_STARTED, |step| step.state as u8)]);
    }
    let mut states = vec![NOT_STARTED; state.iterations(&around) as usize];
    // In a `repeat` inside of the loop, the newest round comes last.
    visit(&state, node, &around.path, None, |instance, record| {
        if let Some(byte) = states.get_mut(instance.path.0[level] as usize) {
            *byte = record.state as u8;
        }
        ControlFlow::Continue(())
    });
    Some(states)
}

/// Returns the iterations that a summary of a step contains: those below `within`, or else all in the
/// current rounds of the `repeat` nodes around the loops. `None`: `within` does not fit the loops.
pub(super) fn part(state: &State<'_>, node: NodeId, within: Option<&IterPath>) -> Option<IterPath> {
    let depth = state.plan.loops(node).len();
    match within {
        Some(within) => (within.0.len() <= depth).then(|| within.clone()),
        None => Some(newest_path(state, node).0),
    }
}

/// Calls `visit` for each valid record of a step below `path`, in order, starting after `after`.
/// Returns whether `visit` has ended the search.
pub(super) fn visit(
    state: &State<'_>,
    node: NodeId,
    path: &IterPath,
    after: Option<&IterPath>,
    mut visit: impl FnMut(&Instance, &StepRecord) -> ControlFlow<()>,
) -> bool {
    visit_records(state, node, path, after, |instance, record| match record {
        Record::Step(step) if state.is_valid(instance, step.generation) => visit(instance, step),
        _ => ControlFlow::Continue(()),
    })
}

/// Calls `visit` for each record of a node below `path`, also for invalid ones. Otherwise like [`visit`].
pub(super) fn visit_records(
    state: &State<'_>,
    node: NodeId,
    path: &IterPath,
    after: Option<&IterPath>,
    mut visit: impl FnMut(&Instance, &Record) -> ControlFlow<()>,
) -> bool {
    let scan = Scan::below(Family::Instance, node, path.clone());
    let mut after = after.map(|path| {
        RecordKey::Instance(Instance {
            node,
            path: path.clone(),
        })
    });
    loop {
        let page = state.records.scan(&scan, after.as_ref(), PAGE);
        for (key, record) in &page {
            if let Some(instance) = key.instance()
                && visit(instance, record).is_break()
            {
                return true;
            }
        }
        if page.len() < PAGE {
            return false;
        }
        after = page.last().map(|(key, _)| key.clone());
    }
}
