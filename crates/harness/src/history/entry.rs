//! The entries of a history.

use serde::{Deserialize, Serialize};

use super::Millis;

/// An event with its time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub at: Millis,
    pub what: What,
}

/// Kind of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    /// SIGKILL for a coordinator.
    Kill,
    /// SIGSTOP for a coordinator, followed by SIGCONT.
    Pause,
    /// Nodes cannot reach each other.
    Partition,
    /// The network delays, loses, duplicates or reorders packets.
    Network,
    /// SIGKILL for a Mesos agent, or the drain of a Kubernetes node.
    Agent,
    /// SIGKILL for an executor.
    Executor,
    /// SIGKILL for the Mesos master, or SIGSTOP for the API server of Kubernetes.
    Master,
    /// A coordinator is drained or restarted in order.
    Drain,
    /// A command of the operator.
    Command,
    /// A node's disk is full, stalled or slow.
    Disk,
    /// A node's clock was set.
    Clock,
    /// A coordinator was replaced by one of another release.
    Upgrade,
    /// SIGKILL for the object store.
    Store,
    /// SIGKILL for the process of a step.
    Step,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum What {
    /// A node has returned this run for an idempotency key.
    Keyed { key: String, run: String },
    /// A run was submitted to a node. The same run may be submitted to another node again.
    Asked {
        run: String,
        workflow: String,
        node: u64,
    },
    /// The node reported that the run is durable.
    Acknowledged { run: String, node: u64 },
    /// The cluster has acknowledged a run of a workflow of the user.
    OwnRun { run: String },
    /// The same for a run that checks the availability.
    ProbeRun { run: String },
    /// An operation has worked through a node during a fault.
    Available { node: u64, operation: String },
    /// An operation that must work during a fault did not within the limit.
    Unavailable {
        node: u64,
        operation: String,
        /// The fault and the last response.
        text: String,
    },
    /// No node answered whether the run was accepted.
    Unknown {
        run: String,
        /// The last response.
        reason: String,
    },
    /// A node refused a valid run.
    Refused {
        run: String,
        /// The response.
        reason: String,
    },
    /// A fault begins.
    Fault {
        kind: FaultKind,
        /// The affected coordinators.
        nodes: Vec<u64>,
        /// Description for reports.
        text: String,
    },
    /// The fault is over.
    Healed {
        /// Description for reports.
        text: String,
    },
    /// A coordinator's process was started.
    Up { node: u64 },
    /// A coordinator's process has ended.
    Down {
        node: u64,
        /// Whether it ended by itself.
        by_itself: bool,
    },
    /// The leader of a shard, as a node sees it. Recorded when it changes.
    Leader {
        seen_by: u64,
        shard: u16,
        /// `None`: there is no leader.
        leader: Option<u64>,
        term: u64,
        /// Log position of the last committed entry.
        commit: u64,
    },
    /// A run was submitted to a node that is cut off from the majority of every shard.
    MinorityWrite {
        node: u64,
        run: String,
        /// The HTTP status. `None`: no response while the node was cut off.
        status: Option<u16>,
    },
    /// Such a node was asked for a run that the majority accepted after the cut.
    MinorityRead {
        node: u64,
        run: String,
        /// The HTTP status. `None`: no response while the node was cut off.
        status: Option<u16>,
    },
    /// Invalid input was sent.
    BadInput {
        node: u64,
        /// The defect of the input.
        case: String,
        /// The HTTP status. `None`: no response.
        status: Option<u16>,
        /// Whether the response explains the problem in the form of the API's errors.
        explained: bool,
    },
    /// Every node is healthy and a new run has succeeded.
    Recovered {
        /// Milliseconds since the end of the fault.
        after_ms: u64,
    },
    /// While a region was lost, a global run started elsewhere and ended.
    WentOn {
        /// Milliseconds that it took.
        after_ms: u64,
    },
    /// While a region was lost, a global run did not end.
    StoodStill {
        /// The run and the time that it had.
        text: String,
    },
    /// A project was used with `mesonctl`, around the fault of a region.
    ProjectWork {
        /// The work, its region and the fault.
        operation: String,
        /// `None`: it has the right result.
        error: Option<String>,
        /// Whether the error is a missed deadline.
        #[serde(default)]
        is_late: bool,
    },
    /// The machine or the cluster does not allow this test, or a part of it.
    ProjectSkipped { reason: String },
    /// A step of the user has got a fault.
    Aimed { text: String },
    /// A run of the user has not succeeded, because of a mistake in its workflow.
    Blamed { run: String },
    /// A part of the cluster was taken away.
    PartTried {
        part: String,
        /// `None`: exactly the predicted work has stopped.
        problem: Option<String>,
    },
    /// The layout does not survive the loss of this region, so other regions cannot continue.
    FatalRegion { text: String },
    /// An error of the test has ended the scenario. Its last fault may last, so no promise was checked.
    Aborted { text: String },
    /// The scenario lacks one of its faults, for this reason.
    LeftOut { text: String },
    /// A measured value.
    Measured {
        /// Its name and amount.
        text: String,
    },
    /// No run is active any longer, or the time limit is over.
    Over,
    /// The machine of the test was too slow for this time, until now.
    SlowHost { for_ms: Millis },
    /// The cluster has recovered wrongly. More time would not help.
    BadlyRecovered { text: String },
    /// The cluster did not recover in time.
    NotRecovered {
        /// The missing condition.
        text: String,
    },
}

impl What {
    pub(crate) fn is_failed_recovery(&self) -> bool {
        matches!(
            self,
            Self::NotRecovered { .. } | Self::BadlyRecovered { .. }
        )
    }
}
