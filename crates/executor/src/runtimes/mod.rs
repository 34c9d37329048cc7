//! Ways to run a step other than as a new, plain process.

pub mod docker;
pub mod reuse;
pub mod spark;
