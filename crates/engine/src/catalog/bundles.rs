//! Calls that store and read bundles: the files next to a workflow's definition.
//!
//! A bundle is replicated state, so it is as safe as the run that needs it. It makes logs and snapshots larger, so
//! large data belongs in artifacts.

use bytes::Bytes;
use meson_artifacts::{Area, Located};

use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Command, Response, digest_of};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Stores a bundle under its digest (`sha256:…`). Does nothing if it is already stored.
pub(crate) async fn put(node: &Node, digest: &str, bytes: Bytes) -> Result<(), EngineError> {
    let limits = *node.limits();
    if bytes.len() > limits.bundle_bytes {
        return Err(EngineError::TooLarge {
            what: "a bundle",
            bytes: bytes.len(),
            limit: limits.bundle_bytes,
            remedy: "remove data from the workflow's folder, and pass it to steps as artifacts",
        });
    }
    let found = digest_of(&bytes);
    if found != digest {
        return Err(EngineError::DigestMismatch {
            expected: digest.to_owned(),
            found,
        });
    }
    if is_in_shard(node, digest).await? {
        return Ok(());
    }
    let length = bytes.len() as u64;
    let piece_bytes = limits.bundle_piece_bytes.max(1);
    let count = bytes.len().div_ceil(piece_bytes).max(1);
    let pieces = u32::try_from(count).map_err(|_| EngineError::Internal {
        action: PutBundlePiece::ACTION,
        reason: format!("it has {count} pieces"),
    })?;
    for index in 0..pieces {
        let from = index as usize * piece_bytes;
        let call = PutBundlePiece {
            digest: digest.to_owned(),
            bytes: length,
            pieces,
            index,
            piece: bytes.slice(from..(from + piece_bytes).min(bytes.len())),
        };
        node.call(&ShardKey::bundle(digest), call).await?;
    }
    Ok(())
}

/// Asks the leader, and fails if the bundle does not exist.
pub(crate) async fn check(node: &Node, digest: Option<&str>) -> Result<(), EngineError> {
    match digest {
        Some(digest) if !exists(node, digest).await? => Err(EngineError::BundleNotFound {
            digest: digest.to_owned(),
        }),
        _ => Ok(()),
    }
}

/// Asks the leader, and then the stores, whether a bundle is complete.
pub(crate) async fn exists(node: &Node, digest: &str) -> Result<bool, EngineError> {
    Ok(is_in_shard(node, digest).await? || confined(node, digest).await?.is_some())
}

/// Asks only the leader.
pub(crate) async fn is_in_shard(node: &Node, digest: &str) -> Result<bool, EngineError> {
    let call = HasBundle {
        digest: digest.to_owned(),
    };
    node.call(&ShardKey::bundle(digest), call).await
}

/// Finds the bundle of a confined workflow. It is in the store of its region, because all regions have the shards of bundles.
pub(crate) async fn confined(node: &Cluster, digest: &str) -> Result<Option<Located>, EngineError> {
    let has_regions = node.stores().iter().any(|it| !it.region.is_empty());
    let (Some(stores), Ok(digest), true) = (&node.options().stores, digest.parse(), has_regions)
    else {
        return Ok(None);
    };
    let found = stores
        .locate(stores.nearest(), "", &digest, &|area| {
            !Area(area).allows("")
        })
        .await;
    Ok(found
        .map_err(unreadable)?
        .map(|it| it.blob)
        .filter(|it| it.bytes <= node.limits().bundle_bytes as u64))
}

pub(crate) fn unreadable(error: meson_artifacts::Error) -> EngineError {
    EngineError::Unavailable {
        action: "read the files of the workflow",
        reason: error.to_string(),
    }
}

shard_call! {
    pub(crate) struct PutBundlePiece {
        digest: String,
        /// Length of the whole bundle.
        bytes: u64,
        /// Number of pieces.
        pieces: u32,
        /// Number of this piece, from 0.
        index: u32,
        piece: Bytes,
    };
}

impl ShardCall for PutBundlePiece {
    const ACTION: &'static str = "store a bundle";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let expected = self.digest.clone();
        let command = Command::PutBundlePiece {
            digest: self.digest,
            bytes: self.bytes,
            pieces: self.pieces,
            index: self.index,
            piece: self.piece,
        };
        match leader.propose(&command).await? {
            Response::Done | Response::MorePieces { .. } => Ok(()),
            Response::DigestMismatch { found } => {
                Err(EngineError::DigestMismatch { expected, found })
            }
            other => Err(other.unexpected(Self::ACTION)),
        }
    }
}

shard_call! {
    pub(crate) struct ReadBundle as Bundle {
        pub(crate) digest: String,
    } -> Option<Bytes>;
}

impl ShardCall for ReadBundle {
    const ACTION: &'static str = "read a bundle";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<Option<Bytes>, EngineError> {
        leader.read().await?.bundle(&self.digest)
    }
}

shard_call! {
    /// Asks whether a bundle is stored. If it was about to be deleted, it is kept, because a run will
    /// use it.
    pub(crate) struct HasBundle {
        digest: String,
    } -> bool;
}

impl ShardCall for HasBundle {
    const ACTION: &'static str = "read a bundle";

    async fn serve(self, leader: Leader) -> Result<bool, EngineError> {
        {
            let reader = leader.read().await?;
            if !reader.is_idle(&self.digest)? {
                return reader.has_bundle(&self.digest);
            }
        }
        let command = Command::MarkIdle {
            at: leader.node.now(),
            idle: Vec::new(),
            used: vec![self.digest.clone()],
        };
        leader.commit(&command, "keep a bundle").await?;
        // It may have been deleted before this commit.
        leader.read().await?.has_bundle(&self.digest)
    }
}
