//! Triggers: events that start runs of a registered workflow.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::owner::Owner;
use crate::units::Timestamp;

/// Maximum number of triggers of a workflow.
pub const MAX_TRIGGERS: usize = 32;

/// Maximum number of triggered runs in a row. A longer chain is taken for a circle.
pub const MAX_DEPTH: u32 = 32;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Trigger {
    /// The end of a run of another registered workflow.
    After {
        workflow: String,
        #[serde(default)]
        state: EndState,
    },
    /// A signal with this name.
    Signal(String),
    /// A new artifact with this name.
    Artifact(String),
}

/// The final states of a run that count for [`Trigger::After`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum EndState {
    #[default]
    Succeeded,
    Failed,
    Cancelled,
    Any,
}

impl EndState {
    pub const NAMES: [(&'static str, Self); 4] = [
        ("succeeded", Self::Succeeded),
        ("failed", Self::Failed),
        ("cancelled", Self::Cancelled),
        ("any", Self::Any),
    ];

    fn name(self) -> &'static str {
        let mut names = Self::NAMES.iter();
        names
            .find(|(_, known)| *known == self)
            .map_or("", |(name, _)| name)
    }

    /// Returns whether a run with this final state counts.
    #[must_use]
    pub fn includes(self, state: &str) -> bool {
        self == Self::Any || self.name() == state
    }
}

/// A trigger of a registered workflow, from its deployment or the end of a pause on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    pub trigger: Trigger,
    /// When it began. It counts only for shards without a position, because clocks can differ.
    pub since: Timestamp,
    /// The number of the last earlier event, by shard. Needs cluster version 3. Lacks shards that
    /// were unreachable.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub positions: BTreeMap<u16, u64>,
}

impl Subscription {
    /// Returns whether the event with this number in a shard has happened after the beginning.
    #[must_use]
    pub fn covers(&self, shard: u16, number: u64, at: Timestamp) -> bool {
        match self.positions.get(&shard) {
            Some(position) => number > *position,
            None => at >= self.since,
        }
    }
}

/// The tag with the run, artifact or signal that has started a run.
pub const CAUSE: &str = "cause";
/// The tag with the [`Source::depth`] of a run, from 2 on.
pub const DEPTH: &str = "cause_depth";

/// Returns the [`Source::depth`] of a run with these tags.
pub fn depth(tags: &BTreeMap<String, String>) -> u32 {
    let tagged = tags.get(DEPTH).and_then(|depth| depth.parse().ok());
    tagged.unwrap_or_else(|| tags.contains_key(CAUSE).into())
}

/// The run that has caused an event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    pub owner: Owner,
    /// False for runs of files, and for runs that are steps of other runs.
    pub is_registered: bool,
    /// The number of triggered runs in a row, up to this one. 0: no trigger has started it.
    pub depth: u32,
}

/// What a trigger does with an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Start a run with this [`Source::depth`].
    Start(u32),
    /// The event is not meant for the workflow.
    Ignore,
    /// The chain of runs is longer than [`MAX_DEPTH`].
    Circle,
}

impl Trigger {
    /// Decides about an event for a workflow of `owner`. `source` is `None` for a signal, and if the
    /// run was deleted.
    ///
    /// A step reads an artifact with the secrets of its workflow, and may unpickle it. So an artifact
    /// counts only if a registered workflow of the same owner has stored it.
    #[must_use]
    pub fn decide(&self, owner: &Owner, source: Option<&Source>) -> Verdict {
        let is_trusted = source.is_some_and(|it| it.is_registered && it.owner == *owner);
        match source.map_or(0, |it| it.depth) {
            _ if matches!(self, Self::Artifact(_)) && !is_trusted => Verdict::Ignore,
            MAX_DEPTH.. => Verdict::Circle,
            depth => Verdict::Start(depth + 1),
        }
    }

    /// Returns a text that is equal for triggers with the same kind of event.
    #[must_use]
    pub fn topic(&self) -> String {
        match self {
            Self::After { workflow, .. } => format!("run/{workflow}"),
            Self::Signal(name) => format!("signal/{name}"),
            Self::Artifact(name) => format!("artifact/{name}"),
        }
    }

    /// Returns whether the trigger can set a parameter of the workflow.
    #[must_use]
    pub fn sets(&self, param: &str) -> bool {
        match self {
            Self::After { .. } => param == "run_id",
            Self::Signal(_) => true,
            Self::Artifact(name) => param == name || param == "artifact_id",
        }
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After { workflow, state } if *state == EndState::Succeeded => {
                write!(f, "after {workflow}")
            }
            Self::After { workflow, state } => write!(f, "after {workflow} ({})", state.name()),
            Self::Signal(name) => write!(f, "signal {name}"),
            Self::Artifact(name) => write!(f, "artifact {name}"),
        }
    }
}
