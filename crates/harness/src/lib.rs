//! `mesonctl chaos`: injects faults into a cluster of real processes, and checks the promises of Meson.
//!
//! ```text
//!  scenarios ──► cluster: coordinators, Mesos master, agents ──► proxy: the network between them
//!      │             ▲
//!      │             └── load: workflows of all shapes, bad input, probes
//!      ▼
//!  history: requests, acknowledgements, faults, leaders; the state of the cluster at the end
//!      │
//!      ▼
//!  check: one promise per file ──► report: a table and a timeline
//! ```
//!
//! * [`command`]: the options, and the order of the scenarios.
//! * [`settings`]: describes a cluster, which can be the copy of a real one.
//! * `own`: tests the user's workflows with aimed faults, and compares their results.
//! * `availability`: tries each operation during a fault.
//! * [`staging`]: faults in a cluster that the harness has not started.
//! * [`servers`]: Kubernetes and S3, which only the tools of developers have.

mod availability;
pub mod check;
pub mod cluster;
pub mod command;
pub mod history;
pub mod load;
mod locks;
mod names;
mod observe;
mod own;
pub mod proxy;
mod repetition;
pub mod report;
pub mod scenarios;
pub mod servers;
pub mod settings;
pub mod staging;
mod waiting;
