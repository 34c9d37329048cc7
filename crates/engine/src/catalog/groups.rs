//! Decides which runs must not wait for the first group.

use meson_consensus::Shard;
use meson_core::definition::Replication;

use crate::cluster::Cluster;

/// Returns whether the runs of a shard keep their results and new artifacts in their own group.
/// Each commit of a global group needs another region anyway, so its runs use the first group.
pub(crate) fn stands_alone(node: &Cluster, shard: &Shard) -> bool {
    let replication = node.topology().group(shard.id()).map(|it| it.replication);
    replication == Some(Replication::Regional)
        && usize::from(shard.id().get()) >= node.shared_shards().len()
}
