//! Tests of the public API with a store in a folder. Those in `conformance` run on each kind of store.

#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod archives;
mod areas;
mod blobs;
mod bundles;
mod cache;
mod collecting;
mod common;
mod conformance;
mod log_packs;
mod logs;
mod pieces;
mod races;
mod readers;
mod regions;
mod s3;
