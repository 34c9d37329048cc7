//! Runs as they are stored.

pub(crate) mod attempts;
pub(crate) mod earlier;
pub(crate) mod ids;
pub(crate) mod summary;
pub(crate) mod trace_ids;
