//! Runs as they are stored: their ids, and reads that need the leader but no actor.

pub(crate) mod attempts;
pub mod curves;
pub(crate) mod days;
pub(crate) mod earlier;
pub(crate) mod family;
pub(crate) mod ids;
pub(crate) mod summary;
pub(crate) mod trace_ids;
