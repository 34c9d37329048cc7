//! The inputs of a run's state machine.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::failure::Failure;
use super::journal::Request;
use super::reads::Reads;
use super::record::TaskPlacement;
use super::result::Reuse;
use super::seat::Seat;
use super::selection::Selection;
use super::training::{SavedFolder, Training};
use crate::ids::{Attempt, Instance, IterPath, NodeId};
use crate::search::{Logged, Score};
use crate::sizing::Usage;
use crate::units::Timestamp;

/// Something that happened to a run. [`decide`](super::decide()) turns it into events.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// The first input of a run.
    Start,
    /// Do the next part of the work that did not fit into one transition.
    Continue,
    /// The result of [`Effect::LookUpArtifacts`](super::Effect::LookUpArtifacts).
    ArtifactsLookedUp {
        instance: Instance,
        /// The outputs of the earlier result. `None`: there is none.
        #[serde(with = "crate::json")]
        found: Option<BTreeMap<String, Value>>,
        /// For users. `None`: cluster version 1 cannot store it.
        #[serde(default)]
        reuse: Option<Reuse>,
        /// The record of the attempt with this result.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reads: Option<Box<Reads>>,
    },
    /// Replaces [`ArtifactsLookedUp`](Self::ArtifactsLookedUp) if the run continues another one.
    TakenOver {
        instance: Instance,
        taken: Box<Taken>,
    },
    /// Replaces [`TakenOver`](Self::TakenOver) if the earlier work is in doubt. The step fails.
    Doubted { instance: Instance, reason: String },
    /// Precedes the end of a promotion that has not moved its alias. It only adds a warning to the run.
    Noted { instance: Instance, note: String },
    /// The broker queued the attempt's request.
    Requested {
        instance: Instance,
        attempt: Attempt,
    },
    /// The worker of the attempt has not begun it, and never will.
    Returned {
        instance: Instance,
        attempt: Attempt,
    },
    /// The attempt waits for an unreachable pool and moves to another one. It is not running: a
    /// broker launches nothing before the placement is committed.
    #[serde(rename = "Spilled")]
    PoolChanged {
        instance: Instance,
        attempt: Attempt,
        from: String,
        to: String,
        /// For the history.
        reason: String,
    },
    /// The broker found a place for the attempt. This must be committed before the broker launches
    /// it.
    Launching {
        instance: Instance,
        attempt: Attempt,
        pool: String,
        /// The id that the resource manager gave the agent. Reconciliation needs it.
        agent: Seat,
        host: String,
        /// The locations of the other tasks of a gang, by rank from 1.
        mates: Vec<TaskPlacement>,
    },
    /// The process started.
    Running {
        instance: Instance,
        attempt: Attempt,
        /// A page with details, such as the page of the Spark driver.
        url: Option<String>,
    },
    /// The agent or the whole pool became unreachable. Both may return.
    Unreachable {
        instance: Instance,
        attempt: Attempt,
        /// The reason, if it is not only the agent.
        reason: Option<String>,
    },
    /// An attempt that ends without a success has stored the files that it has written.
    FilesLeft {
        instance: Instance,
        attempt: Attempt,
        folder: SavedFolder,
    },
    /// The attempt has written a report. It may have done this before.
    ReportWritten {
        instance: Instance,
        attempt: Attempt,
    },
    /// A task has stored its folder for a checkpoint, or has a new score. It may have sent this before.
    Saved {
        instance: Instance,
        attempt: Attempt,
        rank: u32,
        /// With the number of the checkpoint, from 1.
        folder: Option<(u32, SavedFolder)>,
        score: Option<Score>,
        /// What a trial has logged since its last report. `None`: only `score` is known, and each checkpoint is an epoch.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        logged: Option<Vec<Logged>>,
        /// What the checkpoint depends on. A lost or cancelled attempt reports nothing later.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reads: Option<Box<Reads>>,
    },
    /// From a dynamic function, or from a step that it has called.
    Dynamic {
        instance: Instance,
        attempt: Attempt,
        request: Box<Request>,
    },
    /// The attempt ended.
    Ended {
        instance: Instance,
        attempt: Attempt,
        outcome: Outcome,
        /// `None`: the usage was not measured.
        usage: Option<Usage>,
        /// `None`: it was not observed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reads: Option<Box<Reads>>,
    },
    /// A timer from [`Effect::SetTimer`](super::Effect::SetTimer) fired.
    Timer {
        instance: Instance,
        /// The attempt that the timer was set for. Timers of older attempts are ignored.
        attempt: Attempt,
    },
    /// A user cancels the run.
    Cancel {
        /// For the history.
        reason: String,
    },
    /// The same, but it also kills cleanup steps, and starts no further one.
    ForceCancel { reason: String },
    /// A user starts an ended run again.
    Retry {
        /// The step to start from. `None`: every step that did not succeed.
        from: Option<NodeId>,
        /// The number of retries of the run when the request was sent. If the run was retried since
        /// then, this is a repeated request and changes nothing. `None`: always retry.
        #[serde(default)]
        after: Option<u32>,
        /// The steps whose results stay in spite of changes.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        reuse: Vec<NodeId>,
        /// The actor of the run sets it.
        #[serde(skip)]
        judged: Box<Judged>,
    },
    /// A user starts an ended run again, to repeat some iterations of a loop.
    RetryIterations {
        selection: Selection,
        /// The step to start from in these iterations. `None`: every step that did not succeed.
        from: Option<NodeId>,
        /// See [`Retry`](Self::Retry).
        after: Option<u32>,
    },
    /// A user pauses the run: running steps continue, and no others start.
    Pause {
        /// The token of the user. Empty: the cluster has no tokens.
        by: String,
        note: String,
    },
    /// A user ends the pause.
    Resume {
        by: String,
        /// When the pause began. If the run was paused again since then, this is a repeated request
        /// and changes nothing. `None`: always resume.
        since: Option<Timestamp>,
    },
    /// A user skips a step that is not running.
    Skip {
        node: NodeId,
        /// The iteration. `None`: the step is in no `for_each`.
        path: Option<IterPath>,
        by: String,
    },
}

/// The [verdicts](super::outdated) on the results before a retry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Judged {
    /// The steps that run again with all later ones, although they have succeeded. With the reasons.
    pub outdated: BTreeMap<NodeId, String>,
    /// The reasons for the others that run again: they follow one of these, or the rules for cleanups repeat them.
    pub implied: BTreeMap<NodeId, String>,
    /// The steps about which the user must decide before the retry, with the reasons.
    pub questions: BTreeMap<NodeId, String>,
    /// The steps that only a retry keeps, because Meson may have missed a change.
    pub doubts: BTreeMap<NodeId, String>,
}

impl Input {
    /// Returns the end of an attempt that no executor has measured or observed.
    #[must_use]
    pub fn ended(instance: Instance, attempt: Attempt, outcome: Outcome) -> Self {
        Self::Ended {
            instance,
            attempt,
            outcome,
            usage: None,
            reads: None,
        }
    }

    /// Returns a retry that overrules no verdict.
    #[must_use]
    pub fn retry(from: Option<NodeId>, after: Option<u32>) -> Self {
        Self::Retry {
            from,
            after,
            reuse: Vec::new(),
            judged: Box::default(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    Succeeded {
        /// Outputs and artifacts by name. An artifact has the key
        /// [`$artifact`](crate::expression::ArtifactRef::KEY).
        #[serde(with = "crate::json")]
        outputs: BTreeMap<String, Value>,
    },
    Failed(Failure),
    /// The task was killed. If Meson did not ask for it, this is an infrastructure failure.
    Killed,
}

/// The work of a step in an earlier run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Taken {
    pub reuse: Reuse,
    /// `None`: the step has no usable result.
    #[serde(with = "crate::json")]
    pub outputs: Option<BTreeMap<String, Value>>,
    pub training: Option<Box<Training>>,
    pub reads: Option<Box<Reads>>,
    /// Its kept files, for [`Reuse::Files`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<crate::expression::ArtifactRef>,
}

impl Taken {
    /// The step starts from its beginning for this reason.
    pub fn not(why: impl Into<String>) -> Self {
        Reuse::Not(why.into()).into()
    }
}

impl From<Reuse> for Taken {
    fn from(reuse: Reuse) -> Self {
        Self {
            reuse,
            outputs: None,
            training: None,
            reads: None,
            files: None,
        }
    }
}
