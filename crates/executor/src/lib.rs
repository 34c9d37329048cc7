//! The executor runs the attempts of steps on an agent, several at the same time, and stops every process that
//! they start.
//!
//! ```text
//!  adapter ── start, stop ──► Tasks ──► worker ──► attempt
//!     ▲                                               │  prepare (bundle, inputs)
//!     │                                               │  launch (cold, forked, warm, container)
//!     └──── TaskEvent, at the end with an Outcome ────┘  collect (outputs, uploads)
//! ```
//!
//! Imports point down this list:
//!
//! * [`start`]: the command line.
//! * [`adapters`]: the loop of tasks, for a Mesos agent, a Slurm job and a Kubernetes Pod.
//! * [`worker`]: runs the attempts of one task, and gets further ones from the broker.
//! * [`task`]: runs one attempt, from its folder to its result.
//! * [`runtimes`]: containers, Spark applications, and Python processes that serve several attempts.
//! * [`telemetry`]: logs, metrics, reports and stacks.
//! * [`setup`]: bundles, packages, secrets, GPUs and the addresses of a gang.
//! * [`client`]: requests to the coordinators, downloads and uploads.
//! * [`settings`], [`environment`]: the variables of the executor, and those of a step.
//! * [`process`]: starts, measures and kills processes.
//! * [`attempt`], [`failure`]: the files, the events and the result of an attempt.
//! * `mutex`: locks that ignore poisoning.
//!
//! All asynchronous code runs on the thread that `main` starts on. Processes must be started on this thread:
//! the kernel kills them when the *thread* that started them ends.

pub mod adapters;
pub mod attempt;
pub mod client;
pub mod environment;
pub mod failure;
#[cfg(test)]
mod fixtures;
mod mutex;
pub mod process;
pub mod runtimes;
pub mod settings;
pub mod setup;
pub mod start;
pub mod task;
pub mod telemetry;
pub mod worker;
