//! Shows what uses the stores, and frees them.

use std::time::Duration;

use meson_core::owner::Owner;
use meson_protocol::api::{StoreFreed, StoreUsage};

use super::Engine;
use crate::catalog::artifacts::FindArtifacts;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::jobs::retention::Delete;
use crate::jobs::retention::freeing;
use crate::machine::{Deletion, codec};
use crate::routing::Node;

impl Engine {
    /// Reads all shards and lists all stores.
    ///
    /// # Errors
    /// An upgrade is not finished, or a shard or a store is unavailable.
    #[boxed]
    pub async fn store_usage(&self) -> Result<StoreUsage, EngineError> {
        let node = self.node.clone();
        tokio::spawn(async move { freeing::usage(&node).await })
            .await
            .map_err(codec)?
    }

    /// Deletes replaced checkpoints, and other unused files above this age. It continues if the caller stops waiting.
    ///
    /// # Errors
    /// See [`store_usage`](Self::store_usage).
    #[boxed]
    pub async fn free_store(&self, older_than: Duration) -> Result<StoreFreed, EngineError> {
        tokio::spawn(freeing::free(Node::clone(&self.node), older_than))
            .await
            .map_err(codec)?
    }

    /// Removes an artifact from the registry. Runs and aliases keep its content.
    ///
    /// # Errors
    /// The artifact does not exist, an upgrade is not finished, or the shard is unavailable.
    #[boxed]
    pub async fn delete_artifact(
        &self,
        name: String,
        id: String,
        owner: &Owner,
    ) -> Result<(), EngineError> {
        let key = ShardKey::artifact(&name, &id);
        let mut found = self
            .node
            .call(
                &key,
                FindArtifacts {
                    name: name.clone(),
                    id: id.clone(),
                },
            )
            .await?;
        found.retain(|it| it.owner.clone().unwrap_or_default() == *owner);
        let found = found
            .pop()
            .ok_or(EngineError::ArtifactNotFound { name, id })?;
        let deletion = Deletion::Artifact {
            name: found.name,
            id: found.id,
            created_at: found.created_at,
            owner: found.owner,
        };
        self.node.call(&key, Delete(vec![deletion])).await.map(drop)
    }
}
