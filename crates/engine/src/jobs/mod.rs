//! Background jobs.

pub(crate) mod automation;
pub(crate) mod reshape;
pub(crate) mod retention;
pub(crate) mod signals;
pub(crate) mod traces;
