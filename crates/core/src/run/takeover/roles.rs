//! Which steps take part in a takeover.

use crate::definition::{Batching, Program, Step, StepKind};

/// Returns whether a step looks for its work in the earlier run. The others always run: they read the present state of the
/// world, clean up, or ask a person.
pub fn takes_over(step: &Step) -> bool {
    let observes = step.program() == Program::External || step.is_probe();
    let has_work = step.kind.has_task()
        || matches!(
            step.kind,
            StepKind::Workflow { .. } | StepKind::Signal { .. }
        );
    has_work && !observes && !step.cleanup && step.dynamic.is_none()
}

/// Returns whether later steps may read what a step has written outside of Meson, such as a table.
pub(super) fn has_effects(step: &Step) -> bool {
    takes_over(step) && !step.has_own_key() && Batching::of(step).is_none()
}
