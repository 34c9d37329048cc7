//! Tests of the public API with a store in a folder, and with one on an S3 server.

#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod archives;
mod areas;
mod blobs;
mod bundles;
mod cache;
mod collecting;
mod common;
mod logs;
mod pieces;
mod races;
mod readers;
mod regions;
mod s3;
