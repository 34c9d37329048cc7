//! Counts the epochs of a trial: its checkpoints that have a new step of its metric.

use serde::{Deserialize, Serialize};

/// A checkpoint contains it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Epochs {
    pub(crate) count: u32,
    /// The step of the metric in the last of them.
    pub(crate) step: Option<i64>,
}

impl Epochs {
    /// Returns the epochs with another checkpoint. `step` is `None` if this attempt has not logged the metric.
    pub(crate) fn with(self, step: Option<i64>) -> Self {
        let step = step.or(self.step);
        let count = self.count.saturating_add(u32::from(step != self.step));
        Self { count, step }
    }
}
