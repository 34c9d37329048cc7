//! Reads artifacts, and stores and reads bundles.

use std::time::Duration;

use bytes::Bytes;
use meson_core::definition::Replication;
use meson_core::expression::ArtifactRef;
use meson_core::ids::{TaskId, is_name};
use meson_core::owner::Owner;
use meson_core::run::ARTIFACT_ID_BYTES;
use meson_protocol::api::ArtifactView;

use super::Engine;
use crate::catalog::artifacts::{FindArtifact, FindArtifacts, PutArtifact};
use crate::catalog::bundles;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::jobs::retention::IsIdle;
use crate::machine::{ArtifactEntry, codec};
use crate::routing::ShardCall;
use crate::runs::ids;

impl Engine {
    /// Returns the artifact of each owner with this name and id, the newest first.
    ///
    /// # Errors
    /// The shard is unavailable.
    #[boxed]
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

    /// Registers stored content, which the attempt `task` may have produced. It replaces an artifact with this name and id.
    ///
    /// # Errors
    /// The name or the id is invalid, an upgrade is not finished, or the shard is unavailable.
    #[boxed]
    pub async fn register_artifact(
        &self,
        blob: ArtifactRef,
        (name, id): (&str, &str),
        owner: Owner,
        task: Option<TaskId>,
    ) -> Result<ArtifactView, EngineError> {
        let (name, action) = (name.to_owned(), PutArtifact::ACTION);
        let is_id = !id.trim().is_empty()
            && id.len() <= ARTIFACT_ID_BYTES
            && !id.contains(char::is_control);
        if !is_id || !is_name(&name) {
            return Err(EngineError::BadInput {
                action,
                reason: "its name or its id is invalid".to_owned(),
                remedy: format!(
                    "use letters, digits, _ and - in the name, and one line of 1 to {ARTIFACT_ID_BYTES} bytes as the id"
                ),
            });
        }
        let key = ShardKey::artifact(&name, id);
        let task: TaskId = task
            .map_or_else(|| "upload.upload.1".parse(), Ok)
            .map_err(codec)?;
        let entry = ArtifactEntry {
            outputs: [(name.clone(), blob.to_value())].into(),
            name,
            id: id.to_owned(),
            blob,
            run: task.run.clone(),
            step: task.step.clone(),
            task,
            created_at: self.node.now(),
            announced: false,
            owner: Some(owner),
            // Like the artifact of a scheduled run, it starts the workflows with its trigger.
            depth: Some(0),
        };
        self.node
            .call(&key, PutArtifact(Box::new(entry.clone())))
            .await?;
        Ok(artifact_view(entry))
    }

    /// Returns whether the retention leaves a stored piece alone until an upload that skips it has ended.
    #[boxed]
    pub async fn keeps_piece(&self, digest: &str) -> bool {
        let (key, digest) = (ShardKey::bundle(digest), digest.to_owned());
        let (Some(shard), call) = (self.node.shard_at(&key), IsIdle { digest }) else {
            return false;
        };
        // A current replica can miss a mark for some seconds. The deletion comes much later.
        if let Some(is_idle) = self.node.read_current(&shard, &call).await {
            return !is_idle;
        }
        // Without a leader, the piece is sent again, so it counts as new.
        let is_idle = self
            .node
            .call_unless_lost(&shard, call, Duration::from_secs(2));
        matches!(is_idle.await, Ok(false))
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
    #[boxed]
    pub async fn put_bundle(&self, digest: &str, bytes: Bytes) -> Result<(), EngineError> {
        bundles::put(&self.node, digest, bytes, None).await
    }

    /// Does the same for a run with this region and replication. A regional run needs no other region for it.
    ///
    /// # Errors
    /// See [`put_bundle`](Self::put_bundle).
    #[boxed]
    pub async fn put_bundle_for_run(
        &self,
        digest: &str,
        bytes: Bytes,
        region: &str,
        replication: Replication,
    ) -> Result<(), EngineError> {
        let run = ids::generate_id(&self.node, "upload", region, replication)?;
        bundles::put(&self.node, digest, bytes, Some(&run)).await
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
    #[boxed]
    pub async fn bundle(&self, digest: &str) -> Result<Bytes, EngineError> {
        bundles::read(&self.node, digest).await
    }

    /// Returns whether a bundle is stored completely.
    ///
    /// # Errors
    /// Its shard is unavailable.
    #[boxed]
    pub async fn has_bundle(&self, digest: &str) -> Result<bool, EngineError> {
        match self.bundle(digest).await {
            Err(EngineError::BundleNotFound { .. }) => Ok(false),
            found => found.map(|_| true),
        }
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
        file: entry.blob.name,
        run: entry.run,
        step: entry.step,
        task: entry.task.to_string(),
        created_at: entry.created_at.to_rfc3339(),
    }
}
