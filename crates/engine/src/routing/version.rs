//! Finds out whether all coordinators know a cluster version.

use meson_core::version::ClusterVersion;

use super::{Leader, Node, ShardCall, shard_call};
use crate::foundation::error::EngineError;
use crate::machine::{self, stored_version};

/// Returns whether a shard has this version. No shard gets one before all coordinators know it.
///
/// Asks a leader only if no replica here has a version: the cluster or this coordinator is new.
pub(crate) async fn cluster_has(node: &Node, needs: ClusterVersion) -> Result<bool, EngineError> {
    let shards = node.consensus().shards();
    let mut newest = None;
    for shard in shards.iter().filter(|it| node.leaders().has_replica(it)) {
        newest = newest.max(stored_version(shard).await?);
        if newest >= Some(needs) {
            return Ok(true);
        }
    }
    if let (None, Some(shard)) = (newest, shards.first()) {
        // A leader of release 0.6 does not know the call.
        newest = node.call_shard(shard, ReadVersion {}).await.ok();
    }
    Ok(newest >= Some(needs))
}

shard_call! {
    /// Reads the cluster version of a shard. A new shard gets its version first.
    struct ReadVersion {} -> ClusterVersion;
}

impl ShardCall for ReadVersion {
    const ACTION: &'static str = "read the cluster version";

    async fn serve(self, leader: Leader) -> Result<ClusterVersion, EngineError> {
        let newest = leader.node.options().newest_version;
        machine::begin(&leader.shard, leader.term, newest, false).await
    }
}

/// Fails unless [`cluster_has`] this version.
pub(crate) async fn require(node: &Node, needs: ClusterVersion) -> Result<(), EngineError> {
    match cluster_has(node, needs).await? {
        true => Ok(()),
        false => Err(EngineError::ClusterVersion {
            needs,
            has: ClusterVersion::FLOOR,
        }),
    }
}
