//! Messages between a coordinator and the executor of its attempts.
//!
//! | message | sent in |
//! |---|---|
//! | [`TaskPayload`] | `TaskInfo.data`, to the executor |
//! | [`Started`] | the data of TASK_RUNNING |
//! | [`TaskResult`] | the data of the terminal update |
//! | [`ExecutorMessage`] | framework messages, which may be lost |
//!
//! The answers to a reconciliation have no data, so the coordinator must store it with the original
//! update.

use std::collections::BTreeMap;

use meson_core::definition::ProcessOptions;
pub use meson_core::definition::SBATCH;
use meson_core::ids::TaskId;
use meson_core::matching::Gang;
use meson_core::resources::Resources;
use meson_core::run::Role;
use meson_core::run::name_key::NameKey;
use meson_core::run::{Failure, LaunchKind, LaunchSpec, Params, limits};
pub use meson_core::sizing::Usage;
use meson_core::units::Duration;
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::token::Secret;
use crate::wire::{self, WireError};

/// The file that the executor adds to a stored checkpoint. It is sorted after most names, so its changing size moves no other
/// file within the pieces.
pub const CHECKPOINT_NOTE: &str = "~meson-note.json";

/// The message that asks an executor on Mesos to exit soon after its last task. A launch withdraws the request.
pub const EXIT_WHEN_IDLE: &[u8] = b"exit-when-idle";

/// Maximum size of an encoded [`TaskPayload`] or [`TaskResult`], in bytes.
pub const MAX_TASK_BYTES: usize = 1 << 20;
/// Maximum size of an encoded [`ExecutorMessage`], in bytes.
pub const MAX_MESSAGE_BYTES: usize = 16 << 10;
/// Maximum size of one output of a step, as JSON text, in bytes.
pub const MAX_OUTPUT_BYTES: usize = limits::OUTPUT_BYTES.0 as usize;
/// Maximum size of all outputs of a step, as JSON text, in bytes.
pub const MAX_OUTPUTS_BYTES: usize = limits::OUTPUTS_BYTES.0 as usize;

/// The description of an attempt for the executor.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TaskPayload {
    pub spec: LaunchSpec,
    /// The digest of the bundle, which becomes the working directory of the process. `None`: the
    /// directory is empty.
    pub bundle: Option<String>,
    /// Base URLs of coordinators (`https://host:port`) for bundles, artifacts and logs. The
    /// executor tries them in turn.
    pub coordinators: Vec<String>,
    /// The certificate authorities of these coordinators, in PEM. `None`: those that the system
    /// trusts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority: Option<String>,
    /// The same for the artifact store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_authority: Option<String>,
    /// The bearer token for all requests of this attempt.
    pub token: Secret,
    /// Permissions to read artifacts, by their digests.
    #[serde(default)]
    pub grants: BTreeMap<String, Secret>,
    /// `None`: the task ends with this attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<WorkerTerms>,
    /// Hides names in the record of reads. `None`: from a coordinator of release 0.6 that has just started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name_key: Option<NameKey>,
}

/// The permission for a task to become a [worker](crate::worker).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerTerms {
    pub pool: String,
    /// The worker takes no attempt later than this after its start.
    pub life: Duration,
    /// Whether the worker may ask for a window.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_window: bool,
    /// Whether all coordinators take and read [`WholeLogs`](crate::logs::WholeLogs).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_whole_logs: bool,
}

impl TaskPayload {
    /// Returns the description of a step that has a program and nothing else.
    pub fn of(task: TaskId, kind: LaunchKind) -> Self {
        Self {
            spec: LaunchSpec {
                notes: Vec::new(),
                resumes_trial: false,
                keeps_types: false,
                reports_at_once: false,
                options: ProcessOptions::default(),
                task,
                kind,
                role: Role::Usual,
                old_role: None,
                workdir: None,
                image: None,
                dynamic: None,
                used_again: None,
                threads: None,
                env: BTreeMap::new(),
                uses_secrets: false,
                inputs: Params::default(),
                params: Params::default(),
                unused_params: Vec::new(),
                items: Params::default(),
                outputs: Vec::new(),
                produces: Vec::new(),
                resources: Resources::DEFAULT,
                require: None,
                prefer: None,
                preemptible: false,
                priority: 0,
                checkpoint: None,
                given: None,
                metric: None,
                spread: None,
                gang: Gang::default(),
                hosts: Vec::new(),
                gang_ports: Vec::new(),
                ports: Vec::new(),
                timeout: None,
                max_silence: None,
                awaited: None,
                deadline: None,
                owner: "".into(),
                region: String::new(),
                pool: String::new(),
            },
            bundle: None,
            coordinators: Vec::new(),
            authority: None,
            store_authority: None,
            token: Secret::default(),
            grants: BTreeMap::new(),
            worker: None,
            name_key: None,
        }
    }

    /// Adds the data of one task to the encoded description of its attempt: rank and ports, and for
    /// a gang the hosts and first ports of all tasks.
    ///
    /// # Errors
    /// `bytes` are not a description, or the result is larger than [`MAX_TASK_BYTES`].
    pub fn for_rank(
        bytes: &[u8],
        rank: u32,
        hosts: &[String],
        gang_ports: &[u16],
        ports: &[u16],
    ) -> Result<Vec<u8>, WireError> {
        let mut payload = Self::decode(bytes)?;
        payload.spec.task.rank = rank;
        payload.spec.hosts = hosts.to_vec();
        payload.spec.gang_ports = gang_ports.to_vec();
        payload.spec.ports = ports.to_vec();
        payload.encode()
    }
}

/// The response to `POST /v1/tasks/{task}/outputs/{digest}`: where the executor uploads an output.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct UploadPlace {
    /// A signed URL of the store, for a `PUT`. `None`: upload to the coordinator, with `PUT` and
    /// the same path.
    #[schema(value_type = Option<String>)]
    pub url: Option<Secret>,
    /// Headers that the signed request needs.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    /// True for a piece. Without it, clients and executors of release 0.6 upload the whole content.
    #[serde(default)]
    pub takes_pieces: bool,
    /// For a piece: whether the store has it and keeps it, so that it needs no upload.
    #[serde(default)]
    pub is_stored: bool,
    /// The path in the store of `mesond dev`, where the executor can link its file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
}

/// The response to `GET /v1/tasks/{task}/inputs/{digest}/pieces`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct InputPieces {
    /// The size of each piece. Empty: the input is one object.
    pub pieces: Vec<u64>,
    /// The path of this object in the store of `mesond dev`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
}

/// The body of `POST /v1/tasks/{task}/gang`: the address of one task of a gang.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GangMember {
    /// A host name or an IP address.
    pub host: String,
}

/// The response to `POST /v1/tasks/{task}/gang`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct GangHosts {
    /// The addresses of all tasks of the gang, by rank. Empty: some have not started yet.
    pub hosts: Vec<String>,
}

/// The body of `POST /v1/tasks/{task}/training`. Without any field, it only asks for the [`TrainingState`].
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct SaveTraining {
    #[serde(default)]
    pub checkpoint: Option<StoredCheckpoint>,
    /// The newest score of a trial. It is a text, because JSON has no NaN.
    #[serde(default)]
    pub score: Option<String>,
    /// The steps and the values of its metric since the last request. Without it, each checkpoint is an epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logged: Option<Vec<LoggedScore>>,
    /// The digest of the folder with the files of an attempt that ends without a success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left: Option<String>,
    /// With a checkpoint: what the attempt has read up to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub reads: Option<Box<meson_core::run::Reads>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoggedScore {
    pub step: i64,
    pub score: String,
}

/// The uploaded folder of one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StoredCheckpoint {
    /// Counts the checkpoints of all attempts, from 1.
    pub number: u32,
    pub digest: String,
}

/// The response to `POST /v1/tasks/{task}/training`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct TrainingState {
    /// Whether the attempt is the newest of its step, and has not ended.
    pub is_current: bool,
    /// Whether the run wants it to go on.
    pub is_wanted: bool,
    /// The number of committed checkpoints.
    pub checkpoints: u32,
    /// Whether the search has stopped the trial.
    pub is_paused: bool,
    /// Whether the run has recorded the folder `left`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_left_files: bool,
    /// Whether the trial logs each epoch after its checkpoint.
    #[serde(default)]
    pub logs_late: bool,
    /// A task of the gang that has succeeded without saving the next checkpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_rank: Option<u32>,
}

/// The response to `GET /v1/tasks/{task}/secrets`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
pub struct TaskSecrets {
    /// The values by environment variable.
    #[schema(value_type = BTreeMap<String, String>)]
    pub variables: BTreeMap<String, Secret>,
}

/// The data of TASK_RUNNING.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Started {
    /// A page with details, such as the page of the Spark driver.
    pub url: Option<String>,
}

/// The data of a terminal update.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct TaskResult {
    /// Outputs and artifacts by name. An artifact is `{"$artifact": …}`.
    #[serde(with = "meson_core::json")]
    pub outputs: BTreeMap<String, Value>,
    /// `None`: the attempt succeeded.
    pub failure: Option<Failure>,
    pub usage: Usage,
    /// The size of stdout and stderr together, if their upload has not ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late_log: Option<u64>,
    /// The attempt with this result, if the task is a [worker](crate::worker) and has the id of an earlier one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<TaskId>,
    /// The time in the [token](crate::token::ClusterSecret::token_at) of the attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entered_at: Option<Timestamp>,
    /// `None`: the step has not started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<Box<meson_core::run::Reads>>,
}

/// Two fields of an encoded [`TaskResult`]. Decoding them skips its outputs and its reads, which can be large.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ResultMarks {
    pub late_log: Option<u64>,
    pub entered_at: Option<Timestamp>,
}

/// A message from a running executor. Messages may be lost. The one with the highest sequence
/// number is valid.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ExecutorMessage {
    /// A line of `MESON_PROGRESS`, or the progress of a Spark application.
    Progress {
        task: TaskId,
        /// Increases with each message of this attempt.
        sequence: u64,
        /// From 0 to 100.
        percent: u8,
        message: String,
        /// A page with details about the process.
        url: Option<String>,
    },
    /// The current usage of an attempt.
    Usage {
        task: TaskId,
        /// Shared with [`Progress`](Self::Progress).
        sequence: u64,
        usage: Usage,
    },
    /// The executor and these attempts are alive.
    Heartbeat {
        /// All attempts that the executor runs.
        tasks: Vec<TaskId>,
        /// Increases with each heartbeat of this executor.
        sequence: u64,
    },
}

impl ExecutorMessage {
    /// Returns the attempt that the message is about. `None`: several.
    pub fn task(&self) -> Option<&TaskId> {
        match self {
            Self::Progress { task, .. } | Self::Usage { task, .. } => Some(task),
            Self::Heartbeat { .. } => None,
        }
    }
}

wire::framed! {
    TaskPayload, "a task's description", MAX_TASK_BYTES;
    Started, "a task's start", MAX_TASK_BYTES;
    TaskResult, "a task's result", MAX_TASK_BYTES;
    ResultMarks, "a task's result", MAX_TASK_BYTES;
    ExecutorMessage, "an executor's message", MAX_MESSAGE_BYTES;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_decode_to_their_original() {
        let message = ExecutorMessage::Progress {
            task: "recs-1.train.2-3.1".parse().unwrap(),
            sequence: 7,
            percent: 40,
            message: "training".to_owned(),
            url: None,
        };
        assert_eq!(
            ExecutorMessage::decode(&message.encode().unwrap()).unwrap(),
            message
        );
        let result = TaskResult {
            outputs: [("rmse".to_owned(), serde_json::json!(0.91))].into(),
            ..TaskResult::default()
        };
        assert_eq!(
            TaskResult::decode(&result.encode().unwrap()).unwrap(),
            result
        );
    }

    #[test]
    fn version_length_and_garbage_give_different_errors() {
        let error = |bytes: &[u8]| Started::decode(bytes).unwrap_err().to_string();
        assert!(error(&[9, 0x80]).contains("version 9"));
        assert!(error(&[]).contains("empty"));
        assert!(error(&[1, 0xc1]).contains("cannot decode"));
        assert!(error(&vec![1; MAX_TASK_BYTES + 1]).contains("limit"));
    }
}
