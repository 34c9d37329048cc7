//! Connects the loop of tasks to a resource manager. Only these modules know its messages.
//!
//! | adapter | gets a task from | reports the [`Outcome`](crate::attempt::outcome::Outcome) to |
//! |---|---|---|
//! | [`mesos`] | the agent | the agent, until it is acknowledged |
//! | [`slurm`] | a shared folder | that folder |
//! | [`pod`] | a mounted file | the termination message of the container |
//!
//! The last two run exactly one task, as a [`job`].

pub mod job;
pub mod mesos;
pub mod pod;
pub mod slurm;
pub(crate) mod tasks;
pub mod wire;
