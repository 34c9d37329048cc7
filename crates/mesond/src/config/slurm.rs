//! `[[pool]]` with `kind = "slurm"`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_broker::slurm::{JobUsers, Owner, check_option};
use meson_slurm::{Commands, JobUser};
use nix::unistd::{Uid, User};
use serde::{Deserialize, Serialize};

use super::owners::{OwnerEntry, terms};
use super::pool_keys::{
    Packing, check_environment, check_name, default_pool, executor_mem, worker_life_s, yes,
};
use super::prices::PoolPrices;
use super::problem::{Problem, check_range};
use super::spark::PoolSpark;
use super::users::{check_mounts, container_variables, step_user};

/// A Slurm partition.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct SlurmPool {
    /// Name of the pool. Steps without `pool` use the pool `default`.
    #[serde(default = "default_pool")]
    pub(crate) name: String,
    /// Region of the pool. Steps with this `region` run in it.
    #[serde(default)]
    pub(crate) region: String,
    /// Slurm partition for all jobs of the pool.
    pub(crate) partition: String,
    /// Slurm account of the jobs (`sbatch --account`).
    pub(crate) account: Option<String>,
    /// Quality of service of the jobs (`sbatch --qos`).
    pub(crate) qos: Option<String>,
    /// Reservation for the jobs (`sbatch --reservation`).
    pub(crate) reservation: Option<String>,
    /// Time limit in minutes for steps without a `timeout`, and the longest one for the others (`sbatch --time`). Default: those of the
    /// partition.
    pub(crate) time_limit_minutes: Option<u64>,
    /// Options of `sbatch` that steps may set in `MESON_SBATCH`, like `["exclusive", "time"]`.
    #[serde(default)]
    pub(crate) step_options: Vec<String>,
    /// User that steps run as. Choose another one than that of the coordinator, which is the default unless it is root. Each
    /// other user needs `mesond submitter` on the machine of the coordinator, unless that runs as root.
    pub(crate) user: Option<String>,
    /// Users for the steps of some owners, like `{ ml = "meson-ml" }`.
    #[serde(default)]
    pub(crate) users: BTreeMap<String, String>,
    /// Folders of Slurm nodes that containers can mount, like `["/data:ro", "/scratch"]`. `"*"` allows all
    /// folders.
    #[serde(default)]
    pub(crate) mounts: Vec<String>,
    /// The Docker network for containers of a gang, usually `"host"`. Without it, they reach each other only on the
    /// ports that they request, which is not enough for PyTorch.
    pub(crate) gang_network: Option<String>,
    /// Shared folder that coordinators and Slurm nodes have under the same path. Tasks report their results
    /// in it.
    pub(crate) spool: PathBuf,
    /// Local folder of each Slurm node for the working directories of steps. They are deleted afterwards.
    /// Default: `spool`.
    pub(crate) scratch: Option<PathBuf>,
    /// Folder that contains `sbatch`, `srun`, `scancel`, `squeue` and `scontrol`. Default: they are searched in `PATH`.
    pub(crate) commands: Option<PathBuf>,
    /// Path of `slurm.conf`, if Slurm's commands do not find it themselves.
    pub(crate) slurm_conf: Option<PathBuf>,
    /// Interval in milliseconds in which the coordinator reads the state of jobs from Slurm's
    /// controller. It grows to 20 times this value while nothing changes.
    #[serde(default = "poll_ms")]
    pub(crate) poll_ms: u64,
    /// Additional environment variables for steps.
    #[serde(default)]
    pub(crate) environment: BTreeMap<String, String>,
    pub(crate) executor: SlurmExecutor,
    /// Use nodes with GPUs only for steps that request GPUs.
    #[serde(default = "yes")]
    pub(crate) keep_gpus: bool,
    /// Has no effect on the nodes of jobs, which Slurm chooses.
    #[serde(default)]
    pub(crate) packing: Packing,
    /// A task runs further attempts of the same owner with the same resources for this number of seconds after its start.
    /// With 0, each attempt has a task of its own. Meson uses at most a tenth of `time_limit_minutes`.
    #[serde(default = "worker_life_s")]
    pub(crate) worker_life_s: u32,
    #[serde(default, rename = "owner")]
    pub(crate) owners: BTreeMap<String, OwnerEntry>,
    #[serde(default)]
    pub(crate) prices: Option<PoolPrices>,
    #[serde(default)]
    pub(crate) spark: PoolSpark,
}

/// The executor, which starts tasks on Slurm nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(crate) struct SlurmExecutor {
    /// Path of `meson-executor` on all Slurm nodes.
    pub(crate) command: PathBuf,
    /// Memory that each job requests for the executor itself, in MiB.
    #[serde(default = "executor_mem")]
    pub(crate) mem: u64,
    /// Folder on a local disk of each node that keeps inputs and Python environments for later jobs. Each user of jobs
    /// must be able to create a subfolder in it. With `""`, each job downloads its inputs.
    #[serde(default = "super::cache::default_folder")]
    pub(crate) cache: String,
    /// Size of the cache of one user on one node, like `"100g"`. Default: 20 GiB, at most a quarter of the disk.
    #[serde(default)]
    pub(crate) cache_size: Option<String>,
}

impl SlurmExecutor {
    pub(crate) fn cache_variables(&self) -> Result<Vec<(&'static str, String)>, Problem> {
        super::cache::variables(&self.cache, self.cache_size.as_deref())
    }
}

fn poll_ms() -> u64 {
    1000
}

/// A shorter interval would overload the controller; a longer one would delay steps.
const POLL_MS: std::ops::RangeInclusive<u64> = 100..=60_000;

/// Looks up a user. Returns `None` if it is the user of this process.
fn account(key: &'static str, name: &str) -> Result<Option<Owner>, Problem> {
    let user = match User::from_name(name) {
        Ok(Some(user)) => user,
        Ok(None) => return Err((key, format!("user {name:?} does not exist on this machine"))),
        Err(error) => return Err((key, format!("cannot look up the user {name:?}: {error}"))),
    };
    if user.uid == Uid::effective() {
        return Ok(None);
    }
    Ok(Some(Owner {
        user: JobUser {
            name: user.name,
            home: user.dir,
            shell: user.shell,
        },
        uid: user.uid.as_raw(),
        gid: user.gid.as_raw(),
    }))
}

impl SlurmPool {
    /// Makes paths absolute. They are relative to the folder of the configuration file.
    pub(super) fn resolve_paths(&mut self, folder: &Path) {
        self.spool = folder.join(&self.spool);
        for path in [&mut self.commands, &mut self.slurm_conf]
            .into_iter()
            .flatten()
        {
            *path = folder.join(&*path);
        }
    }

    pub(super) fn check(&self) -> Result<(), Problem> {
        check_name(&self.name)?;
        terms(&self.owners)?;
        self.executor.cache_variables()?;
        self.spark.check(false)?;
        if self.partition.is_empty() || self.partition.contains([',', ' ']) {
            return Err((
                "pool.partition",
                format!(
                    "invalid value {:?}: write the name of one partition",
                    self.partition
                ),
            ));
        }
        check_range("pool.poll_ms", self.poll_ms, POLL_MS)?;
        if self.time_limit_minutes == Some(0) {
            return Err((
                "pool.time_limit_minutes",
                "0 is too short for a job; remove the key to use the limit of the partition"
                    .to_owned(),
            ));
        }
        for (key, path) in [
            ("pool.executor.command", Some(&self.executor.command)),
            ("pool.scratch", self.scratch.as_ref()),
        ] {
            if let Some(path) = path.filter(|path| !path.is_absolute()) {
                return Err((
                    key,
                    format!("invalid path {path:?}: write the absolute path on the Slurm nodes"),
                ));
            }
        }
        check_environment(&self.environment)?;
        check_mounts(&self.mounts)?;
        for name in &self.step_options {
            check_option(name).map_err(|problem| ("pool.step_options", problem))?;
        }
        self.job_users().map(|_| ())
    }

    pub(crate) fn job_users(&self) -> Result<JobUsers, Problem> {
        let by_owner = self.users.iter();
        let by_owner =
            by_owner.map(|(owner, user)| Ok((owner.clone(), account("pool.users", user)?)));
        Ok(JobUsers {
            usual: account("pool.user", &step_user(self.user.as_ref())?)?,
            by_owner: by_owner.collect::<Result<_, Problem>>()?,
        })
    }

    /// Fails if `slurm_conf` cannot be read. Without this check, Slurm's commands would wait for a minute.
    pub(crate) fn check_slurm_conf(&self) -> Result<(), Problem> {
        if let Some(config) = &self.slurm_conf
            && let Err(error) = std::fs::File::open(config)
        {
            let problem = format!("cannot read {}: {error}", config.display());
            return Err(("pool.slurm_conf", problem));
        }
        Ok(())
    }

    pub(crate) fn poll(&self) -> Duration {
        Duration::from_millis(self.poll_ms)
    }

    /// Settings for running Slurm's commands.
    pub(crate) fn commands(&self) -> Commands {
        let own = container_variables(&self.mounts, self.gang_network.as_deref());
        Commands {
            folder: self.commands.clone(),
            config: self.slurm_conf.clone(),
            environment: self
                .environment
                .iter()
                .map(|(name, value)| (name.clone(), value.clone()))
                .chain(
                    own.into_iter()
                        .map(|(name, value)| (name.to_owned(), value)),
                )
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::AnyPool;
    use super::super::tests::{GOOD, read};
    use super::JobUsers;

    const SLURM: &str = r#"
        [[pool]]
        kind = "slurm"
        user = "OWN"
        name = "hpc"
        partition = "main"
        spool = "spool"
        executor = { command = "/usr/bin/meson-executor" }
    "#;

    fn good() -> String {
        format!("{GOOD}{SLURM}").replace("OWN", &crate::system::user_name())
    }

    #[test]
    fn slurm_and_mesos_pools_can_be_combined() {
        let config = read(&good()).unwrap();
        let [AnyPool::Mesos(_), AnyPool::Slurm(pool)] = &config.pools[..] else {
            panic!("{:?}", config.pools)
        };
        assert!(pool.spool.is_absolute(), "relative to the file");
        assert_eq!((pool.poll_ms, pool.executor.mem), (1000, 64));
        assert_eq!(pool.job_users().unwrap(), JobUsers::default());
    }

    #[test]
    fn errors_in_a_slurm_pool_name_the_key() {
        let good = good();
        for (from, to, expected) in [
            ("\"slurm\"", "\"sge\"", "pool.kind"),
            (
                "partition = \"main\"",
                "",
                "pool \"hpc\": missing field `partition`",
            ),
            (
                "partition = \"main\"",
                "masters = []\npartition = \"main\"",
                "pool \"hpc\": unknown field `masters`",
            ),
            ("\"main\"", "\"main,long\"", "pool.partition"),
            ("\"hpc\"", "\"default\"", "two pools"),
            ("\"hpc\"", "\"a/b\"", "pool.name"),
            (
                "spool =",
                "step_options = [\"uid\"]\nspool =",
                "pool.step_options",
            ),
            ("spool =", "poll_ms = 5\nspool =", "pool.poll_ms"),
            (
                "spool =",
                "time_limit_minutes = 0\nspool =",
                "pool.time_limit_minutes",
            ),
            ("spool =", "scratch = \"tmp\"\nspool =", "pool.scratch"),
            (
                "spool =",
                "environment = { \"A=B\" = \"1\" }\nspool =",
                "pool.environment",
            ),
            ("spool =", "mounts = [\"data\"]\nspool =", "pool.mounts"),
            ("user = \"", "user = \"nobody-of-this-name-", "pool.user"),
            ("\"/usr/bin/meson", "\"meson", "pool.executor.command"),
        ] {
            // Changes the last match, because the first pool is a Mesos pool.
            let at = good.rfind(from).unwrap_or_else(|| panic!("{from}"));
            let text = format!("{}{to}{}", &good[..at], &good[at + from.len()..]);
            let error = read(&text).unwrap_err();
            assert!(error.contains(expected), "{to}: {error}");
        }
    }
}
