//! Runs: submit, cancel, retry, view, history and logs.

use std::collections::BTreeMap;

use meson_core::definition::{Definition, Replication};
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::run::StepCode;
use meson_core::run::view::{PauseView, RunView};
use meson_core::sizing::Usage;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

/// `POST /v1/runs`
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({
    "definition": {
        "format": 1,
        "name": "hello",
        "nodes": [{"kind": {"step": {"name": "greet", "kind": {"command": {"shell": "echo hello"}}}}}],
        "root": 0,
    },
    "tags": {"team": "ml"},
}))]
pub struct SubmitRun {
    /// The id of the run. If the client chooses it, the client can safely repeat the request.
    /// `None`: the server chooses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<RunId>,
    pub definition: Definition,
    #[serde(default)]
    pub params: BTreeMap<String, Value>,
    /// The digest of the bundle. Upload it first with `PUT /v1/bundles/{digest}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle: Option<String>,
    /// Run all steps, and reuse nothing.
    #[serde(default)]
    pub force: bool,
    /// For filters. At most 32.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// An idempotency key: requests for the same workflow with the same key start one run. Cannot be
    /// combined with `id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Steps before which the run pauses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pause_before: Vec<String>,
    /// An ended run of the same workflow and owner. The new run keeps its time and its given parameters. It takes over the results of
    /// unchanged steps, and the checkpoints of unfinished ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<RunId>,
    /// With `from`: take a checkpoint even if the inputs of its step have changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_checkpoints: bool,
    /// With `from`: steps that run again in any case.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeat: Vec<String>,
    /// With `from`: steps whose results or checkpoints are taken in spite of changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reuse: Vec<String>,
    /// What `from` compares, by `FILE:FUNCTION` or `WORKFLOW/STEP`. A function without an entry depends on each module that it opens.
    /// Ignored above 64 KiB.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub code: BTreeMap<String, StepCode>,
    /// With `mesond dev`: the steps get the environment variables of this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variables_of: Option<RunId>,
    /// The time of the run: RFC 3339, or a date in the zone of the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
}

impl SubmitRun {
    /// Returns a request with default settings.
    #[must_use]
    pub fn new(definition: Definition) -> Self {
        Self {
            id: None,
            definition,
            params: BTreeMap::new(),
            bundle: None,
            force: false,
            tags: BTreeMap::new(),
            key: None,
            pause_before: Vec::new(),
            from: None,
            keep_checkpoints: false,
            repeat: Vec::new(),
            reuse: Vec::new(),
            code: BTreeMap::new(),
            variables_of: None,
            at: None,
        }
    }
}

/// The response to [`SubmitRun`]. The run is committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunAccepted {
    pub id: RunId,
}

/// `GET /v1/run-name`
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct FindRun {
    /// An id, a short id, `last`, or an alias like `model@champion`.
    pub name: String,
    /// Limits `last` to the runs of this workflow.
    pub workflow: Option<String>,
    /// For `last`: prefer the runs whose command has this word, like `train.py`.
    pub script: Option<String>,
    /// Leave out shards that cannot be reached, and name them in `missing`. Otherwise they are an error. Do not change a run that was found so.
    #[serde(default)]
    pub partial: bool,
}

/// The response to [`FindRun`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FoundRun {
    /// `None`: no run has this id or short id.
    pub id: Option<RunId>,
    /// The shards that were not searched. The name may mean one of their runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<super::MissingShard>,
}

/// `GET /v1/run-id`. Returns a new id in a [`RunAccepted`]. A client that submits a run with this
/// id can safely repeat the request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct DrawRunId {
    pub workflow: String,
    /// The home region of the workflow. Empty: that of the coordinator.
    #[serde(default)]
    pub region: String,
    /// How widely the run will be replicated.
    #[serde(default)]
    #[param(inline)]
    pub replication: Replication,
}

/// `POST /v1/runs/{id}/cancel`
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CancelRun {
    /// Also kill cleanup steps, and start no further one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// For the history.
    #[serde(default)]
    pub reason: String,
}

/// `POST /v1/runs/{id}/retry`
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RetryRun {
    /// The step to start from. `None`: every step that did not succeed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// A CEL expression over loop variables, outputs and `error`. Only the iterations for which it is
    /// true run again. `None`: all that did not succeed.
    #[serde(default, rename = "where", skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// Steps whose results stay in spite of changes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reuse: Vec<String>,
}

/// `POST /v1/runs/{id}/verdicts`: the dry run of a retry, or of a run that continues this one.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AskVerdicts {
    /// The retry, without `where`. It is ignored with `new_run` or `start`.
    #[serde(default)]
    pub retry: RetryRun,
    /// The new run. Its `from` must name this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_run: Option<SubmitRun>,
    /// A repeat with the code of this run, or with that of the registered workflow if it has `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<super::StartRun>,
}

/// The response to [`RetryRun`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunRetried {
    /// Number of iterations that `where` has selected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iterations: Option<u32>,
}

/// `POST /v1/runs/{id}/pause`
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PauseRun {
    /// Why, for other users.
    #[serde(default)]
    pub note: String,
}

/// `POST /v1/runs/{id}/steps/{step}/skip`
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SkipStep {
    /// The position in the enclosing loops: `2-17`. Required for a step in a `for_each`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iteration: Option<String>,
}

/// An item of `GET /v1/runs`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RunSummary {
    pub id: RunId,
    pub workflow: String,
    /// `running`, `paused`, `succeeded`, `failed`, `cancelled`, or `stuck` if the actor of the run
    /// crashes repeatedly.
    pub state: String,
    pub owner: Owner,
    /// RFC 3339. When the run was accepted.
    #[serde(default)]
    #[schema(required = true)]
    pub created_at: String,
    /// RFC 3339. `None`: not started yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// RFC 3339. `None`: not ended yet.
    pub finished_at: Option<String>,
    /// Number of retries of the run.
    #[serde(default)]
    pub retries: u32,
    /// The Raft group that stores the run.
    #[serde(default)]
    pub shard: u16,
    /// The version of the registered workflow. `None`: the run has a definition of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// RFC 3339, in UTC. The time of the run, if a schedule or a user has named one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<String>,
    /// The same in the zone of the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// RFC 3339. When the run should have ended. `None`: its workflow has no deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_at: Option<String>,
    /// `schedule`, the trigger like `after prepare` or `signal ready`, or the name of the token that
    /// started the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_by: Option<String>,
    /// Set while the run starts no steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<PauseView>,
}

/// `GET /v1/runs/{id}`
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub struct RunDetail {
    #[serde(flatten)]
    pub run: RunView,
    /// Active attempts, at most 100. The others are in the pages of iterations.
    pub live: Vec<LiveAttempt>,
    /// Notifications that their targets have not accepted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undelivered: Vec<UndeliveredNotification>,
    /// If the run continues another one: lines that say what its steps have reused, or why they run again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taken_over: Vec<String>,
    /// The Raft group that stores the run.
    #[serde(default)]
    pub shard: u16,
    /// The coordinator that manages the run. It leads the Raft group, and it has sent this
    /// response.
    #[serde(default)]
    pub coordinator: u64,
    /// The estimated time until the run ends, in seconds, from the durations of earlier runs. `None`:
    /// too few earlier runs succeeded, or all were shorter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_s: Option<u64>,
}

/// A notification that its target has not accepted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UndeliveredNotification {
    /// Like `run.failed`.
    #[serde(rename = "type")]
    pub kind: String,
    pub target: String,
    /// RFC 3339.
    pub since: String,
    /// Why the last attempt failed.
    pub error: String,
    /// Whether there are no more attempts.
    pub given_up: bool,
}

/// An active attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LiveAttempt {
    pub step: String,
    /// The position in the enclosing loops.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iteration: Option<String>,
    pub attempt: u32,
    pub state: String,
    /// RFC 3339. When the process started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// RFC 3339. When the next attempt starts. `None`: the step does not wait for a retry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_at: Option<String>,
    /// The hosts of the other tasks of a gang, by rank from 1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mates: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The pool of the attempt. While it waits: the pool that it moved to, if its first choice is
    /// unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// A page with details about the process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Progress from 0 to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub percent: Option<u8>,
    /// The step's own description of its progress.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The usage so far, from the last message of the executor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
    /// The estimated time until the attempt ends, in seconds, from the durations of earlier attempts.
    /// `None`: too few are known, or all were shorter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining_s: Option<u64>,
}

/// An item of `GET /v1/runs/{id}/events`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct EventView {
    /// The number of the event in the history of the run, from 1.
    pub seq: u64,
    /// RFC 3339.
    pub time: String,
    /// A stable name, such as `attempt_running`.
    pub kind: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The position in the enclosing loops: `2-17`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub iteration: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
    /// A sentence for users.
    pub text: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Box<FailureView>>,
}

/// Why an attempt or a step failed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FailureView {
    /// `step`, which uses a retry, `infrastructure`, `timeout` or `out_of_memory`.
    pub class: String,
    /// `exit`, `signal`, `preempted`, `not_started`, `child_run`, `data_missing` or `other`. Later releases may add causes.
    pub cause: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<i32>,
    /// The id of the task with the higher priority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preempted_by: Option<String>,
    /// The id of the child run that failed or was cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub child_run: Option<String>,
}

/// An item of `GET /v1/runs/{id}/logs`: one output stream of one attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogView {
    /// The task id, for `GET /v1/tasks/{task}/logs/{stream}`.
    pub task: String,
    pub step: String,
    /// The position in the enclosing loops. Empty outside of loops.
    pub iteration: String,
    pub attempt: u32,
    /// `stdout` or `stderr`.
    pub stream: String,
    /// The size so far.
    pub bytes: u64,
    /// Whether the stream `order` of this task has the changes between stdout and stderr. Each of its lines has `o` or
    /// `e`, and the offset that this stream had reached.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_order: bool,
    /// States that the end of the task's output is missing, or may be.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
}

/// The logs of a run that may have changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogChanges {
    /// The `after` of the next request. It is missing while the shard of the run does not answer, and `logs` then has all logs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    pub logs: Vec<LogView>,
}
