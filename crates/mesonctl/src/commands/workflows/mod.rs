//! Commands that compile, start, register and pause workflows.

pub(crate) mod compile;
pub(crate) mod days;
pub(crate) mod pause;
pub(crate) mod profile;
pub(crate) mod registry;
pub(crate) mod script;
pub(crate) mod script_args;
pub(crate) mod shell;
pub(crate) mod start;
pub(crate) mod step;
mod upgrade;
pub(crate) mod workflow;
