//! Matches the requests of step actors to the capacity of a pool, and runs their tasks there.
//!
//! ```text
//!  step actors ── messages ──► actor ──► state (pure) ──► Command ──► session ──► Mesos, Slurm
//!                    ▲                      │  ▲                         │
//!                    └────── signals ───────┘  └───────── Event ─────────┘
//! ```
//!
//! There is one broker per pool. It runs on the coordinator that leads the pool's shard.
//!
//! | module | content |
//! |---|---|
//! | [`host`] | what the engine does for a broker, and how it starts one |
//! | [`messages`] | messages between step actors and the broker |
//! | [`manager`] | the interface to resource managers, and **how to add one** |
//! | [`state`] | all decisions, without clock or socket |
//! | `actor`, `session`, `start` | mailbox and timers; opening sessions; starting a broker |
//! | [`settings`], `stats`, [`metrics`] | configuration, counts, Prometheus |
//! | [`mesos`], [`slurm`] | resource managers |
//!
//! Imports go down this list: `mesos` and `slurm` → `start` → `actor` → `session` → `host` → `metrics`; `actor` →
//! `state` → `manager`, `messages`, `settings`, `stats`. `state` imports no resource manager.
//!
//! The broker stores only the name of the resource manager and the id of its pool there, which the engine replicates. After a
//! failure, the next broker continues the session with this id, and step actors send their requests again.
//!
//! `CHECKLIST.md` lists the rules for a good Mesos framework with the tests for each.

mod actor;
#[cfg(test)]
mod fixtures;
pub mod host;
pub mod manager;
pub mod mesos;
pub mod messages;
pub mod metrics;
mod session;
pub mod settings;
pub mod slurm;
mod start;
pub mod state;
mod stats;

pub use self::actor::BrokerActor;
pub use self::host::{BrokerContext, BrokerFactory, BrokerHost, BrokerLink, MAILBOX};
pub use self::mesos::{ExecutorTemplate, MesosPool, StepUsers};
pub use self::metrics::BrokerMetrics;
pub use self::settings::{BreakerPolicy, OwnerTerms, Pacing, Settings};
pub use self::start::{Brokers, Pool, start};
pub use self::stats::{ReleaseReason, Stats, Status, Timing};
