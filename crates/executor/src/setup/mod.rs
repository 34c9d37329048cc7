//! What a step gets before it starts.

pub(crate) mod gang;
pub(crate) mod gpus;
pub mod library;
pub(crate) mod models;
pub mod python;
pub mod secrets;
pub(crate) mod slurm;
pub mod storage;
