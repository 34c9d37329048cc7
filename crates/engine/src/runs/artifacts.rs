//! Calls to the registry of artifacts. Each owner has its own ids.

use meson_core::owner::Owner;
use meson_core::version::ClusterVersion;
use serde::{Deserialize, Serialize};

use super::call::{DONE, Leader, ShardCall};
use crate::foundation::error::EngineError;
use crate::machine::{ArtifactEntry, Command, version_of};

/// Registers an artifact.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PutArtifact(pub(crate) Box<ArtifactEntry>);

impl ShardCall for PutArtifact {
    type Reply = ();
    const ACTION: &'static str = "register an artifact";
    const NAMES: (&'static str, &'static str) = ("PutArtifact", DONE);

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let mut entry = self.0;
        let version = version_of(&leader.shard).await?;
        entry.announced = version >= ClusterVersion::V2;
        if version < ClusterVersion::V3 {
            (entry.owner, entry.depth) = (None, None);
        }
        leader
            .commit(&Command::PutArtifact(entry), Self::ACTION)
            .await
    }
}

/// Finds the newest artifact with this name and id.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FindArtifact {
    pub(crate) name: String,
    pub(crate) id: String,
    /// Leaves out the artifacts of other owners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<Owner>,
}

impl ShardCall for FindArtifact {
    type Reply = Option<ArtifactEntry>;
    const ACTION: &'static str = "look up an artifact";
    const NAMES: (&'static str, &'static str) = ("Artifact", "Artifact");

    async fn serve(self, leader: Leader) -> Result<Option<ArtifactEntry>, EngineError> {
        let found = leader.read().await?.artifacts_with(&self.name, &self.id)?;
        let of = |owner: Option<&Owner>| found.iter().find(|it| it.owner.as_ref() == owner);
        let found = match &self.owner {
            Some(owner) => of(Some(owner)).or_else(|| of(None)),
            None => found.first(),
        };
        Ok(found.cloned())
    }
}

/// Finds the artifact of each owner with this name and id, the newest first. Needs cluster version 3.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct FindArtifacts {
    pub(crate) name: String,
    pub(crate) id: String,
}

impl ShardCall for FindArtifacts {
    type Reply = Vec<ArtifactEntry>;
    const ACTION: &'static str = "look up an artifact";
    const NAMES: (&'static str, &'static str) = ("ArtifactsWithId", "Artifacts");

    async fn serve(self, leader: Leader) -> Result<Vec<ArtifactEntry>, EngineError> {
        leader.read().await?.artifacts_with(&self.name, &self.id)
    }
}

/// Lists the artifacts of a shard, sorted by name and id. Artifacts with the same name and id are on one page, so
/// it can have more than `limit`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ListArtifacts {
    /// `None`: all names.
    pub(crate) name: Option<String>,
    /// Name and id of the last artifact on the previous page.
    pub(crate) after: Option<(String, String)>,
    pub(crate) limit: usize,
}

impl ShardCall for ListArtifacts {
    type Reply = Vec<ArtifactEntry>;
    const ACTION: &'static str = "list artifacts";
    const NAMES: (&'static str, &'static str) = ("Artifacts", "Artifacts");

    async fn serve(self, leader: Leader) -> Result<Vec<ArtifactEntry>, EngineError> {
        let reader = leader.read().await?;
        reader.artifacts(self.name.as_deref(), self.after.as_ref(), self.limit)
    }
}
