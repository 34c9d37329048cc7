//! The actors that run workflows, and calls to the leader of a shard.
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
//! * [`node`]: shared by all actors. [`call`]: how a request reaches the leader of a shard, and how
//!   to add one.
//! * [`guardian`]: starts and stops the actors of a shard. [`stuck`]: runs with an actor that keeps
//!   crashing.
//! * [`run`]: the actor of a run. [`step`]: the actors of its attempts.
//! * [`submit`]: creates runs. [`control`]: cancels and resumes runs, and waits for them. [`retry`]:
//!   repeats iterations.
//! * [`ids`]: generates and derives the ids of runs.
//! * [`results`]: results of steps that later runs reuse. [`earlier`]: reads the run that a run continues.
//! * [`attempts`], [`artifacts`], [`bundles`], [`owners`], [`profiles`], [`secrets`]: calls about these objects.
//! * [`aliases`]: movable names of artifacts. [`training`]: commits checkpoints and scores. [`stacks`]: heartbeats and stacks.
//! * [`copies`]: second copies of files. [`residency`]: keeps runs in their regions. [`topology`]: commits the topology.
//! * [`inbox`]: passes requests to the automation of a shard.
//! * [`limits`]: takes and releases the slots of attempts and runs.
//! * [`signals`]: calls that send and read signals. [`news`]: wakes attempts that wait for them.
//! * [`traces`]: reports runs to a collector of OpenTelemetry.
//! * [`progress`], [`updates`], [`cleanup`]: data in memory that actors provide for the layers above.
//!
//! May import [`foundation`](crate::foundation), [`machine`](crate::machine),
//! [`cluster`](crate::cluster) and [`pools`](crate::pools).

pub(crate) mod aliases;
pub(crate) mod artifacts;
pub(crate) mod attempts;
pub(crate) mod bundles;
pub(crate) mod call;
pub(crate) mod cleanup;
pub(crate) mod control;
mod copies;
pub(crate) mod dynamic;
mod earlier;
pub(crate) mod guardian;
pub(crate) mod ids;
pub(crate) mod inbox;
pub(crate) mod limits;
pub(crate) mod news;
pub(crate) mod node;
pub(crate) mod owners;
pub(crate) mod profiles;
pub(crate) mod progress;
pub(crate) mod residency;
pub(crate) mod results;
pub(crate) mod retry;
pub(crate) mod run;
pub(crate) mod secrets;
pub(crate) mod signals;
pub(crate) mod stacks;
pub(crate) mod step;
pub(crate) mod stuck;
pub(crate) mod submit;
#[cfg(test)]
mod supervision_tests;
pub(crate) mod topology;
pub(crate) mod traces;
pub(crate) mod training;
pub(crate) mod updates;

pub(crate) use self::call::{Json, Leader, ShardCall, shard_call};
pub(crate) use self::node::Node;
