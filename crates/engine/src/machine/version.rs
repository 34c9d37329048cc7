//! The cluster version. It decides which commands may be proposed.
//!
//! It is part of the state of every shard, so all replicas change it at the same position in the
//! log. A new shard starts with the newest version that its first leader supports. A leader
//! raises an older shard to the floor, and an operator raises it further.

use meson_consensus::{CannotApply, Consistency, Shard, Transaction};
use meson_core::version::ClusterVersion;

use super::keys;
use crate::foundation::boxed;
use crate::foundation::error::EngineError;

pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Returns whether the state has at least this version.
pub(super) fn has(tx: &Transaction<'_>, version: ClusterVersion) -> bool {
    stored(tx.get(keys::VERSION).as_deref()) >= Some(version)
}

/// Fails if this release does not support the cluster version in the state.
pub(super) fn check(state: &Transaction<'_>) -> Result<(), CannotApply> {
    match stored(state.get(keys::VERSION).as_deref()) {
        Some(version) if version > ClusterVersion::NEWEST => Err(CannotApply {
            cause: unknown(version),
            remedy: "install the release that wrote the data, or a newer one".to_owned(),
        }),
        _ => Ok(()),
    }
}

pub(super) fn unknown(version: ClusterVersion) -> String {
    format!(
        "the cluster has version {version}, and release {RELEASE} supports versions up to {}",
        ClusterVersion::NEWEST
    )
}

/// Explains why this replica stops. `author` is the release that wrote the command.
pub(super) fn cannot_apply(author: Option<String>, cause: &str) -> CannotApply {
    match author {
        Some(author) if author != RELEASE => CannotApply {
            cause: format!(
                "release {author} wrote a command that release {RELEASE} cannot apply: {cause}"
            ),
            remedy: format!(
                "install release {author} or a later one on this node, and start it again"
            ),
        },
        _ => CannotApply {
            cause: cause.to_owned(),
            remedy: "the data of this node may be damaged: remove the node from the cluster, and add a new one"
                .to_owned(),
        },
    }
}

fn stored(value: Option<&[u8]>) -> Option<ClusterVersion> {
    let bytes = value?.try_into().ok()?;
    Some(ClusterVersion(u32::from_be_bytes(bytes)))
}

/// Returns the cluster version in this replica of a shard. `None`: the shard is new, or has no
/// replica here.
#[boxed]
pub async fn stored_version(shard: &Shard) -> Result<Option<ClusterVersion>, EngineError> {
    let failed = |error: meson_consensus::ReadError| EngineError::Unavailable {
        action: "read the cluster version",
        reason: error.to_string(),
    };
    // An outdated version is safe, because the version is never lowered.
    let view = shard.read(Consistency::Stale).await.map_err(failed)?;
    let value = view.get(keys::VERSION).map_err(failed)?;
    Ok(stored(value.as_deref()))
}

/// Returns the cluster version of a shard. A new shard will start with the newest version.
async fn version_of(shard: &Shard) -> Result<ClusterVersion, EngineError> {
    Ok(stored_version(shard)
        .await?
        .unwrap_or(ClusterVersion::NEWEST))
}

/// Fails if the cluster version is lower than `needs`.
pub(crate) async fn require(shard: &Shard, needs: ClusterVersion) -> Result<(), EngineError> {
    if needs <= ClusterVersion::FLOOR {
        return Ok(());
    }
    let has = version_of(shard).await?;
    if needs > has {
        return Err(EngineError::ClusterVersion { needs, has });
    }
    Ok(())
}
