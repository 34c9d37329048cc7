//! Runs as they are stored.

pub(crate) mod earlier;
pub(crate) mod ids;
pub(crate) mod trace_ids;
