//! Background jobs. Each works for the shards that this coordinator leads, or for its actors.

pub(crate) mod automation;
pub(crate) mod reshape;
pub(crate) mod retention;
pub(crate) mod signals;
pub(crate) mod traces;
