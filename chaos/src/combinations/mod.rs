//! The referee for combinations: random workflows, random actions of users, and an interpreter that knows the right result.
//!
//! ```text
//!  seed ─► generate ─► game: a program and its moves ─┬─► source ─► cluster: real or simulated ─┐
//!                        ▲                            └─► model ───────────────────────────────►├─► referee
//!                        └──────────────────────────────── shrink ◄──────────── a fault ────────┘
//! ```
//!
//! The process of each step is a puppet: it reports its arguments and its checkpoint, and waits for orders. So only one thing
//! happens at a time, and the model can name each process that must exist. Each process returns a new number, so a stale value shows.

pub mod cluster;
pub mod dynamic;
pub mod edits;
pub mod game;
pub mod generate;
mod histories;
mod model;
pub mod real;
pub mod referee;
pub mod shrink;
pub mod source;
mod trials;
