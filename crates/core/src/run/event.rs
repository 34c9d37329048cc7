//! The events of a run: its history, and everything that [`apply`](super::apply()) needs.
//!
//! Events have absolute values (`running: 7` instead of `running + 1`) and no references to the
//! definition. So a replica only needs the event to update its records.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::codec::{CodecError, decode, encode};
use super::failure::Failure;
use super::journal::Change;
use super::reads::Reads;
use super::record::{
    GroupProgress, ItemsList, KillReason, LoopProgress, PartialRetry, Pause, RunState, StepState,
    TaskPlacement, Todo,
};
use super::result::Reuse;
use super::seat::Seat;
use super::training::{SavedFolder, Training};
use crate::ids::{Attempt, Instance, NodeId};
use crate::resources::MilliCpus;
use crate::search::{Course, Score};
use crate::sizing::{MeasuredEnd, SizedRequest, Usage};
use crate::units::{Bytes, Timestamp};
use crate::version::ClusterVersion;

/// A committed change of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum RunEvent {
    RunStarted {
        at: Timestamp,
    },
    /// The run reached an inner node.
    Entered {
        instance: Instance,
        /// Its initial progress.
        group: GroupProgress,
    },
    /// The index of a loop's lists.
    ItemsListed {
        instance: Instance,
        /// One for each loop variable.
        lists: Vec<ItemsList>,
    },
    /// A part of a loop's lists.
    ItemsStored {
        instance: Instance,
        /// The number of the part, from 1.
        chunk: u32,
        #[serde(with = "crate::json")]
        values: Vec<Value>,
    },
    /// Iterations of a `for_each` started or ended.
    LoopMoved {
        instance: Instance,
        progress: LoopProgress,
    },
    /// A branch of a parallel node ended.
    BranchEnded {
        instance: Instance,
        /// Number of branches that have succeeded so far.
        succeeded: u32,
        /// Number of branches that have failed so far.
        failed: u32,
    },
    /// A child of a graph ended, or cannot start because of a failure.
    GraphMoved {
        instance: Instance,
        /// Number of children that have succeeded so far.
        succeeded: u32,
        /// Number of children that have failed so far, or cannot start.
        failed: u32,
        /// The children that wait for it, with `ended` and `failure` of their new
        /// [`EdgeCount`](super::record::EdgeCount).
        next: Vec<(NodeId, u32, Option<NodeId>)>,
    },
    /// The next round of a `repeat` started.
    RoundStarted {
        instance: Instance,
        /// The number of the round, from 0.
        round: u32,
        /// The first round that counts for the limit.
        base: u32,
        /// Nodes with counters that restart in each round.
        recount: Vec<NodeId>,
    },
    /// An inner node ended.
    GroupEnded {
        instance: Instance,
        /// `None`: it succeeded.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        error: Option<Box<str>>,
    },
    /// The run reached a step that can reuse an earlier result. This result is searched first.
    StepReady {
        instance: Instance,
        at: Timestamp,
    },
    /// The search for an earlier result has ended.
    ResultSearched {
        instance: Instance,
        reuse: Reuse,
    },
    /// The record of what a step has read has changed.
    Observed {
        instance: Instance,
        /// `None`: the iteration has the usual record of its step.
        reads: Option<Box<Reads>>,
    },
    /// A retry repeats these steps for these reasons, although they have succeeded.
    ResultsOutdated {
        steps: Vec<(NodeId, String)>,
    },
    /// A new attempt was created.
    AttemptStarted {
        instance: Instance,
        attempt: Attempt,
        at: Timestamp,
    },
    /// The attempt requests other resources than its step states.
    AttemptSized {
        instance: Instance,
        attempt: Attempt,
        /// The request, with its reason.
        asked: SizedRequest,
    },
    /// The broker queued the request for resources.
    AttemptRequested {
        instance: Instance,
        attempt: Attempt,
        at: Timestamp,
    },
    /// A worker has returned the attempt before its start. It waits for resources again.
    AttemptReturned {
        instance: Instance,
        attempt: Attempt,
        at: Timestamp,
    },
    /// The attempt waited for an unreachable pool and moves to another one. It was not launched.
    #[serde(rename = "AttemptSpilled")]
    AttemptPoolChanged {
        instance: Instance,
        attempt: Attempt,
        from: String,
        to: String,
        reason: String,
        at: Timestamp,
    },
    /// The broker found a place for the attempt.
    AttemptLaunching {
        instance: Instance,
        attempt: Attempt,
        /// The pool of the agent. Later messages about the attempt go to this pool.
        pool: String,
        /// The id that the resource manager gave the agent.
        agent: Seat,
        host: String,
        /// The locations of the other tasks of a gang, by rank from 1.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        mates: Vec<TaskPlacement>,
        at: Timestamp,
    },
    /// The process started.
    AttemptRunning {
        instance: Instance,
        attempt: Attempt,
        /// A page with details, such as the page of the Spark driver.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        url: Option<String>,
        /// When the run kills the attempt. `None`: it has no timeout.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timer: Option<Timestamp>,
        at: Timestamp,
    },
    /// The agent or the whole pool became unreachable.
    AttemptUnreachable {
        instance: Instance,
        attempt: Attempt,
        /// The reason, if it is not only the agent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
        /// When the coordinator stops waiting for the agent. `None`: never.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timer: Option<Timestamp>,
        at: Timestamp,
    },
    /// The attempt ended with this usage. It comes before the event with the consequences. The
    /// profile of the step is updated from this event alone.
    AttemptMeasured {
        instance: Instance,
        attempt: Attempt,
        step: String,
        /// The processors that the attempt had requested.
        asked_cpus: MilliCpus,
        /// The memory that the attempt had requested.
        asked_mem: Bytes,
        usage: Usage,
        end: MeasuredEnd,
    },
    /// The attempt ends without a success, and has stored the files that it has written.
    FilesLeft {
        instance: Instance,
        attempt: Attempt,
        folder: SavedFolder,
    },
    /// The next attempts start with these kept files of an earlier one. `None`: they start without any.
    FilesGiven {
        instance: Instance,
        folder: Option<SavedFolder>,
    },
    /// The attempt has written the first version of a report.
    ReportWritten {
        instance: Instance,
        attempt: Attempt,
    },
    /// One of the `tasks` of the attempt has stored its folder. The last one completes the checkpoint with this number.
    CheckpointSaved {
        instance: Instance,
        attempt: Attempt,
        number: u32,
        rank: u32,
        tasks: u32,
        folder: SavedFolder,
        at: Timestamp,
    },
    /// A trial has logged further steps of its metric.
    TrialAdvanced {
        instance: Instance,
        course: Course,
    },
    /// A trial has a new score.
    TrialScored {
        instance: Instance,
        score: Score,
    },
    /// A trial has reached the next rung with its newest score.
    RungReached {
        instance: Instance,
    },
    /// The search has stopped a trial. The end of its attempt follows.
    TrialPaused {
        instance: Instance,
    },
    /// A retry starts a step from its beginning, without its checkpoint and its scores.
    TrainingReset {
        instance: Instance,
    },
    /// A step gets its checkpoint and its scores from an earlier run.
    TrainingTakenOver {
        instance: Instance,
        /// Without its folders, which the history must not keep in the store.
        training: Box<Training>,
        folders: Vec<SavedFolder>,
    },
    /// The attempt failed, and another one follows.
    AttemptFailed {
        instance: Instance,
        attempt: Attempt,
        failure: Failure,
        /// Whether the attempt may still run, because its agent is unreachable.
        given_up: bool,
        /// When the next attempt starts.
        retry_at: Timestamp,
        at: Timestamp,
    },
    /// The attempt of a dynamic function has freed its resources. The next one waits for a call.
    AttemptSuspended {
        instance: Instance,
        attempt: Attempt,
        at: Timestamp,
    },
    /// The instance is a dynamic function, or a step that it has called.
    Dynamic {
        instance: Instance,
        change: Box<Change>,
    },
    /// A timer fired too early and was set again.
    TimerMoved {
        instance: Instance,
        attempt: Attempt,
        timer: Timestamp,
    },
    /// The attempt should be killed.
    KillRequested {
        instance: Instance,
        attempt: Attempt,
        reason: KillReason,
        at: Timestamp,
    },
    StepEnded {
        instance: Instance,
        /// One of the ended states.
        state: StepState,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        failure: Option<Failure>,
        #[serde(with = "crate::json")]
        outputs: BTreeMap<String, Value>,
        at: Timestamp,
    },
    /// An update from an attempt that is no longer current. It changed nothing.
    LateUpdate {
        instance: Instance,
        attempt: Attempt,
        update: LateReport,
        at: Timestamp,
    },
    /// Work remains that did not fit into this transition.
    TodoSet {
        instance: Instance,
        todo: Todo,
    },
    /// The remaining work is done, or no longer needed.
    TodoDone {
        instance: Instance,
    },
    /// The run starts no more steps.
    Paused {
        pause: Pause,
        /// The breakpoint that caused the pause. `None`: a user.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        breakpoint: Option<NodeId>,
    },
    /// The run starts steps again.
    Resumed {
        /// The token of the user. Empty: the cluster has no tokens.
        by: String,
        at: Timestamp,
    },
    /// The next attempt of a step would start now, but the run is paused.
    StepHeld {
        instance: Instance,
        at: Timestamp,
    },
    /// A user skipped a step. Its end follows.
    SkipRequested {
        instance: Instance,
        /// The token of the user. Empty: the cluster has no tokens.
        by: Box<str>,
        at: Timestamp,
    },
    /// A user cancelled the run.
    CancelRequested {
        reason: String,
        at: Timestamp,
    },
    /// The cancellation also stops cleanup steps.
    CancelForced {
        at: Timestamp,
    },
    /// The flow ended. Some killed attempts may still be running.
    FlowEnded {
        /// `None`: it succeeded.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        error: Option<String>,
    },
    /// A user started an ended run again.
    Retried {
        /// The step to start from. `None`: every step that did not succeed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<NodeId>,
        /// These nodes run again from the start. Earlier results are ignored.
        fresh: Vec<NodeId>,
        /// Nodes that run again, but keep their lists, rounds and branches.
        reopened: Vec<NodeId>,
        /// The retry repeats only some iterations of a loop. `None`: all that did not succeed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        only: Option<Box<PartialRetry>>,
        at: Timestamp,
    },
    RunEnded {
        state: RunState,
        /// `None`: it succeeded.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        error: Option<String>,
        at: Timestamp,
    },
}

/// The content of a late update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LateReport {
    /// The attempt is still running. It will be killed.
    Alive,
    Succeeded,
    Failed,
    Killed,
}

impl RunEvent {
    /// Returns the end of a step that has neither outputs nor a failure.
    pub(super) fn bare_end(instance: Instance, state: StepState, at: Timestamp) -> Self {
        Self::StepEnded {
            instance,
            state,
            failure: None,
            outputs: BTreeMap::new(),
            at,
        }
    }

    pub fn encode(&self) -> Result<Vec<u8>, CodecError> {
        encode("an event of a run", self)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        decode("an event of a run", bytes)
    }

    /// Returns the cluster version that this event needs.
    ///
    /// A new event gets its own arm. So does an event with a new field, if the field does not have its default value: put
    /// an arm with a guard before the others.
    #[must_use]
    pub fn needs(&self) -> ClusterVersion {
        match self {
            Self::AttemptSuspended { .. }
            | Self::Dynamic { .. }
            | Self::Observed { .. }
            | Self::ResultsOutdated { .. }
            | Self::CancelForced { .. }
            | Self::AttemptReturned { .. }
            | Self::TrainingTakenOver { .. }
            | Self::ResultSearched { .. }
            | Self::TrialAdvanced { .. }
            | Self::GraphMoved { .. }
            | Self::CheckpointSaved { .. }
            | Self::TrialScored { .. }
            | Self::RungReached { .. }
            | Self::TrialPaused { .. }
            | Self::TrainingReset { .. }
            | Self::AttemptMeasured { .. }
            | Self::Retried { .. }
            | Self::Paused { .. }
            | Self::Resumed { .. }
            | Self::StepHeld { .. }
            | Self::SkipRequested { .. }
            | Self::FilesLeft { .. }
            | Self::FilesGiven { .. }
            | Self::ReportWritten { .. }
            | Self::KillRequested { .. }
            | Self::RunStarted { .. }
            | Self::Entered { .. }
            | Self::ItemsListed { .. }
            | Self::ItemsStored { .. }
            | Self::LoopMoved { .. }
            | Self::BranchEnded { .. }
            | Self::RoundStarted { .. }
            | Self::GroupEnded { .. }
            | Self::StepReady { .. }
            | Self::AttemptStarted { .. }
            | Self::AttemptSized { .. }
            | Self::AttemptRequested { .. }
            | Self::AttemptPoolChanged { .. }
            | Self::AttemptLaunching { .. }
            | Self::AttemptRunning { .. }
            | Self::AttemptUnreachable { .. }
            | Self::AttemptFailed { .. }
            | Self::TimerMoved { .. }
            | Self::StepEnded { .. }
            | Self::LateUpdate { .. }
            | Self::TodoSet { .. }
            | Self::TodoDone { .. }
            | Self::CancelRequested { .. }
            | Self::FlowEnded { .. }
            | Self::RunEnded { .. } => ClusterVersion::FLOOR,
        }
    }

    pub fn failure(&self) -> Option<&Failure> {
        match self {
            Self::AttemptFailed { failure, .. } => Some(failure),
            Self::StepEnded { failure, .. } => failure.as_ref(),
            _ => None,
        }
    }

    /// Returns the node instance of the event. `None`: it concerns the whole run.
    pub fn instance(&self) -> Option<&Instance> {
        match self {
            Self::RunStarted { .. }
            | Self::Paused { .. }
            | Self::Resumed { .. }
            | Self::CancelRequested { .. }
            | Self::FlowEnded { .. }
            | Self::Retried { .. }
            | Self::CancelForced { .. }
            | Self::ResultsOutdated { .. }
            | Self::RunEnded { .. } => None,
            Self::Entered { instance, .. }
            | Self::ItemsListed { instance, .. }
            | Self::ItemsStored { instance, .. }
            | Self::LoopMoved { instance, .. }
            | Self::BranchEnded { instance, .. }
            | Self::GraphMoved { instance, .. }
            | Self::RoundStarted { instance, .. }
            | Self::GroupEnded { instance, .. }
            | Self::StepReady { instance, .. }
            | Self::ResultSearched { instance, .. }
            | Self::Observed { instance, .. }
            | Self::AttemptStarted { instance, .. }
            | Self::AttemptSized { instance, .. }
            | Self::AttemptMeasured { instance, .. }
            | Self::AttemptRequested { instance, .. }
            | Self::AttemptReturned { instance, .. }
            | Self::AttemptPoolChanged { instance, .. }
            | Self::AttemptLaunching { instance, .. }
            | Self::AttemptRunning { instance, .. }
            | Self::AttemptUnreachable { instance, .. }
            | Self::FilesLeft { instance, .. }
            | Self::FilesGiven { instance, .. }
            | Self::ReportWritten { instance, .. }
            | Self::CheckpointSaved { instance, .. }
            | Self::TrialScored { instance, .. }
            | Self::RungReached { instance }
            | Self::TrialAdvanced { instance, .. }
            | Self::TrialPaused { instance }
            | Self::TrainingReset { instance }
            | Self::TrainingTakenOver { instance, .. }
            | Self::AttemptFailed { instance, .. }
            | Self::AttemptSuspended { instance, .. }
            | Self::Dynamic { instance, .. }
            | Self::TimerMoved { instance, .. }
            | Self::KillRequested { instance, .. }
            | Self::StepHeld { instance, .. }
            | Self::SkipRequested { instance, .. }
            | Self::StepEnded { instance, .. }
            | Self::LateUpdate { instance, .. }
            | Self::TodoSet { instance, .. }
            | Self::TodoDone { instance, .. } => Some(instance),
        }
    }
}
