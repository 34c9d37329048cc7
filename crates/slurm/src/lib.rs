//! A client for Slurm that runs its commands. It contains nothing specific to Meson.
//!
//! * [`client`]: [`Slurm`] runs `sbatch`, `scancel`, `squeue` and `scontrol`. [`call`]: one command, with limits for its time and output.
//! * [`submission`]: a job to submit, as arguments of `sbatch`.
//! * [`job`], [`node`], [`partition`]: the output of `squeue` and `scontrol`.
//! * [`error`]: temporary errors, and those that an operator has to correct.
//!
//! It uses the commands and not the REST API, because every Slurm installation has them. Their text formats have not changed
//! since 20.11, while the output of `--json` changes with each release.

pub mod call;
pub mod client;
pub mod error;
pub mod job;
pub mod node;
pub mod partition;
mod record;
pub mod submission;

pub use client::{Commands, Slurm};
pub use error::SlurmError;
pub use job::{Job, JobId, JobState};
pub use node::Node;
pub use partition::Partition;
pub use submission::{JobUser, Submission};
