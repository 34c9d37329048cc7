//! Registered workflows: versions and schedules.

use std::collections::BTreeMap;

use super::BackfillView;
use meson_core::definition::Definition;
use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::run::StepCode;
use meson_core::run::view::PauseView;
use meson_core::trigger::Trigger;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// `PUT /v1/workflows/{workflow}`. Registers a version and makes it the current one. A repeated
/// request changes nothing.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DeployWorkflow {
    pub definition: Definition,
    /// The digest of the bundle. Upload it first with `PUT /v1/bundles/{digest}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle: Option<String>,
    /// What has changed, for the list of versions.
    #[serde(default)]
    pub note: String,
    /// As in a submission. A repeat compares it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub code: BTreeMap<String, StepCode>,
    /// Each run gets them, like `git_commit`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

impl DeployWorkflow {
    /// Returns a request without files.
    #[must_use]
    pub fn new(definition: Definition) -> Self {
        Self {
            definition,
            bundle: None,
            note: String::new(),
            code: BTreeMap::new(),
            tags: BTreeMap::new(),
        }
    }
}

/// The response to [`DeployWorkflow`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkflowDeployed {
    pub workflow: String,
    pub version: u32,
    /// Whether this content was registered for the first time.
    pub is_new: bool,
    /// RFC 3339. When the schedule starts the next run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_run: Option<String>,
    /// Probable mistakes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// `POST /v1/workflows/{workflow}/runs` starts a run of a registered workflow. `POST /v1/runs/{id}/again` repeats a run with its own
/// code, and takes no `version`, `from` and `at`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartRun {
    /// `None`: the current version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// A repeat also gets those that its earlier run was given.
    #[serde(default)]
    pub params: BTreeMap<String, Value>,
    /// Run all steps, and reuse nothing.
    #[serde(default)]
    pub force: bool,
    /// For filters. At most 32.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// An idempotency key: requests for the same workflow with the same key start one run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Steps before which the run pauses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pause_before: Vec<String>,
    /// With `mesond dev`: the steps get the environment variables of this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variables_of: Option<RunId>,
    /// The time of the run: RFC 3339, or a date in the zone of the schedule. It must be a time of the schedule, if there is one.
    /// Without `params`, the run then becomes the outcome of that day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// The run to repeat. This and the next three fields are those of a submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<RunId>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_checkpoints: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeat: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reuse: Vec<String>,
    /// Start the workflows that follow, even if the day or the earlier run has succeeded before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trigger: bool,
}

/// An item of `GET /v1/workflows`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WorkflowView {
    pub name: String,
    /// The version that runs use.
    pub version: u32,
    pub owner: Owner,
    /// The first line of its documentation.
    pub doc: String,
    /// RFC 3339.
    pub deployed_at: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleView>,
    /// Events that start runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<Trigger>,
    /// Set while the workflow starts no runs by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<PauseView>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backfills: Vec<BackfillView>,
    /// Why the last run could not be started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The newest runs, at most ten, the newest first.
    #[serde(default)]
    pub recent: Vec<RecentRun>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleView {
    /// Like `0 6 * * 1 (Europe/Berlin)` or `every 15m`.
    pub times: String,
    /// `skip`, `queue`, `cancel` or `allow`.
    pub overlap: String,
    /// RFC 3339. `None`: the workflow is paused.
    pub next_run: Option<String>,
    /// RFC 3339. The time of the schedule for which the newest run was started.
    pub last_run: Option<String>,
    /// Times that wait for the end of the previous run.
    pub waiting: usize,
    /// The last time without a run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub omitted: Option<OmittedRun>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OmittedRun {
    /// RFC 3339.
    pub time: String,
    /// `overlap`: the previous run was still running. `outage`: no coordinator could start it in time.
    pub reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecentRun {
    pub id: RunId,
    /// It can differ from the owner of the registered workflow with this name.
    #[serde(default, skip_serializing_if = "Owner::is_default")]
    pub owner: Owner,
    pub state: String,
    /// RFC 3339, in the zone of the schedule. `None`: neither a schedule nor a user has named a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// RFC 3339. When the run was accepted.
    #[serde(default)]
    #[schema(required = true)]
    pub created_at: String,
    /// RFC 3339. `None`: not started yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// RFC 3339. `None`: not ended yet.
    pub finished_at: Option<String>,
}

/// An item of `GET /v1/workflows/{workflow}/versions`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VersionView {
    pub version: u32,
    /// The digest of the definition.
    pub digest: String,
    /// The digest of the bundle.
    pub bundle: Option<String>,
    /// The token that deployed it.
    pub author: String,
    pub note: String,
    /// RFC 3339.
    pub deployed_at: String,
    /// Each run gets them, like `git_commit`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

/// `GET /v1/workflows/{workflow}/versions/{version}`
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct VersionDetail {
    #[serde(flatten)]
    pub version: VersionView,
    pub definition: Definition,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub code: BTreeMap<String, StepCode>,
}

/// `GET /v1/workflows/{workflow}/schedule`
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleTimes {
    /// RFC 3339, in UTC. The times at which the next runs start.
    pub next: Vec<String>,
}

/// `POST /v1/workflows/{workflow}/pause`
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PauseWorkflow {
    /// Why, for other users.
    #[serde(default)]
    pub note: String,
}

/// The response to `POST /v1/bundles/{digest}`, whose body is the index of a large project.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissingChunks {
    /// The digests of the chunks to upload with `PUT /v1/files/{digest}`, before the index.
    pub missing: Vec<String>,
    /// Why the store cannot take chunks now. A bundle that contains its files needs no store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
