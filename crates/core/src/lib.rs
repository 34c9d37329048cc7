//! The pure core of Meson: the definition of a workflow, and the state machine of a run.
//!
//! Nothing here reads a clock, opens a socket, starts a thread or draws a random number. The caller
//! passes the time as an argument, and every decision is a function of plain values. The engine's
//! actors execute the decisions, and the replicas of a shard apply them.
//!
//! Where to look first:
//!
//! * [`definition`]: a workflow as data. The workflow language compiles to it. [`complete`] adds
//!   edges and steps to it, and [`validate`] checks it.
//! * [`run`]: the state machine of a run: `decide` turns an input into events, `apply` stores them.
//! * [`automation`]: the state machine for schedules, triggers, signals, limits and notifications.
//! * [`matching`]: places tasks on agents, and explains why a task waits.
//!
//! Supporting modules:
//!
//! * [`expression`]: CEL expressions and `${{ … }}` templates, with limits on their cost.
//! * [`params`]: checks the parameters that a caller passes to a workflow. [`alone`]: reduces a
//!   workflow to one step.
//! * [`schedule`], [`trigger`]: when a registered workflow starts by itself.
//! * [`resources`], [`sizing`]: the amounts that a step requests, and how measured usage changes
//!   them.
//! * [`order`]: which steps wait for which, and the simplest flow with these waits.
//! * [`owner`]: owners, and what may pass between them.
//! * [`ids`], [`units`]: types for names, ids, times and sizes. [`text`]: shortens errors, and quotes for a shell.
//! * [`run_time`]: the time of a run in its zone. [`alias`]: when a run may move an alias.
//! * [`json`]: stores JSON values in binary messages. [`clock`]: the interface to the wall clock.
//! * [`version`]: the cluster version, which limits what may be written during an upgrade.
//!
//! Modules import each other in one direction only: `automation` uses `run`, `run` uses all others, `validate` uses
//! `definition`, and `definition` uses `expression`, `matching`, `order` and `sizing`.

pub mod alias;
pub mod alone;
pub mod automation;
pub mod clock;
pub mod complete;
pub mod definition;
pub mod expression;
pub mod ids;
pub mod json;
pub mod matching;
pub mod order;
pub mod owner;
pub mod params;
pub mod residency;
pub mod resources;
pub mod run;
pub mod run_time;
pub mod schedule;
pub mod search;
pub mod sizing;
mod suggest;
pub mod text;
pub mod trigger;
pub mod units;
pub mod validate;
pub mod version;
