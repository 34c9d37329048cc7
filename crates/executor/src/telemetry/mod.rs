//! What users see of a running step.

pub(crate) mod curve_names;
pub mod logs;
pub(crate) mod metrics;
pub mod report;
pub(crate) mod scores;
pub(crate) mod stacks;
pub(crate) mod tensorboard;
