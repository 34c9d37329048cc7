//! Slurm as a resource manager.
//!
//! ```text
//!   broker ── Command ──► session ──► attempts, nodes (pure) ──► sbatch, scancel
//!      ▲                    ▲                                        │
//!      └───── Event ────────┴◄── squeue, scontrol · shared folder ◄──┴── meson-executor --task-folder
//! ```
//!
//! * `nodes`: reports the size of the nodes as capacity. `job`: describes a job, for which Slurm chooses the nodes.
//! * `spool`: each attempt has a folder that coordinators and nodes share. Its executor writes the same updates there that
//!   it would send to a Mesos agent. They stay until they are acknowledged.
//! * `users`: the users of jobs. `submitter`: acts as one of them. `files`: its operations in a folder. `queue`: its jobs.
//! * `attempts`: follows each attempt, from its folder and the list of jobs. If the result of `sbatch` is unknown, the job
//!   is submitted again: a job must claim its attempt, so only one of them runs it.
//! * `verdict`: interprets the end of a job, and decides which retry budget is charged.
//! * `manager`: opens sessions. `session`: carries out the decisions.
//!
//! It may import `manager`, `host`, `settings` and `start`, and the format of tasks and updates from `mesos`, because the
//! executor uses it here too.

mod attempts;
mod files;
mod job;
mod manager;
mod nodes;
mod queue;
mod session;
mod spool;
mod submitter;
mod users;
mod verdict;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meson_actors::BoxError;
use meson_slurm::Commands;

pub use self::job::check_option;
use self::manager::SlurmManager;
pub use self::submitter::serve_submitter;
pub use self::users::{JobUsers, Owner};
use crate::host::BrokerContext;
use crate::manager::ResourceManager;
use crate::settings::Settings;
use crate::start::Pool;

/// A Slurm partition that runs tasks.
#[derive(Debug, Clone)]
pub struct SlurmPool {
    /// The name that steps use. `default` is for steps that name no pool.
    pub name: String,
    /// Empty: in no particular region.
    pub region: String,
    pub partition: String,
    /// The account that jobs are charged to.
    pub account: Option<String>,
    /// The quality of service.
    pub qos: Option<String>,
    /// The reservation that jobs run in.
    pub reservation: Option<String>,
    /// The names of the options of `sbatch` that steps may use.
    pub step_options: Vec<String>,
    /// The time limit of steps without a timeout, and the longest one of the others.
    pub time_limit_minutes: Option<u64>,
    /// The users that jobs run as.  Unless this process is root, each other user needs a submitter.
    pub users: JobUsers,
    /// A folder that coordinators and nodes share.
    pub spool: PathBuf,
    /// A local folder of each node, where steps work. `None`: they work in the shared folder.
    pub scratch: Option<PathBuf>,
    /// Settings of the executor. An executor of an earlier release ignores those that it does not know.
    pub executor_variables: Vec<(&'static str, String)>,
    pub commands: Commands,
    /// The shortest regular pause between two requests for the jobs.
    pub poll: Duration,
    /// The path of the executor on the nodes.
    pub executor: String,
    /// Memory that the executor uses in addition to its step, in MiB.
    pub executor_mib: u64,
    pub settings: Settings,
    /// Seed for the ids of sessions and updates.
    pub seed: u64,
}

#[async_trait::async_trait]
impl Pool for SlurmPool {
    async fn problems(&self) -> Result<Vec<String>, String> {
        manager::problems(self).await
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn region(&self) -> &str {
        &self.region
    }

    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn manager(&self, context: &BrokerContext) -> Result<Arc<dyn ResourceManager>, BoxError> {
        let pool = Arc::new(self.clone());
        Ok(Arc::new(SlurmManager::new(pool, context.clock.clone())))
    }
}
