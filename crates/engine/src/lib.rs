//! The engine of Meson: it runs workflows on a cluster of coordinators.
//!
//! The folders are layers. A layer imports only the layers below it.
//!
//! | layer | subject |
//! |---|---|
//! | `service` | [`Engine`], the interface for the HTTP API and for other coordinators |
//! | `jobs` | schedules and triggers, changes of the shape, retention, traces |
//! | `actors` | the guardian of a shard, and the actors of runs and attempts |
//! | `admission` | from a submission to the header of a run |
//! | `catalog`, `runs` | what outlives a run; ids and reads of stored runs |
//! | `routing` | calls to the leader of a shard |
//! | `pools` | the brokers of all pools, and the choice between pools |
//! | `cluster` | the other coordinators, and the leaders of shards |
//! | [`machine`] | the replicated state machine of a shard |
//! | `foundation` | errors, options, metrics, the clock, and the layout of shards |
//!
//! ```text
//!   HTTP API ──► Engine ──► leader of the shard ──► RunActor ──► StepActor ──► broker ──► resource manager
//!                                                        │
//!                                                        └──► events ──► log of the shard ──► machine, on each replica
//! ```
//!
//! Each folder's `mod.rs` explains its parts and how data passes through them.

mod actors;
mod admission;
mod catalog;
mod cluster;
#[cfg(test)]
mod doubt_tests;
mod foundation;
mod jobs;
pub mod machine;
mod pools;
mod routing;
mod runs;
mod service;
#[cfg(test)]
mod stored_tests;

pub use catalog::leaks::LeakSearch;
pub use catalog::owners::OwnerChange;
pub use cluster::recovery::{Remedy, Survey};
pub use cluster::shape::{check_groups, check_members, losses};
pub use cluster::time::cluster_clock;
pub use cluster::upgrade::{OldMember, refuse_old_members};
pub use cluster::{bootstrap, files, identity, settings, standby};
pub use foundation::cluster_clock::ClusterClock;
pub use foundation::coordinators::{Coordinators, PeerLink, PeerTraffic};
pub use foundation::error::{EngineError, ErrorKind};
pub use foundation::layout::{Group, Layout, ShardKey};
pub use foundation::notifier::Notifier;
pub use foundation::options::{
    Backups, EngineLimits, EngineOptions, EngineTiming, Retention, Traces,
};
pub use foundation::shape_error::ShapeError;
pub use foundation::supervision::{AtLimit, Jobs};
pub use foundation::topology::Topology;
pub use foundation::{clock, error, metrics, options};
pub use jobs::agreement::stores::new_store_id;
pub use jobs::retention::ownership::StoredState;
pub use machine::ShardMachine;
pub use routing::log_news::{ChangedLogs, LogPosition};
pub use runs::attempts::AttemptAccess;
pub use runs::curves;
/// The pure state machine of an attempt, for simulations.
pub mod step {
    pub use crate::actors::step::{Action, Event, StepState};
}
pub use service::{
    Code, Coverage, Engine, EventBatch, Health, IterationFilter, MatrixRequest, RunFilter,
    StreamEvent, Submitter, TokenError, Watched,
};

// Tests in `actors` need the same helpers as the integration tests, and messages that are private.
#[cfg(test)]
extern crate self as meson_engine;
#[cfg(test)]
#[path = "../tests/it/flows.rs"]
#[expect(dead_code, reason = "shared with the integration tests")]
mod flows;
#[cfg(test)]
#[path = "../tests/it/scripted.rs"]
#[expect(dead_code, reason = "shared with the integration tests")]
mod scripted;
#[cfg(test)]
#[path = "../tests/it/world.rs"]
#[expect(dead_code, reason = "shared with the integration tests")]
mod world;
