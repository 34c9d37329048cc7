//! The actions that actors perform after a transition is committed.
//!
//! Effects are derived from committed events. When the actor of a run restarts, they are derived
//! from the records alone. So an effect may be executed twice and must be idempotent. The attempt
//! number identifies it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::params::Params;
use super::record::AttemptPlacement;
use super::result::ResultKey;
use crate::definition::{Definition, Dynamic, ProcessOptions, Workdir};
use crate::expression::{ArtifactRef, Expression, ResolvedText};
use crate::ids::{Attempt, Instance, TaskId};
use crate::matching::{Gang, Spread};
use crate::owner::Owner;
use crate::resources::Resources;
use crate::units::{Duration, Timestamp};

#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Send [`Input::Continue`](super::Input::Continue): more work is waiting, such as iterations
    /// of a wide loop.
    Continue,
    /// Search for an earlier result of the step, and send it as
    /// [`Input::ArtifactsLookedUp`](super::Input::ArtifactsLookedUp).
    LookUpArtifacts {
        instance: Instance,
        /// `None`: the step has no result that can be reused.
        key: Option<Box<ResultKey>>,
        /// The artifacts of the step. Release 0.1 stored results by their ids alone.
        artifacts: Vec<ResolvedArtifact>,
    },
    /// Start the attempt, or continue it if it was started before.
    StartAttempt {
        instance: Instance,
        attempt: Attempt,
        /// The last known location. If it has an agent, the attempt runs there and must not be
        /// launched again. Otherwise, the attempt waits in that pool. `None`: it is new.
        place: Option<Box<AttemptPlacement>>,
    },
    /// End the attempt of a no-op step at once with [`Input::Ended`](super::Input::Ended).
    CompleteNoop {
        instance: Instance,
        attempt: Attempt,
    },
    KillAttempt {
        instance: Instance,
        attempt: Attempt,
    },
    SetTimer {
        instance: Instance,
        attempt: Attempt,
        at: Timestamp,
    },
    /// Stop the actor of the run.
    RunEnded,
}

/// An artifact id without open expressions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ResolvedArtifact {
    /// The name of the output.
    pub name: String,
    pub id: String,
}

/// The description of an attempt for the executor. All expressions are evaluated.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct LaunchSpec {
    /// Lines for the log of the attempt.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Whether the attempt continues a trial of a search, and no failure of it has used a retry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resumes_trial: bool,
    pub task: TaskId,
    pub kind: LaunchKind,
    #[serde(default, skip_serializing_if = "Role::is_usual")]
    pub role: Role,
    /// Only set within a message, where it marks the format of release 0.6.
    #[serde(default, rename = "flavour", skip_serializing_if = "Option::is_none")]
    pub old_role: Option<String>,
    /// The variables of the user, and the values in a shell command.
    pub env: BTreeMap<String, ResolvedText>,
    #[serde(default, skip_serializing_if = "ProcessOptions::is_default")]
    pub options: ProcessOptions,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workdir: Option<Workdir>,
    /// Set if the container runs a command line of the workflow, and not the program of its image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ResolvedText>,
    /// For the function of a dynamic workflow: its settings, and the time of its run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dynamic: Option<(Dynamic, ResolvedText)>,
    /// See [`Step::used_again`](crate::definition::Step::used_again).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_again: Option<ResolvedText>,
    /// The task's share of the idle cores. The broker adds it. `None`: its request decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub threads: Option<u64>,
    /// Whether the step has further variables with the values of secrets. The executor fetches them,
    /// because the resource manager may show this description.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uses_secrets: bool,
    /// The values behind `MESON_INPUT_<NAME>`. The executor stores artifacts under a local path,
    /// and other values in a JSON file.
    pub inputs: Params,
    /// Whether the process reads and writes values with their [types](crate::expression::typed).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_types: bool,
    /// Values for `MESON_PARAM_<NAME>`.
    pub params: Params,
    /// The parameters with artifacts that the code of a function does not name. It gets no copy of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unused_params: Vec<String>,
    /// Values for `MESON_ITEM_<NAME>`.
    pub items: Params,
    /// Outputs that the process must write.
    pub outputs: Vec<String>,
    /// Artifacts that the process must write.
    pub produces: Vec<ResolvedArtifact>,
    pub resources: Resources,
    /// A condition that the agent must meet.
    pub require: Option<Expression>,
    /// A condition for preferred agents.
    pub prefer: Option<Expression>,
    /// Whether the task may be ended to free resources for others.
    pub preemptible: bool,
    #[serde(default, skip_serializing_if = "crate::matching::is_usual")]
    pub priority: i32,
    /// The checkpoint at which the attempt starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<Checkpoint>,
    /// The kept files of an earlier attempt, with which this one starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given: Option<ArtifactRef>,
    /// The metric with the score, if the step is a trial of a search.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metric: Option<String>,
    /// Whether the search needs each value of the metric soon, and not only with a checkpoint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reports_at_once: bool,
    /// How to distribute the iterations of the step.
    pub spread: Option<Spread>,
    pub gang: Gang,
    /// The hosts of all tasks of a gang, by rank. The broker adds them when it places the gang.
    pub hosts: Vec<String>,
    /// The first port of each task of a gang, by rank. The broker adds them. Empty if the tasks
    /// need no ports.
    pub gang_ports: Vec<u16>,
    /// The ports of this task. The broker adds them.
    pub ports: Vec<u16>,
    /// An attempt that runs longer is killed.
    pub timeout: Option<Duration>,
    /// An attempt without a line, metric or checkpoint for this time fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_silence: Option<Duration>,
    /// Set for a step `external` that has `wait` or `marker`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited: Option<Awaited>,
    /// When the step should be finished.
    pub deadline: Option<Timestamp>,
    /// The owner for quotas and fair shares.
    pub owner: Owner,
    /// The preferred region. Empty: the region of the run.
    pub region: String,
    /// Empty: the default pool of the region.
    pub pool: String,
}

/// The tasks for which an executor does more than to start their program.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    #[default]
    Usual,
    /// It needs `spark-sql`.
    Hive,
    /// It installs packages, so it needs uv.
    Installer,
    /// It reads the stamps of outside paths, without a process.
    Check,
}

impl Role {
    fn is_usual(&self) -> bool {
        *self == Self::Usual
    }
}

/// A committed checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// From 1.
    pub number: u32,
    /// By rank.
    pub folders: Vec<ArtifactRef>,
}

/// The program that the executor runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[serde(remote = "Self")]
pub enum LaunchKind {
    /// Text for `sh -c`. The executor inserts the quoted local paths of artifacts.
    Shell(ResolvedText),
    /// A program and its arguments.
    Argv(Vec<ResolvedText>),
    /// A container.
    Docker {
        image: String,
        args: Vec<ResolvedText>,
        /// Replaces the entry point of the image.
        entrypoint: Option<Vec<ResolvedText>>,
        /// Each is `host:container[:ro]`.
        mounts: Vec<ResolvedText>,
    },
    /// An application for `spark-submit`.
    Spark {
        app: ResolvedText,
        args: Vec<ResolvedText>,
        /// For a `.jar` only.
        main_class: Option<String>,
        /// Prefix of the required Spark version.
        version: Option<String>,
        /// `--master`
        master: Option<String>,
        /// `--conf` options.
        conf: BTreeMap<String, ResolvedText>,
    },
    /// A run of another workflow. The coordinator starts it, so it needs no resources.
    Workflow {
        definition: Box<Definition>,
        #[serde(with = "crate::json")]
        params: BTreeMap<String, Value>,
    },
    /// See [`Command::Function`](crate::definition::Command::Function).
    #[serde(skip)]
    Function(Vec<ResolvedText>),
}

/// When external data is complete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Awaited {
    /// A file in it. `None`: any file.
    pub marker: Option<String>,
}
