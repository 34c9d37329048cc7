//! Calls of executors and users that reach the actors of live attempts, or repeat them.

pub(crate) mod attempts;
pub(crate) mod dynamic;
pub(crate) mod look;
pub(crate) mod retry;
pub(crate) mod stacks;
pub(crate) mod training;
