//! The news of a shard: ended runs of registered workflows, new artifacts, and signals, in the order of their
//! commits. Triggers and waiting steps read them, each from its own position.

use serde::{Deserialize, Serialize};

use crate::ids::RunId;
use crate::owner::{Audience, Owner};
use crate::run_time::RunTime;
use crate::units::Timestamp;

/// A change that can start runs or end the wait of a step. It contains no digest, because it must not keep unused data
/// alive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct News {
    pub at: Timestamp,
    pub event: NewsEvent,
    /// `None`: a signal, or before cluster version 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<Source>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewsEvent {
    RunEnded {
        run: RunId,
        workflow: String,
        /// The name of the final state.
        state: String,
        /// `None`: the run was created before cluster version 7.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        time: Option<RunTime>,
    },
    ArtifactStored {
        name: String,
        id: String,
        /// The run that has stored it. `None`: before cluster version 3.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        run: Option<RunId>,
    },
    SignalSent {
        name: String,
        number: u64,
        #[serde(default, skip_serializing_if = "Audience::is_everyone")]
        audience: Audience,
    },
}

/// The run that has caused an event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    pub owner: Owner,
    /// Its [depth](crate::trigger::depth). `None`: it is a run of a file, or a step of such a run.
    pub depth: Option<u32>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct NewsPage {
    /// With their numbers.
    pub items: Vec<(u64, News)>,
    /// The position for the next call.
    pub position: u64,
}
