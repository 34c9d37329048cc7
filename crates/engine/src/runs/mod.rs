//! Runs as they are stored: their ids, and reads that need the leader but no actor.

pub(crate) mod attempts;
pub(crate) mod earlier;
pub(crate) mod ids;
pub(crate) mod summary;
pub(crate) mod trace_ids;
