//! Shows the replicas on this node, and verifies those of all nodes.

use meson_consensus::{Consistency, Shard};
use meson_protocol::api::{ReplicaState, ReplicasView, Verification};

use super::Engine;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;
use crate::jobs::verify::digest::hash_all;

impl Engine {
    /// Checks the files of all nodes, and compares the replicas of all shards, at a limited rate. A node with damaged data
    /// leaves service.
    #[boxed]
    pub async fn verify(&self) -> Verification {
        self.verifier.verify().await
    }

    /// Returns the state of all replicas on this node, without a request to other nodes. With
    /// `digest`, adds a hash of each shard's records. This reads all records, so do not use it on a
    /// busy cluster.
    ///
    /// # Errors
    /// The database cannot be read.
    #[boxed]
    pub async fn replicas(&self, digest: bool) -> Result<ReplicasView, EngineError> {
        let consensus = self.node.consensus();
        let mut shards = Vec::new();
        for shard in consensus.shards() {
            shards.push(replica(shard, digest).await?);
        }
        Ok(ReplicasView {
            node: consensus.node_id().get(),
            shards,
        })
    }
}

async fn replica(shard: &Shard, digest: bool) -> Result<ReplicaState, EngineError> {
    let status = shard.status();
    let failed = |error: &dyn std::fmt::Display| EngineError::Internal {
        action: "read a replica",
        reason: error.to_string(),
    };
    let view = shard
        .read(Consistency::Stale)
        .await
        .map_err(|error| failed(&error))?;
    let applied = view.applied().map_or(0, |index| index.get());
    let digest = if digest {
        let hashed = meson_consensus::blocking(move || hash_all(&view)).await;
        let hashed = hashed.map_err(|error| failed(&error))?;
        Some(hashed.map_err(|error| failed(&error))?)
    } else {
        None
    };
    Ok(ReplicaState {
        shard: status.id.get(),
        leader: status.leader.map(|node| node.get()),
        term: status.term.get(),
        commit_index: status.commit_index.map_or(0, |index| index.get()),
        applied_index: applied,
        digest,
    })
}
