//! The state of the cluster when the scenario is over.

use std::collections::BTreeMap;

use meson_protocol::api::EventView;
use serde::{Deserialize, Serialize};

use super::{Automation, Effect, training::Training};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct End {
    /// Every run that the cluster knows.
    pub runs: BTreeMap<String, RunAtEnd>,
    /// Lines that steps wrote, in their order in the file.
    pub effects: Vec<Effect>,
    /// Tasks that are alive according to the Mesos master.
    pub tasks: Vec<TaskAtEnd>,
    /// Command lines of steps' processes that still run on the agents.
    #[serde(default)]
    pub processes: Vec<String>,
    /// Each node's copy of each shard, where it could be read.
    pub replicas: Vec<Replica>,
    /// The times of the schedule that have a run, one for each run.
    #[serde(default)]
    pub scheduled: Vec<String>,
    /// Artifacts of successful steps, read back.
    pub artifacts: Vec<ArtifactAtEnd>,
    /// The work of the owners who use limits, triggers and signals. Their runs are not in `runs`.
    #[serde(default)]
    pub automation: Automation,
    #[serde(default)]
    pub training: Training,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RunAtEnd {
    pub workflow: String,
    #[serde(default)]
    pub shard: u16,
    /// `running`, `succeeded`, `failed` or `cancelled`.
    pub state: String,
    /// Why it failed.
    pub error: Option<String>,
    /// Its complete history.
    pub events: Vec<EventView>,
}

/// A task that is alive according to Mesos.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskAtEnd {
    /// `{run}.{step}[.{iteration}].{attempt}`.
    pub id: String,
    /// The state in Mesos.
    pub state: String,
}

/// A node's copy of a shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub node: u64,
    pub shard: u16,
    /// Log position of the last applied entry.
    pub applied: u64,
    /// Hash of its records.
    pub digest: String,
}

/// An artifact that a step registered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArtifactAtEnd {
    /// The run that produced it.
    pub run: String,
    /// Its name and id.
    pub id: String,
    /// The registered digest. `None`: the cluster does not know the artifact.
    pub digest: Option<String>,
    /// The digest of the content that was read back. `None`: it could not be read.
    pub found: Option<String>,
}
