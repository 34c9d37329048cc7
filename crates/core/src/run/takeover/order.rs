//! Relates two steps of one definition.

use std::collections::BTreeSet;

use crate::definition::{Items, NodeKind};
use crate::ids::{Instance, IterPath, NodeId};
use crate::run::plan::{Plan, common_loops};

/// Returns whether a step waits for the end of another one, directly or indirectly.
pub(crate) fn precedes(plan: &Plan, first: NodeId, then: NodeId) -> bool {
    let mut own = then;
    while let Some(parent) = plan.definition().node(own).parent {
        if let Some(other) = plan.child_with(parent, first) {
            return match plan.kind(parent) {
                NodeKind::Sequence(_) => plan.position(other) < plan.position(own),
                _ => plan.is_before(other, own),
            };
        }
        own = parent;
    }
    false
}

/// Returns the iteration that an instance shares with another step.
pub(super) fn shared_path(plan: &Plan, instance: &Instance, other: NodeId) -> IterPath {
    instance
        .path
        .prefix(common_loops(plan, instance.node, other))
}

/// Returns the path of the outermost `repeat` around both steps.
pub(super) fn shared_repeat(plan: &Plan, instance: &Instance, other: NodeId) -> Option<IterPath> {
    let mut shared = plan
        .loops(other)
        .iter()
        .take(common_loops(plan, instance.node, other));
    let level = shared.position(|it| matches!(plan.kind(*it), NodeKind::Repeat { .. }))?;
    Some(instance.path.prefix(level))
}

/// Returns whether the outputs of `source` reach a step, by its expressions, by its loops, or through other steps.
pub(super) fn uses(plan: &Plan, step: NodeId, source: NodeId) -> bool {
    let (mut seen, mut left) = (BTreeSet::new(), vec![step]);
    while let Some(node) = left.pop() {
        let mut references = plan
            .step(node)
            .map(|it| it.references())
            .unwrap_or_default();
        for around in plan.loops(node) {
            let NodeKind::ForEach { over, .. } = plan.kind(*around) else {
                continue;
            };
            for (_, items) in over {
                if let Items::Computed(list) = items {
                    references.extend(list.references().unwrap_or_default());
                }
            }
        }
        let used = references
            .iter()
            .filter_map(|it| plan.step_named(it.step()?));
        left.extend(used.filter(|it| seen.insert(*it)));
    }
    seen.contains(&source)
}
