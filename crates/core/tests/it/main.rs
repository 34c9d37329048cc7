//! Tests of the public API of the crate.
//!
//! `flow` builds definitions and `input` inputs, `world` holds a run and checks its invariants, and `chance`
//! simulates the environment of a run. The other files contain the tests.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "clippy takes helpers of tests for other code"
)]

mod aliases;
mod alone;
mod automation;
mod backlog;
mod batches;
mod carry;
mod chance;
mod cleanup;
mod complete;
mod control;
mod data_wait;
mod dynamic;
mod expressions;
mod flow;
mod flows;
mod formats;
mod gates;
mod gathered;
mod graphs;
mod input;
mod limits;
mod long;
mod order;
mod outputs;
mod partial;
mod pausing;
mod properties;
mod regions;
mod retries;
mod reuse;
mod rules;
mod run_time;
mod schedule;
mod sizing;
mod stored;
mod sweeps;
mod training;
mod validation;
mod views;
mod width;
mod world;
mod zip;
