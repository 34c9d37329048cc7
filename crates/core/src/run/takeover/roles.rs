//! Which steps take part in a takeover.

use crate::definition::{Batching, PYTHON_PROBE, Step, StepKind};

/// Returns whether a step looks for its work in the earlier run. The others always run: they read the present state of the
/// world, clean up, or ask a person.
pub fn takes_over(step: &Step) -> bool {
    let observes = step.function == "external" || step.name.starts_with(PYTHON_PROBE);
    let has_work = step.kind.has_task()
        || matches!(
            step.kind,
            StepKind::Workflow { .. } | StepKind::Signal { .. }
        );
    has_work && !observes && !step.cleanup && !step.options.dynamic
}

/// Returns whether the cache or the ids of its artifacts decide about the result of a step, as in any run.
pub(super) fn has_own_key(step: &Step) -> bool {
    step.cache.is_some() || !step.produces.is_empty()
}

/// Returns whether later steps may read what a step has written outside of Meson, such as a table.
pub(super) fn has_effects(step: &Step) -> bool {
    takes_over(step) && !has_own_key(step) && Batching::of(step).is_none()
}
