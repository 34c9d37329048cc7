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
//! * [`adapters`]: for a Mesos agent, a Slurm job and a Kubernetes Pod. [`gang`]: finds the other Pods of a gang.
//! * `tasks`: the loop that runs all tasks. [`outcome`]: their results. `messages`: their progress, over HTTP.
//! * [`worker`]: runs further attempts in the same task. [`window`]: those that it gets ahead. `broker`: its requests.
//!   `leftovers`: deletes their files in a Pod.
//! * [`task`]: runs one attempt, from its folder to its result. It uses [`environment`] and [`outputs`].
//! * [`docker`], [`spark`], [`process`]: how containers, Spark applications and processes run. They receive
//!   stop requests and report events through [`runner`].
//! * [`storage`], [`downloads`], [`uploads`], [`logs`], [`report`], [`coordinators`]: bundles, artifacts, logs and reports, and the requests to
//!   coordinators for them.
//! * `metrics`, `tensorboard`: the curves of a training. `folder`: safe access to folders that a running step can change.
//!   [`changes`]: waits for such a change.
//! * [`library`]: the Python package and the functions for R that steps can use. [`python`]: the packages of Python steps.
//!   `models`: the lasting folder for their downloads.
//! * [`reuse`]: Python processes that serve several attempts. `stacks`: where the Python processes of a step are.
//! * [`secrets`]: fetches the secrets of a step. [`masking`]: hides them in text.
//! * [`settings`]: the configuration, from environment variables. `gpus`: chooses and measures the GPUs of an attempt.
//!
//! Imports point down this list: `adapters`; `tasks`; `worker`; `broker`; `messages`, `leftovers`, `window`; `task`; `docker`, `spark`, `reuse`, `storage`; `downloads`, `uploads`; `metrics`, `stacks`; `logs`, `report`, `tensorboard`, `transfers`, `outputs`,
//! `secrets`, `python`, `gang`, `gpus`; `models`; `environment`, `settings`, `coordinators`; `process`, `render`; `runner`, `layout`, `retry`; `outcome`,
//! `progress`; `changes`, `failure`, `folder`, `library`, `masking`.
//!
//! All asynchronous code runs on the thread that `main` starts on. Processes must be started on this thread:
//! the kernel kills them when the *thread* that started them ends.

pub mod adapters;
mod broker;
pub mod changes;
pub mod coordinators;
mod curve_names;
pub mod docker;
pub mod downloads;
pub mod environment;
pub mod failure;
#[cfg(test)]
mod fixtures;
mod folder;
mod gang;
mod gpus;
pub mod layout;
mod leftovers;
pub mod library;
pub mod logs;
pub mod masking;
mod messages;
mod meter;
mod metrics;
mod models;
pub mod outcome;
pub mod outputs;
pub mod process;
pub mod progress;
pub mod python;
pub mod render;
pub mod report;
pub mod retry;
pub mod reuse;
pub mod runner;
mod scores;
pub mod secrets;
pub mod settings;
pub mod spark;
mod stacks;
pub mod storage;
pub mod task;
mod tasks;
mod tensorboard;
mod transfers;
pub mod uploads;
pub mod window;
pub mod worker;
