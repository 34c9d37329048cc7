//! The settings of the executor, from its environment variables.

use std::path::{Path, PathBuf};
use std::time::Duration;

use meson_core::run::{LaunchSpec, Role};
use meson_mesos::client::executor::{EnvironmentError, ExecutorEnvironment};
use meson_protocol::folder::TaskFolder;
use meson_protocol::{moments, shell, spark};

use crate::failure::TaskFailure;
use crate::process::memory::MemoryPolicy;

#[derive(Debug, Clone)]
pub struct Settings {
    /// The variables that the agent sets.
    pub mesos: ExecutorEnvironment,
    /// The folder of the executor (`MESOS_SANDBOX`).
    pub sandbox: PathBuf,
    /// The executor exits after this time without a task (`MESON_EXECUTOR_IDLE_SECS`).
    pub idle: Duration,
    /// A [kept process](crate::runtimes::reuse) ends after this time without an attempt (`MESON_EXECUTOR_KEEP_SECS`). Zero: every
    /// attempt starts cold.
    pub keep: Duration,
    /// The folder for downloaded bundles and artifacts (`MESON_CACHE_DIR`). By default, it is in the sandbox. Several
    /// executors can share a folder.
    pub cache: PathBuf,
    /// A folder that outlasts the executor, with a private cache for each user (`MESON_EXECUTOR_CACHE`). It replaces
    /// `cache` if it can be used.
    pub lasting_cache: Option<PathBuf>,
    /// The size of the cached inputs and Python environments (`MESON_EXECUTOR_CACHE_BYTES`). `None`: the default.
    pub cache_bytes: Option<u64>,
    /// The size at which a log file is rotated (`MESON_EXECUTOR_LOG_BYTES`). One older file is kept.
    pub log_file_bytes: u64,
    /// Whether memory limits of steps are enforced (`MESON_EXECUTOR_MEMORY`).
    pub memory: MemoryPolicy,
    /// The folders of this machine that containers may mount (`MESON_EXECUTOR_MOUNTS`).
    pub mounts: AllowedMounts,
    /// The Docker network for the containers of a gang (`MESON_EXECUTOR_GANG_NETWORK`).
    pub gang_network: Option<String>,
    /// The Spark master of steps that name none ([`spark::MASTER_VARIABLE`]).
    pub spark_master: Option<String>,
    /// The folder that this machine shares with Spark's workers ([`spark::SHARED_VARIABLE`]).
    pub spark_shared: Option<PathBuf>,
    /// The id of this executor process. It is a label of its containers.
    pub instance: String,
    /// Whether this process runs only one attempt.
    pub is_job: bool,
    /// Whether this process runs in a Kubernetes Pod of its own; see [`crate::adapters::pod`].
    pub in_pod: bool,
    /// The folder that a Slurm job shares with the coordinator.
    pub task_folder: Option<TaskFolder>,
    /// The folder with the variables of the user's [shells](shell). Only `mesond dev` sets it.
    pub shells: Option<PathBuf>,
    /// The socket for [aimed faults](moments). Only `mesonctl chaos` sets it.
    pub moments: Option<String>,
    /// Whether attempts record their reads. Only the benchmark and the tests set `MESON_EXECUTOR_UNOBSERVED`.
    pub observes: bool,
}

const MOUNTS: &str = "MESON_EXECUTOR_MOUNTS";
pub const DEFAULT_IDLE: Duration = Duration::from_secs(60);
const DEFAULT_KEEP: Duration = Duration::from_secs(30);
/// A longer time could overflow the clock.
const MAX_KEEP: Duration = Duration::from_secs(86_400);
pub const DEFAULT_LOG_FILE_BYTES: u64 = 10 << 20;
/// With smaller files, the executor would rotate logs all the time.
const MIN_LOG_FILE_BYTES: u64 = 4 << 10;

/// A variable is missing or invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingsError {
    #[error(transparent)]
    Mesos(#[from] EnvironmentError),
    #[error(
        "cannot start the executor: MESOS_SANDBOX is not set; only a Mesos agent can start it without --task-folder"
    )]
    NoSandbox,
    #[error(
        "cannot start the executor: invalid value MESON_EXECUTOR_MEMORY={0:?}; use `enforce`, `watch` or `measure`, or unset it"
    )]
    UnknownPolicy(String),
    #[error("cannot start the executor: invalid value {name}={value:?}; use an integer")]
    NotANumber { name: &'static str, value: String },
}

impl Settings {
    /// Reads the variables with `get`. `instance` is the id of this process.
    ///
    /// # Errors
    /// A variable is missing or invalid.
    pub fn read(
        get: impl Fn(&str) -> Option<String>,
        instance: String,
    ) -> Result<Self, SettingsError> {
        let number = |name: &'static str| match get(name) {
            None => Ok(None),
            Some(value) => match value.trim().parse::<u64>() {
                Ok(number) => Ok(Some(number)),
                Err(_) => Err(SettingsError::NotANumber { name, value }),
            },
        };
        let mesos = ExecutorEnvironment::from_variables(&get)?;
        let sandbox = PathBuf::from(mesos.sandbox.clone().ok_or(SettingsError::NoSandbox)?);
        Ok(Self {
            mesos,
            idle: number("MESON_EXECUTOR_IDLE_SECS")?.map_or(DEFAULT_IDLE, Duration::from_secs),
            keep: number("MESON_EXECUTOR_KEEP_SECS")?
                .map_or(DEFAULT_KEEP, Duration::from_secs)
                .min(MAX_KEEP),
            cache: get("MESON_CACHE_DIR").map_or_else(|| sandbox.join("cache"), PathBuf::from),
            lasting_cache: get("MESON_EXECUTOR_CACHE").map(PathBuf::from),
            cache_bytes: number("MESON_EXECUTOR_CACHE_BYTES")?,
            log_file_bytes: number("MESON_EXECUTOR_LOG_BYTES")?
                .unwrap_or(DEFAULT_LOG_FILE_BYTES)
                .max(MIN_LOG_FILE_BYTES),
            memory: match get("MESON_EXECUTOR_MEMORY").as_deref() {
                None => MemoryPolicy::default(),
                Some("enforce") => MemoryPolicy::Enforce,
                Some("watch") => MemoryPolicy::Watch,
                Some("measure") => MemoryPolicy::Measure,
                Some(other) => return Err(SettingsError::UnknownPolicy(other.to_owned())),
            },
            mounts: AllowedMounts::parse(&get(MOUNTS).unwrap_or_default()),
            gang_network: get("MESON_EXECUTOR_GANG_NETWORK"),
            spark_master: get(spark::MASTER_VARIABLE),
            spark_shared: get(spark::SHARED_VARIABLE).map(PathBuf::from),
            sandbox,
            instance,
            is_job: false,
            in_pod: false,
            task_folder: None,
            shells: get(shell::VARIABLE).map(PathBuf::from),
            moments: get(moments::VARIABLE),
            observes: get("MESON_EXECUTOR_UNOBSERVED").is_none(),
        })
    }

    /// Returns the settings for a Slurm job, which has no agent. `work` is the folder of the executor. Only the
    /// variables `MESON_…` are read.
    ///
    /// # Errors
    /// A variable is invalid.
    pub fn for_job(
        get: impl Fn(&str) -> Option<String>,
        work: &Path,
        host: &str,
        instance: String,
    ) -> Result<Self, SettingsError> {
        let sandbox = work.display().to_string();
        let get = move |name: &str| match name {
            "MESOS_SANDBOX" => Some(sandbox.clone()),
            "MESOS_SLAVE_ID" => Some(host.to_owned()),
            "MESOS_FRAMEWORK_ID" | "MESOS_EXECUTOR_ID" => Some("job".to_owned()),
            // Required, but not used.
            "MESOS_AGENT_ENDPOINT" => Some("none".to_owned()),
            name if name.starts_with("MESOS_") => None,
            name => get(name),
        };
        Ok(Self {
            is_job: true,
            ..Self::read(get, instance)?
        })
    }

    /// Returns whether the processes of a step get the observer. An installation needs no record.
    pub fn observes_step(&self, spec: &LaunchSpec) -> bool {
        self.observes && !spec.options.unobserved && spec.role != Role::Installer
    }

    /// Returns the folder with the [library](crate::setup::library) for steps.
    pub fn library(&self) -> PathBuf {
        self.sandbox.join("lib")
    }

    /// Returns the id of the agent, or an empty text if it is unknown.
    pub fn agent_id(&self) -> &str {
        self.mesos
            .agent_id
            .as_ref()
            .map(|id| id.as_str())
            .unwrap_or_default()
    }
}

/// The folders of the agent that containers may mount.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedMounts {
    /// Every folder. For a machine with a single user.
    All,
    /// These folders, but not folders in them: a step could replace such a folder by a link after it was checked.
    Only(Vec<AllowedMount>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedMount {
    folder: PathBuf,
    read_only: bool,
}

impl AllowedMounts {
    /// Reads a list such as `/data:ro,/scratch`. `*` allows every folder.
    pub fn parse(text: &str) -> Self {
        let entries = text.split(',').filter(|entry| !entry.is_empty());
        if entries.clone().any(|entry| entry == "*") {
            return Self::All;
        }
        let read = |entry: &str| {
            let folder = entry.strip_suffix(":ro");
            AllowedMount {
                folder: folder.unwrap_or(entry).into(),
                read_only: folder.is_some(),
            }
        };
        Self::Only(entries.map(read).collect())
    }

    /// # Errors
    /// The folder is not allowed, or only with `read_only`.
    pub fn check(&self, folder: &Path, read_only: bool) -> Result<(), TaskFailure> {
        let Self::Only(allowed) = self else {
            return Ok(());
        };
        let found = allowed.iter().find(|allowed| allowed.folder == folder);
        let problem = match found {
            Some(allowed) if read_only || !allowed.read_only => return Ok(()),
            Some(_) => "the pool allows only read-only access; add \":ro\" to the mount".to_owned(),
            None if allowed.is_empty() => {
                "the pool allows no folders of its agents; an operator can add them to `mounts` in its configuration"
                    .to_owned()
            }
            None => {
                let all = allowed
                    .iter()
                    .map(|allowed| allowed.folder.display().to_string());
                format!("the pool allows {}", all.collect::<Vec<_>>().join(", "))
            }
        };
        Err(TaskFailure::permanent(format!(
            "cannot mount {} in a container: {problem}",
            folder.display()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(extra: &[(&str, &str)]) -> Result<Settings, SettingsError> {
        let base = [
            ("MESOS_AGENT_ENDPOINT", "127.0.0.1:5051"),
            ("MESOS_FRAMEWORK_ID", "f"),
            ("MESOS_EXECUTOR_ID", "e"),
        ];
        let get = |name: &str| {
            extra
                .iter()
                .chain(&base)
                .find(|(n, _)| *n == name)
                .map(|(_, v)| (*v).to_owned())
        };
        Settings::read(get, "i".to_owned())
    }

    #[test]
    fn missing_variables_have_defaults() {
        let settings = read(&[("MESOS_SANDBOX", "/s"), ("MESON_EXECUTOR_IDLE_SECS", "3")]).unwrap();
        assert_eq!(settings.idle, Duration::from_secs(3));
        assert_eq!(settings.cache, PathBuf::from("/s/cache"));
        assert_eq!(settings.log_file_bytes, DEFAULT_LOG_FILE_BYTES);
        assert_eq!(settings.agent_id(), "");
        assert_eq!(settings.memory, MemoryPolicy::LikeContainer);
    }

    #[test]
    fn a_job_needs_no_variables_of_an_agent() {
        let get = |name: &str| match name {
            "MESON_CACHE_DIR" => Some("/cache".to_owned()),
            "MESOS_SANDBOX" => Some("/elsewhere".to_owned()),
            _ => None,
        };
        let settings = Settings::for_job(get, Path::new("/t/work"), "n1", "i".to_owned()).unwrap();
        assert_eq!(settings.sandbox, Path::new("/t/work"));
        assert_eq!(settings.cache, Path::new("/cache"));
        assert_eq!(settings.agent_id(), "n1");
    }

    #[test]
    fn a_missing_or_invalid_variable_is_named() {
        assert_eq!(read(&[]).unwrap_err(), SettingsError::NoSandbox);
        let odd = read(&[("MESOS_SANDBOX", "/s"), ("MESON_EXECUTOR_MEMORY", "maybe")]);
        assert!(odd.unwrap_err().to_string().contains("maybe"));
        let bad = read(&[
            ("MESOS_SANDBOX", "/s"),
            ("MESON_EXECUTOR_IDLE_SECS", "soon"),
        ])
        .unwrap_err()
        .to_string();
        assert!(
            bad.contains("MESON_EXECUTOR_IDLE_SECS") && bad.contains("soon"),
            "{bad}"
        );
    }
}
