//! Triggers: events that start runs of a registered workflow.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::owner::Owner;

/// Maximum number of triggers of a workflow.
pub const MAX_TRIGGERS: usize = 32;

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
    /// A new artifact with this name, of the same owner. For an [alias](crate::alias): each move of it.
    Artifact(String),
    /// A new artifact of an owner that shares with the owner of the workflow.
    SharedArtifact { name: String, owner: Owner },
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

/// The tag with the run, artifact or signal that has started a run.
pub const CAUSE: &str = "cause";
/// The tag with the [`depth`] of a run, from 2 on.
pub const DEPTH: &str = "cause_depth";

/// Returns the number of triggered runs in a row, up to the run with these tags. 0: no trigger has started it.
pub fn depth(tags: &BTreeMap<String, String>) -> u32 {
    let tagged = tags.get(DEPTH).and_then(|depth| depth.parse().ok());
    tagged.unwrap_or_else(|| tags.contains_key(CAUSE).into())
}

/// The tag of a called workflow's run with the [`depth`] of its caller. It is missing if the caller is the run of a file.
pub const CALLER_DEPTH: &str = "caller_depth";

impl Trigger {
    /// Returns the name of this trigger in a workflow: its topic, the workflow, and the key of a named owner. Two
    /// triggers of a workflow must not have the same name.
    #[must_use]
    pub fn name_in(&self, workflow: &str) -> String {
        match self {
            Self::SharedArtifact { owner, .. } => {
                format!("{}/{workflow}/{}", self.topic(), owner.key())
            }
            _ => format!("{}/{workflow}", self.topic()),
        }
    }

    /// Returns the owner whose artifacts count for a workflow of `own`.
    #[must_use]
    pub fn producer<'o>(&'o self, own: &'o Owner) -> &'o Owner {
        match self {
            Self::SharedArtifact { owner, .. } => owner,
            _ => own,
        }
    }

    /// Returns a text that is equal for triggers with the same kind of event.
    #[must_use]
    pub fn topic(&self) -> String {
        match self {
            Self::After { workflow, .. } => format!("run/{workflow}"),
            Self::Signal(name) => format!("signal/{name}"),
            Self::Artifact(name) | Self::SharedArtifact { name, .. } => format!("artifact/{name}"),
        }
    }

    /// Returns whether the trigger can set a parameter of the workflow.
    #[must_use]
    pub fn sets(&self, param: &str) -> bool {
        match self {
            Self::After { .. } => param == "run_id",
            Self::Signal(_) => true,
            Self::Artifact(name) | Self::SharedArtifact { name, .. } => {
                param == crate::alias::artifact_of(name) || param == "artifact_id"
            }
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
            Self::SharedArtifact { name, owner } => write!(f, "artifact {name} of {owner:?}"),
        }
    }
}
