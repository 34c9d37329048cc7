//! The actors that run workflows.

pub(crate) mod calls;
pub(crate) mod cleanup;
pub(crate) mod control;
pub(crate) mod guardian;
mod messages;
pub(crate) mod progress;
pub(crate) mod run;
pub(crate) mod step;
pub(crate) mod stuck;
pub(crate) mod submit;
#[cfg(test)]
mod supervision_tests;
