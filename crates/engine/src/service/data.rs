//! Reads artifacts, and stores and reads bundles.

use bytes::Bytes;
use meson_core::ids::TaskId;
use meson_core::owner::Owner;
use meson_protocol::api::ArtifactView;

use super::Engine;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::ArtifactEntry;
use crate::runs::artifacts::{FindArtifact, FindArtifacts};
use crate::runs::bundles::{self, ReadBundle};

impl Engine {
    /// Returns the artifact of each owner with this name and id, the newest first.
    ///
    /// # Errors
    /// The shard is unavailable.
    pub async fn artifacts_with(
        &self,
        name: &str,
        id: &str,
    ) -> Result<Vec<ArtifactView>, EngineError> {
        let (key, name, id) = (ShardKey::artifact(name, id), name.to_owned(), id.to_owned());
        let call = FindArtifact {
            name,
            id,
            owner: None,
        };
        let found = match self.node.call(&key, call).await? {
            // The owner shows that the leader knows the second call.
            Some(ArtifactEntry {
                name,
                id,
                owner: Some(_),
                ..
            }) => self.node.call(&key, FindArtifacts { name, id }).await?,
            only => Vec::from_iter(only),
        };
        Ok(found.into_iter().map(artifact_view).collect())
    }

    /// Returns whether `grant` allows the attempt to read the artifact with this digest.
    #[must_use]
    pub fn verify_input(&self, task: &TaskId, digest: &str, grant: &str) -> bool {
        self.node.secret().verify_grant(task, digest, grant)
    }

    /// Stores a bundle under its digest (`sha256:…`). Does nothing if it is already stored.
    ///
    /// # Errors
    /// The bundle is too large or has another digest, or its shard is unavailable.
    pub async fn put_bundle(&self, digest: &str, bytes: Bytes) -> Result<(), EngineError> {
        bundles::put(&self.node, digest, bytes).await
    }

    /// Returns a secret for a bundle and the owners of a token. It is the same on all coordinators.
    #[must_use]
    pub fn bundle_receipt(&self, digest: &str, owners: &[Owner]) -> Bytes {
        let owners: Vec<String> = owners.iter().map(Owner::key).collect();
        let purpose = format!("receipt {} {digest}", owners.join(","));
        Bytes::copy_from_slice(&self.node.secret().derive(&purpose))
    }

    /// Returns the bytes of a bundle.
    ///
    /// # Errors
    /// The bundle does not exist, or its shard is unavailable.
    pub async fn bundle(&self, digest: &str) -> Result<Bytes, EngineError> {
        let (key, digest) = (ShardKey::bundle(digest), digest.to_owned());
        let call = ReadBundle {
            digest: digest.clone(),
        };
        let bytes = self.node.call(&key, call).await?;
        bytes.ok_or(EngineError::BundleNotFound { digest })
    }

    /// Returns whether a bundle is stored completely.
    ///
    /// # Errors
    /// Its shard is unavailable.
    pub async fn has_bundle(&self, digest: &str) -> Result<bool, EngineError> {
        bundles::exists(&self.node, digest).await
    }
}

pub(super) fn artifact_view(entry: ArtifactEntry) -> ArtifactView {
    ArtifactView {
        name: entry.name,
        id: entry.id,
        owner: entry.owner.unwrap_or_default(),
        digest: entry.blob.digest,
        bytes: entry.blob.bytes.0,
        directory: entry.blob.directory,
        run: entry.run,
        step: entry.step,
        task: entry.task.to_string(),
        created_at: entry.created_at.to_rfc3339(),
    }
}
