//! Tests of the public interface with real data directories.

mod commit;
mod forks;
mod journal;
mod network;
mod open;
mod replicas;
mod support;
