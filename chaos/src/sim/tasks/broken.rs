//! One agent cannot start executors, and long steps fill the others. No step may fail for good while coordinators fail.

use meson_core::ids::TaskId;
use meson_core::run::Outcome;
use meson_core::run::limits::INFRASTRUCTURE_RETRIES;

use super::Simulation;

/// The length of each step.
pub(super) const SECONDS: f64 = 100.0;
/// The healthy agents have room for half of them at most.
pub(super) const STEPS: u32 = 12;

/// Returns the broken agent of a seed.
pub(super) fn agent(seed: u64) -> Option<usize> {
    matches!(seed % 100, 20 | 21).then_some(seed as usize % super::AGENTS)
}

impl Simulation {
    pub(super) fn has_broken_agent(&self) -> bool {
        self.mesos.broken.is_some()
    }

    /// Checks that the run would start another attempt after this one.
    pub(super) fn check_failures(&mut self, task: &TaskId) {
        let earlier = self
            .attempts
            .iter()
            .filter(|(id, _)| id.run == task.run && id.path == task.path);
        let counted = earlier
            .filter(|(_, it)| matches!(&it.outcome, Some(Outcome::Failed(it)) if !it.is_free()));
        if self.has_broken_agent() && counted.count() > usize::from(INFRASTRUCTURE_RETRIES) {
            self.problem = Some(format!("{task} has failed for good on a broken agent"));
        }
    }
}
