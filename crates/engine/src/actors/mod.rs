//! The actors that run workflows.
//!
//! ```text
//!   calls: submit, cancel, reports … ──► leader of the shard
//!                                          │
//!   Guardian (one per shard) ── RunActor (one per run) ── StepActor (one per attempt) ──► broker
//!                                  │        ▲
//!                                  ▼        │ effects
//!                               events ── commit to the shard's log
//! ```
//!
//! A module imports only those below it in this list.
//!
//! * [`guardian`]: starts and stops the actors of a shard.
//! * [`run`]: the actor of a run. [`calls`]: how executors and users reach its attempts.
//! * [`step`]: the actors of attempts.
//! * [`submit`], [`control`], [`stuck`]: create, change and end runs, also for a step that calls a workflow.
//! * [`intake`]: refuses new runs during an overload.
//! * [`node`]: the state that the actors share, such as [`progress`], the [`load`] and the queues for the [`cleanup`] of logs.
//! * [`messages`]: what guardians and runs receive.

pub(crate) mod calls;
pub(crate) mod cleanup;
pub(crate) mod control;
pub(crate) mod guardian;
mod intake;
mod load;
mod messages;
mod node;
pub(crate) mod progress;
mod recorder;
mod refusals;
mod run;
pub(crate) mod step;
mod stuck;
pub(crate) mod submit;
#[cfg(test)]
mod supervision_tests;

pub(crate) use self::node::{ActorLeader, ActorNode, Untraced};
