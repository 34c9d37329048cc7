//! Bodies of the HTTP API, as JSON. Clients rely on the field names.
//!
//! Each file has the bodies for one part of the API. This one has those that several parts use. The
//! view of a run itself is [`meson_core::run::view`].

mod access;
mod changes;
mod cluster;
mod days;
mod explain;
mod gates;
mod limits;
mod logs;
mod losses;
mod owners;
mod pools;
mod profile;
mod runs;
mod secrets;
mod settings;
mod shape;
mod sign_on;
mod store;
mod stream;
mod training;
mod verification;
mod versions;
mod workflows;

use std::borrow::Cow;

use meson_core::ids::RunId;
use meson_core::owner::Owner;
pub use meson_core::run::view::PauseView;
use serde::{Deserialize, Serialize};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder, Ref, Schema, SchemaType, Type};
use utoipa::{PartialSchema, ToSchema};

pub use self::access::{CreateToken, Identity, Role, SessionView, SignIn, TokenView};
pub use self::changes::{RunChanges, StepHistory};
pub use self::cluster::{
    AUTHORITY_HEADER, COORDINATORS_HEADER, ClusterView, DrainNode, FORWARDED_HEADER, HealthView,
    JobState, JobView, JoinNode, NodeView, RepairView, ReplicaState, ReplicasView, ShardView,
    StoreView, TransferShard, UpgradedCluster,
};
pub use self::days::{BackfillStarted, BackfillView, DayList, DayView, FindDays, StartBackfill};
pub use self::explain::{
    AgentVerdict, ChangeView, Explanation, GangView, HolderView, IterationCounts, NextRoom,
    OffersView, OwnerShare, OwnerView, Reason, RunExplanation, WaitingView,
};
pub use self::gates::{ApprovalView, DecideApproval, SendSignal, SignalSent, Verdict};
pub use self::limits::{LimitView, SetLimit, SlotHolder};
pub use self::logs::{LogMatch, LogMatches};
pub use self::losses::{Danger, Loss, PartKind};
pub use self::owners::{OwnerSettingsView, SetOwner};
pub use self::pools::{BreakerView, PoolView};
pub use self::profile::{Amounts, Quantiles, StepProfile, WorkflowProfile};
pub use self::runs::{
    AskVerdicts, CancelRun, DrawRunId, EventView, FailureView, FindRun, FoundRun, LiveAttempt,
    LogChanges, LogView, PauseRun, RetryRun, RunAccepted, RunDetail, RunRetried, RunSummary,
    SkipStep, SubmitRun, UndeliveredNotification,
};
pub use self::secrets::{SecretView, SetSecret};
pub use self::settings::{KnownStore, NodeSettings, SettingsView, SharedSettings};
pub use self::shape::{
    ClusterShape, Group, ReshapeOptions, ShapeMember, ShapePlaces, ShapePlan, ShapePool,
    ShapeProgress, ShapeView, is_host_and_port,
};
pub use self::sign_on::{
    FinishSignOn, ProviderView, SignOnJob, SignOnStarted, SignedOn, StartSignOn,
};
pub use self::store::{FreeStore, LocalUsage, StoreFreed, StoreHolder, StoreUsage};
pub use self::stream::StepEvent;
pub use self::training::{
    AliasSet, AliasVersion, AliasView, CurveView, RunCurves, RunScores, ScoreView, SetAlias,
};
pub use self::verification::{Integrity, Verification, Verified};
pub use self::versions::{RecordedApproval, RecordedData, VersionFacts, VersionRecord};
pub use self::workflows::{
    DeployWorkflow, MissingChunks, OmittedRun, PauseWorkflow, RecentRun, ScheduleTimes,
    ScheduleView, StartRun, VersionDetail, VersionView, WorkflowDeployed, WorkflowView,
};

/// The response to a request that has nothing to return: `{}`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Empty {}

/// The body of every error response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ErrorBody {
    pub error: ErrorDetail,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ErrorDetail {
    /// A stable name for programs, such as `run_not_found`.
    pub code: String,
    pub message: String,
    /// A suggestion for the user. May be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub remedy: String,
    /// The problems of a rejected definition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
}

/// A page of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page<T> {
    /// The newest first, unless the route documents another order.
    pub items: Vec<T>,
    /// Pass this as `after` to get the next page. `None`: this is the last page.
    pub next: Option<String>,
    /// Shards that did not answer, so their items are missing. Always empty unless the request
    /// allows incomplete lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<MissingShard>,
}

/// Derived schemas of generic types have no name of their own. This one is `RunSummaryPage` for runs.
impl<T: ToSchema> ToSchema for Page<T> {
    fn name() -> Cow<'static, str> {
        format!("{}Page", T::name()).into()
    }

    fn schemas(schemas: &mut Vec<(String, RefOr<Schema>)>) {
        schemas.push((T::name().into(), T::schema()));
        schemas.push((MissingShard::name().into(), MissingShard::schema()));
        T::schemas(schemas);
    }
}

impl<T: ToSchema> PartialSchema for Page<T> {
    fn schema() -> RefOr<Schema> {
        let list = |name: Cow<'static, str>| ArrayBuilder::new().items(Ref::from_schema_name(name));
        let next = ObjectBuilder::new()
            .schema_type(SchemaType::from_iter([Type::String, Type::Null]))
            .description(Some(
                "Pass this as `after` to get the next page. `null`: this is the last page.",
            ));
        let missing = list(MissingShard::name()).description(Some(
            "Shards that did not answer, so their items are missing. Only with `partial=true`.",
        ));
        ObjectBuilder::new()
            .description(Some("A page of a list."))
            .property("items", list(T::name()))
            .required("items")
            .property("next", next)
            .required("next")
            .property("missing", missing)
            .into()
    }
}

/// A shard without an answer. Its items are missing in the list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MissingShard {
    pub shard: String,
    pub reason: String,
}

/// Registers an uploaded file or folder as an artifact.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct RegisterArtifact {
    /// `sha256:` and 64 hexadecimal digits.
    pub digest: String,
    /// Whether the content is the tar archive of a folder.
    #[serde(default)]
    pub directory: bool,
    /// Default: the first owner of the token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// The attempt that has produced the content. Its run must have the same owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<String>,
    /// The name of the file or folder that steps get. Default: the name of the artifact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
}

/// An artifact in the registry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ArtifactView {
    /// The name of the step's output.
    pub name: String,
    pub id: String,
    /// The owner of the run. Each owner has its own ids.
    #[serde(default)]
    pub owner: Owner,
    /// `sha256:` and 64 hexadecimal digits.
    pub digest: String,
    /// Size of the stored blob.
    pub bytes: u64,
    /// Whether the blob is a packed directory.
    pub directory: bool,
    /// The name of the file or folder that steps get. Its ending tells Python how to read it.
    #[serde(default)]
    pub file: String,
    /// The run, step and attempt that produced the artifact. Run and step are `upload` after `mesonctl artifacts put`.
    pub run: RunId,
    pub step: String,
    pub task: String,
    /// RFC 3339.
    pub created_at: String,
}
