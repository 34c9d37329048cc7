//! A small Mesos cluster for laptops, tests and simulations: one master and its agents, with the
//! v1 scheduler and executor APIs over HTTP.
//!
//! A call passes from the scheduler to the [`master`], over the [`link`] to an [`agent`], and to an
//! executor. A status update takes the same way back.
//!
//! * [`master`]: the pure state machine [`master::Master`], and an HTTP server around it.
//! * [`agent`]: the pure state machine [`agent::state::AgentState`], and a process that starts
//!   executors around it.
//! * [`link`]: the protocol between the two. It differs from the one of Mesos, so agents of Mesos
//!   cannot join this master.
//! * [`clock`]: the time that both state machines get from outside.
//!
//! `master` and `agent` do not import each other.

pub mod agent;
mod browser;
mod callers;
pub mod clock;
pub mod link;
pub mod master;
mod role;

pub use callers::Callers;
pub use role::Role;
