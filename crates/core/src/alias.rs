//! Aliases: movable names for one version of an artifact, like `model@champion`.

use serde::{Deserialize, Serialize};

use crate::ids::is_name;
use crate::run_time::RunTime;
use crate::units::Timestamp;

/// Returns the name of the artifact and that of the alias. `None`: the text is not an alias.
pub fn split(alias: &str) -> Option<(&str, &str)> {
    let parts = alias.split_once('@');
    parts.filter(|(artifact, name)| is_name(artifact) && is_name(name))
}

/// Returns the name of the artifact in an alias, or else the whole text.
pub fn artifact_of(name: &str) -> &str {
    split(name).map_or(name, |(artifact, _)| artifact)
}

/// The remedy for a text that is not an alias.
pub const REMEDY: &str = "write the name of an artifact, @ and a name, like model@champion";

/// A version of an artifact. Its id alone can get other content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    pub id: String,
    pub digest: String,
}

/// A step that has read an alias, or has promoted a version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Use {
    pub alias: String,
    pub step: String,
    /// `None`: the alias was not set.
    pub version: Option<Named>,
    /// When the step ended.
    pub at: Timestamp,
}

/// The version that an alias names now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Live {
    pub version: Named,
    /// The time of the run that has made it. `None`: it is unknown.
    pub time: Option<Timestamp>,
    /// Whether the promoting run, one of its callers, or a run that they have called has set it.
    pub is_own: bool,
}

/// What a promotion does with its alias.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promotion {
    Move,
    /// The alias keeps the version of a later day.
    KeepLater,
    /// The run has not seen the live version, so its step fails.
    Unseen,
}

impl Promotion {
    /// Decides for a run with this time, which has got these versions from the alias.
    pub fn decide(time: RunTime, reads: &[Option<&Named>], live: Option<&Live>) -> Self {
        match live {
            Some(live) if live.is_own => Self::Move,
            Some(live) if time.is_named && live.time > Some(time.at) => Self::KeepLater,
            _ if reads.is_empty() || reads.contains(&live.map(|it| &it.version)) => Self::Move,
            _ => Self::Unseen,
        }
    }
}

impl Use {
    /// Returns whether a retry must repeat this read, because the alias has moved.
    ///
    /// A read before a successful promotion stays. Otherwise a retry would promote again, and undo a rollback.
    pub fn is_outdated(&self, live: Option<&Named>, promotions: &[Self]) -> bool {
        let follows =
            |it: &Self| it.alias == self.alias && it.at >= self.at && it.version != self.version;
        self.version.as_ref() != live && !promotions.iter().any(follows)
    }
}

/// Returns the position of the version to which `alias back` returns. `moves` begins with the newest one, and marks the
/// moves that went back.
pub fn previous(moves: &[(Named, bool)]) -> Option<usize> {
    let (live, _) = moves.first()?;
    let origin = moves
        .iter()
        .position(|(version, is_back)| version == live && !is_back)?;
    (origin + 1 < moves.len()).then_some(origin + 1)
}
