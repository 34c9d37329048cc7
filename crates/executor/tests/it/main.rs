//! Tests of the executor binary. It runs real processes for a simulated agent.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod agent;
mod batches;
mod docker;
mod files;
mod gpus;
mod http;
mod job;
mod killing;
mod life;
mod logs;
mod memory;
mod recovery;
mod reuse;
mod secrets;
mod spark;
mod support;
