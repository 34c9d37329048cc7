//! Calls to the registry of artifacts. Each owner has its own ids.

use meson_core::owner::Owner;

use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::machine::{ArtifactEntry, Command, Reader};
use crate::routing::{Leader, ReadCall, ShardCall, on_replicas, shard_call};

shard_call! {
    /// Registers an artifact.
    pub(crate) struct PutArtifact(pub(crate) Box<ArtifactEntry>);
}

impl ShardCall for PutArtifact {
    const ACTION: &'static str = "register an artifact";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let mut entry = self.0;
        entry.announced = true;
        leader
            .commit(&Command::PutArtifact(entry), Self::ACTION)
            .await
    }
}

shard_call! {
    /// Begins to register an artifact, and replies before the commit. Later reads on this leader wait for that commit.
    /// The sender must keep its record, because the commit can fail.
    pub(crate) struct OfferArtifact(pub(crate) Box<ArtifactEntry>);
}

impl ShardCall for OfferArtifact {
    const ACTION: &'static str = "register an artifact";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let (node, shard) = (leader.node.clone(), leader.shard.id());
        let (limit, put) = (node.timing().call, PutArtifact(self.0));
        let commit = async move {
            let _ = tokio::time::timeout(limit, put.serve(leader)).await;
        };
        node.offers().start(shard, Box::pin(commit)).await;
        Ok(())
    }
}

/// Reads the registry, with the artifacts that were offered before.
async fn read(leader: &Leader) -> Result<Reader, EngineError> {
    leader.node.offers().settled(leader.shard.id()).await;
    leader.read().await
}

shard_call! {
    /// Finds the newest artifact with this name and id.
    pub(crate) struct FindArtifact as Artifact {
        pub(crate) name: String,
        pub(crate) id: String,
        /// Leaves out the artifacts of other owners.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub(crate) owner: Option<Owner>,
    } -> Option<ArtifactEntry>;
}

impl ShardCall for FindArtifact {
    const ACTION: &'static str = "look up an artifact";

    async fn serve(self, leader: Leader) -> Result<Option<ArtifactEntry>, EngineError> {
        self.read(&read(&leader).await?, &leader.node)
    }
}

on_replicas!(FindArtifact);

impl ReadCall for FindArtifact {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Option<ArtifactEntry>, EngineError> {
        let found = reader.artifacts_with(&self.name, &self.id)?;
        let of = |owner: Option<&Owner>| found.iter().find(|it| it.owner.as_ref() == owner);
        let found = match &self.owner {
            Some(owner) => of(Some(owner)).or_else(|| of(None)),
            None => found.first(),
        };
        Ok(found.cloned())
    }
}

shard_call! {
    /// Finds the artifact of each owner with this name and id, the newest first.
    pub(crate) struct FindArtifacts as ArtifactsWithId {
        pub(crate) name: String,
        pub(crate) id: String,
    } -> Vec<ArtifactEntry> as Artifacts;
}

impl ShardCall for FindArtifacts {
    const ACTION: &'static str = "look up an artifact";

    async fn serve(self, leader: Leader) -> Result<Vec<ArtifactEntry>, EngineError> {
        read(&leader).await?.artifacts_with(&self.name, &self.id)
    }
}

shard_call! {
    /// Lists the artifacts of a shard, sorted by name and id. Artifacts with the same name and id are on one page, so
    /// it can have more than `limit`.
    pub(crate) struct ListArtifacts as Artifacts {
        /// `None`: all names.
        pub(crate) name: Option<String>,
        /// Name and id of the last artifact on the previous page.
        pub(crate) after: Option<(String, String)>,
        pub(crate) limit: usize,
    } -> Vec<ArtifactEntry>;
}

impl ShardCall for ListArtifacts {
    const ACTION: &'static str = "list artifacts";

    async fn serve(self, leader: Leader) -> Result<Vec<ArtifactEntry>, EngineError> {
        let reader = read(&leader).await?;
        reader.artifacts(self.name.as_deref(), self.after.as_ref(), self.limit)
    }
}
