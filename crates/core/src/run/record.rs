//! The records that make up the state of a run. Each has a [`RecordKey`](super::RecordKey).
//!
//! Loops and [summaries](StepSummary) count their children. So the progress of a run can be shown
//! without reading all iterations.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use super::codec::{CodecError, FORMAT};
use super::codec::{counters, decode, encode};
use super::failure::{Failure, FailureClass};
use super::journal::{Cause, Entry, Journal, StoredCallee};
use super::origin::{Origin, RunCode};
use super::params::Params;
use super::reads::Reads;
use super::result::Reuse;
use super::seat::Seat;
use super::selection::Selection;
use super::training::Training;
use crate::definition::Definition;
use crate::ids::{Attempt, Instance, NodeId, RunId};
use crate::owner::Owner;
use crate::sizing::{Samples, SizedRequest, Usage, UsageSummary};
use crate::units::{Duration, Timestamp};

/// The value for a [`RecordKey`](super::RecordKey).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Record {
    Header(Box<RunHeader>),
    Status(Box<RunStatus>),
    Resets(Resets),
    Summary(Box<StepSummary>),
    /// For [`RecordKey::Instance`](super::RecordKey::Instance), if the node is a step.
    Step(StepRecord),
    /// For [`RecordKey::Instance`](super::RecordKey::Instance), if the node is an inner node.
    Group(GroupRecord),
    Outputs(#[serde(with = "crate::json")] BTreeMap<String, Value>),
    /// For [`RecordKey::Items`](super::RecordKey::Items), number 0.
    ItemsIndex(Vec<ItemsList>),
    /// For [`RecordKey::Items`](super::RecordKey::Items), from number 1.
    Items(#[serde(with = "crate::json")] Vec<Value>),
    Live,
    Todo(Todo),
    Samples(Box<Samples>),
    PartialRetries(Vec<PartialRetry>),
    Edges(EdgeCount),
    Journal(Box<Journal>),
    Entry(Box<Entry>),
    Callee(StoredCallee),
    Cause {
        attempt: Attempt,
        cause: Cause,
    },
    Reads(Box<Reads>),
    /// Steps with their reasons.
    Outdated(Vec<(NodeId, String)>),
}

/// Maximum number of tags of a run.
pub const MAX_TAGS: usize = 32;
/// Maximum length of the name and the value of a tag, in bytes.
pub const MAX_TAG_BYTES: usize = 256;

/// The settings of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunHeader {
    pub id: RunId,
    pub workflow: String,
    /// The digest of the definition, under which the shard stores it.
    pub definition: String,
    /// The digest of the bundle with the workflow's files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundle: Option<String>,
    /// The values of all parameters, from [`bind`](crate::params::bind).
    pub params: Params,
    /// The owner for steps that have none.
    pub owner: Owner,
    /// Run steps even if their artifacts exist.
    pub force: bool,
    /// When the run was accepted.
    pub created_at: Timestamp,
    /// The task id of the attempt in another run that started this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// The usage in earlier runs, by the names of steps with `resources = auto(…)`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub learned: BTreeMap<String, UsageSummary>,
    /// How long the run is kept after its end. `None`: the retention time of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Duration>,
    /// The version of the registered workflow. `None`: the run has a definition of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// For filters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// The time that a schedule or a user has named; see [`Self::time`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheduled_at: Option<Timestamp>,
    /// When the run should have ended. `None`: its workflow has no deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_at: Option<Timestamp>,
    /// What started the run: `schedule`, a trigger, or the name of a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_by: Option<String>,
    /// How many runs of the workflow may be active at the same time. `None`: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_runs: Option<u32>,
    /// Steps before which the run pauses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub breakpoints: Vec<NodeId>,
    /// Whether the ids of child runs depend on `created_at`. Then a run does not find the children of
    /// a deleted run with the same id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dates_children: bool,
    /// The newest signal before this run, by shard. For other shards, `created_at` counts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub signals_before: BTreeMap<u16, u64>,
    /// The run whose work this one takes over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Box<Origin>>,
    /// Lets a later run find the steps whose code is unchanged.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub code: RunCode,
    /// If set, the run fails instead of starting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<Box<Refusal>>,
    /// Those of its command; see [`Self::flags`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub flags: BTreeMap<String, String>,
    /// `None`: the run was created before cluster version 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub context: Option<Box<Context>>,
}

/// What a run passes on to its calls, its followers and its repeats.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Context {
    /// See [`RunTime::utc_offset`](crate::run_time::RunTime::utc_offset).
    #[serde(default)]
    pub utc_offset: i32,
    /// The start of another run, if that is the time of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_start: Option<Timestamp>,
    /// The parameters to which a user, a trigger or a caller has given a value.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub given: BTreeSet<String>,
    /// Its success starts no workflows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_quiet: bool,
    /// The digest of the idempotency key of the request, if the id of the run is not derived from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

/// Why the cluster has not accepted the run of a schedule, a trigger or a backfill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    pub reason: String,
    /// The header lacks the parameters, so no retry can start the run.
    pub is_final: bool,
}

impl RunHeader {
    /// Creates the settings for a new run. `digest` is the digest of the definition.
    pub fn new(
        id: RunId,
        definition: &Definition,
        digest: impl Into<String>,
        params: BTreeMap<String, Value>,
        created_at: Timestamp,
    ) -> Self {
        Self {
            id,
            workflow: definition.name.clone(),
            definition: digest.into(),
            bundle: None,
            params: params.into(),
            owner: definition.owner.clone(),
            force: false,
            created_at,
            parent: None,
            learned: BTreeMap::new(),
            retention: definition.retention,
            version: None,
            tags: BTreeMap::new(),
            scheduled_at: None,
            due_at: None,
            started_by: None,
            max_runs: None,
            refusal: None,
            flags: BTreeMap::new(),
            context: None,
            breakpoints: Vec::new(),
            dates_children: false,
            signals_before: BTreeMap::new(),
            from: None,
            code: BTreeMap::new(),
        }
    }

    /// Returns the [depth](crate::trigger::depth) of the run. `None`: it is not of a registered workflow.
    pub fn depth(&self) -> Option<u32> {
        match (self.version, &self.parent) {
            (Some(_), _) => Some(crate::trigger::depth(&self.tags)),
            (None, Some(_)) => self.tags.get(crate::trigger::CALLER_DEPTH)?.parse().ok(),
            (None, None) => None,
        }
    }

    /// Returns the time that is a part of the ids of child runs.
    pub fn date_of_children(&self) -> Option<Timestamp> {
        self.dates_children.then_some(self.created_at)
    }

    /// Returns the name of the run's state for users and API clients.
    pub fn state_name(&self, status: &RunStatus) -> &'static str {
        if status.paused.is_none() && self.max_runs.is_some() && status.is_new() {
            RunState::QUEUED
        } else {
            status.name()
        }
    }

    /// Returns when the run started. `None`: it has not started, because its workflow has a limit of
    /// active runs. All other runs start at once.
    pub fn started_at(&self, status: &RunStatus) -> Option<Timestamp> {
        let at_once = self.max_runs.is_none().then_some(self.created_at);
        status.started_at.or(at_once)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunState {
    #[default]
    Running,
    Succeeded,
    Failed,
    Cancelled,
}

impl RunState {
    /// The name for a run that has not started, because other runs of its workflow are active.
    pub const QUEUED: &'static str = "queued";

    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

/// The state of a run as a whole.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunStatus {
    pub state: RunState,
    /// `None`: not started yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    /// `None`: not ended yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Timestamp>,
    /// The number of retries of the run. Each retry starts a new generation of records.
    pub generation: u32,
    /// Number of active steps.
    pub live: u32,
    /// Number of [`Todo`] records.
    pub todo: u32,
    /// The reason of the cancellation. `None`: the run is not being cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancelling: Option<String>,
    /// Set if the flow has ended, but killed attempts are still running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flow: Option<FlowEnd>,
    /// Why the run failed or was cancelled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Whether the cancellation also stops cleanup steps.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_forced: bool,
    /// Set while the run starts no steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused: Option<Pause>,
    /// Breakpoints that the run has not reached yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub breakpoints: Vec<NodeId>,
    /// It is the run of a day, and was retried after a success. A further success starts no workflows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repeats_success: bool,
}

impl RunStatus {
    /// The state of a paused run for users. Stored, it is running.
    pub const PAUSED: &str = "paused";

    /// Returns the name of the state for users and API clients.
    pub fn name(&self) -> &'static str {
        match self.paused {
            Some(_) => Self::PAUSED,
            None => self.state.name(),
        }
    }
}

/// Who paused something, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    /// The token of the user. Empty: the cluster has no tokens, or a breakpoint paused the run.
    pub by: String,
    pub note: String,
    pub at: Timestamp,
}

impl RunStatus {
    /// Returns whether the run has neither started nor ended.
    pub fn is_new(&self) -> bool {
        self.state == RunState::Running && self.started_at.is_none()
    }

    /// Returns whether an active run only waits for the end of killed attempts.
    pub fn is_ending(&self) -> bool {
        self.cancelling.is_some() || self.flow.is_some()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FlowEnd {
    Succeeded,
    Failed(String),
}

/// The records that retries have invalidated, by node. Each record stores its generation for the
/// comparison.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resets(pub BTreeMap<NodeId, Reset>);

/// Which generations of a node's records are invalid.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reset {
    /// Records of earlier generations are ignored, except for the number of attempts.
    pub fresh_below: u32,
    /// Records of earlier generations do not count as done. Their lists, rounds and branches are
    /// still used.
    pub reopen_below: u32,
}

/// A retry that repeats some iterations of a loop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartialRetry {
    /// The generation of the run that this retry has started. During this generation, the loop
    /// starts no other iterations.
    pub generation: u32,
    pub selection: Selection,
    /// Nodes that start again in these iterations. Their records of earlier generations are
    /// ignored.
    pub fresh: Vec<NodeId>,
    /// Nodes of these iterations that start again, but keep their lists, rounds and branches.
    pub reopened: Vec<NodeId>,
}

/// The state of a step, or of one of its instances.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepState {
    /// The run has not reached the step yet.
    Waiting,
    /// The step waits for several branches, and some of them have succeeded.
    Activated,
    /// The registry is searched for the step's artifacts, or the next attempt is about to start.
    Ready,
    /// The broker queued the request for resources.
    Requested,
    /// The broker found a place.
    Launching,
    Running,
    /// The agent of the attempt is unreachable.
    Unreachable,
    Succeeded,
    /// The step failed, without another attempt.
    Failed,
    /// The attempt ran longer than its timeout.
    TimedOut,
    /// The step was ended because the run was cancelled, or another branch succeeded first.
    Killed,
    /// The step is on a branch that was not taken, or is a trial that its search has stopped.
    Skipped,
    /// The step used an earlier result, so it did not run.
    Memoized,
    /// An earlier step failed.
    UpstreamFailed,
}

impl StepState {
    /// All states, in the order of [`StepSummary::counts`].
    pub const ALL: [Self; 14] = [
        Self::Waiting,
        Self::Activated,
        Self::Ready,
        Self::Requested,
        Self::Launching,
        Self::Running,
        Self::Unreachable,
        Self::Succeeded,
        Self::Failed,
        Self::TimedOut,
        Self::Killed,
        Self::Skipped,
        Self::Memoized,
        Self::UpstreamFailed,
    ];

    /// Returns the name for users and API clients.
    pub fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Activated => "activated",
            Self::Ready => "ready",
            Self::Requested => "requested",
            Self::Launching => "launching",
            Self::Running => "running",
            Self::Unreachable => "unreachable",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::TimedOut => "timed_out",
            Self::Killed => "killed",
            Self::Skipped => "skipped",
            Self::Memoized => "memoized",
            Self::UpstreamFailed => "upstream_failed",
        }
    }

    /// Returns whether the next step may start.
    pub fn is_success(self) -> bool {
        matches!(self, Self::Succeeded | Self::Memoized | Self::Skipped)
    }

    /// Returns whether the step itself failed, not one before it.
    pub fn has_failed(self) -> bool {
        matches!(self, Self::Failed | Self::TimedOut)
    }

    /// Returns whether the state is final.
    pub fn is_ended(self) -> bool {
        self >= Self::Succeeded
    }
}

/// Number of instances of a step by state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepSummary {
    /// In the order of [`StepState::ALL`].
    #[serde(with = "counters")]
    pub counts: [u32; 14],
    /// Number of attempts of all instances.
    pub attempts: u64,
    /// For a `for_each`: number of iterations of all its instances.
    pub expected: u64,
}

impl StepSummary {
    pub fn count(&self, state: StepState) -> u32 {
        self.counts[state as usize]
    }
}

/// The state of a step instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepRecord {
    /// The generation of the run in which the step was entered.
    pub generation: u32,
    pub state: StepState,
    /// The newest attempt. 0: there is none yet.
    pub attempt: Attempt,
    /// Number of failures by [`FailureClass`], since the step was entered.
    #[serde(rename = "spent", with = "counters")]
    pub failures: [u16; FailureClass::COUNT],
    /// Set if the newest attempt should be killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kill: Option<KillReason>,
    pub phase: StepPhase,
    pub entered_at: Timestamp,
    /// When the process of the newest attempt started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    /// When the next action is due: the next attempt, the timeout, or the replacement of an
    /// unreachable attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timer: Option<Timestamp>,
    /// The location of the newest attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Box<AttemptPlacement>>,
    /// The last failure of an attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Box<Failure>>,
    /// The request of the newest attempt. `None`: as the step states.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<Box<SizedRequest>>,
    /// The usage of the newest attempt, after its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Box<Usage>>,
    /// The token of the user who skipped the step. Empty: the cluster has no tokens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skipped_by: Option<Box<str>>,
    /// The newest attempt has written a report.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_report: bool,
    /// Whether the step used an earlier result. `None`: it did not search for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reuse: Option<Box<Reuse>>,
    /// `None`: no attempt has saved a checkpoint or a score.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub training: Option<Box<Training>>,
    /// The files of the newest attempt, if it has not succeeded. Users can fetch them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left: Option<Box<crate::expression::ArtifactRef>>,
    /// The files with which its attempts start, unless it has a checkpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given: Option<Box<crate::expression::ArtifactRef>>,
}

impl StepRecord {
    /// Returns whether the next attempt would start at a checkpoint.
    pub fn has_checkpoint(&self) -> bool {
        (self.training.as_ref()).is_some_and(|it| !it.folders.is_empty())
    }

    /// Returns when the next attempt starts. `None`: the step does not wait for a retry.
    pub fn retry_at(&self) -> Option<Timestamp> {
        let waits = self.phase == StepPhase::BackOff && self.failure.is_some();
        self.timer.filter(|_| waits)
    }

    /// Returns whether this is the newest attempt, and it has not ended.
    pub fn is_in_attempt(&self, attempt: Attempt) -> bool {
        self.attempt == attempt && self.phase == StepPhase::Attempt
    }

    /// Returns whether the newest attempt waits for its start. Nothing was launched for it.
    pub fn awaits_launch(&self) -> bool {
        self.phase == StepPhase::Attempt
            && matches!(self.state, StepState::Ready | StepState::Requested)
    }
}

/// The next event that a step instance waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum StepPhase {
    /// The end of the search for an earlier result.
    LookUp,
    /// The end of the newest attempt.
    Attempt,
    /// The start of the next attempt at [`StepRecord::timer`], or at the end of the run's pause. A suspended dynamic
    /// function has no timer until its call has ended.
    BackOff,
    /// Nothing: the step has ended.
    Ended,
}

/// The location of an attempt.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptPlacement {
    /// The pool of the agent. Without an agent: the pool where the attempt waits, if it is not the
    /// first choice.
    pub pool: String,
    /// The id that the resource manager gave the agent. Empty: the attempt has no agent yet.
    pub agent: Seat,
    pub host: String,
    /// A page with details about the process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The locations of the other tasks of a gang, by rank from 1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mates: Vec<TaskPlacement>,
}

/// The location of one task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TaskPlacement {
    /// The id that the resource manager gave the agent.
    pub agent: Seat,
    pub host: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KillReason {
    Cancelled,
    /// Another branch of a parallel node succeeded first.
    #[serde(rename = "lost")]
    OtherBranchWon,
    Timeout,
    /// The attempt was not launched yet, and the run was paused or the step was skipped.
    Withdrawn,
}

/// The state of an inner node's instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRecord {
    /// The generation of the run in which the node was entered.
    pub generation: u32,
    pub state: GroupState,
    pub kind: GroupProgress,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupState {
    Active,
    Succeeded,
    /// The reason of the failure.
    Failed(Box<str>),
}

/// The progress of an inner node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupProgress {
    /// The records of the children show which one is running.
    Sequence,
    /// Number of ended branches, or of ended children of a graph.
    Parallel {
        succeeded: u32,
        failed: u32,
    },
    ForEach(LoopProgress),
    When {
        /// True for `then`, false for `otherwise`. `None`: the condition could not be evaluated.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        taken: Option<bool>,
    },
    Repeat {
        /// The current round, from 0.
        round: u32,
        /// The first round that counts for the limit. A retry of the run allows the full number of
        /// rounds again.
        base: u32,
    },
}

impl GroupProgress {
    /// Returns `None` unless the node is a `for_each`.
    pub(super) fn as_loop(&self) -> Option<LoopProgress> {
        match self {
            Self::ForEach(progress) => Some(*progress),
            _ => None,
        }
    }
}

/// The state of the edges into a child of a graph.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeCount {
    /// The generation of the run. A retry follows all edges again.
    pub generation: u32,
    /// How many of the children that it waits for have ended, or cannot start.
    pub ended: u32,
    /// A child that has failed, and that this one waits for, directly or indirectly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<NodeId>,
}

/// The progress of a `for_each`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoopProgress {
    /// Number of iterations. `None`: the lists could not be evaluated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u32>,
    /// The next iteration to start.
    pub next: u32,
    pub running: u32,
    pub succeeded: u32,
    pub failed: u32,
}

impl LoopProgress {
    /// Returns whether more iterations have failed than allowed. `max_failures` is a part of all
    /// iterations, from 0 to 1.
    pub(super) fn has_failed(&self, max_failures: f64) -> bool {
        // The small number allows for rounding errors.
        f64::from(self.failed) > max_failures * f64::from(self.total.unwrap_or(0)) + 1e-9
    }
}

/// The list of a loop variable, stored in chunks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemsList {
    /// Number of values.
    pub len: u32,
    /// Number of the first chunk. 0: the values are in the definition.
    pub chunk: u32,
    /// The index of the first value in each chunk.
    pub starts: Vec<u32>,
}

/// Work that did not fit into one transition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Todo {
    /// The generation of the run. Work of an older generation is ignored.
    pub generation: u32,
    pub work: Work,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Start more iterations of this loop, or enter the loop if it was not entered yet.
    Start,
    /// Kill active steps below this node.
    Kill {
        reason: KillReason,
        /// A branch that continues.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        spare: Option<NodeId>,
        /// The last instance that was killed. Continue after it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<Instance>,
    },
}

impl Record {
    /// Encodes the record. Equal records give equal bytes.
    pub fn encode(&self) -> Result<Vec<u8>, CodecError> {
        encode("a record of a run", self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        decode("a record of a run", bytes)
    }
}
