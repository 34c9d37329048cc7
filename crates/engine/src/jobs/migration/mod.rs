//! Brings the shards of earlier releases up to date. The job ends when the replicas of this node show that none needs it.
//!
//! A leader of this release raises its own shard to the [floor](ClusterVersion::FLOOR). This job asks the other leaders.
//!
//! * [`artifacts`]: gives artifacts their owners. [`results`]: lets results expire.

mod artifacts;
mod results;
#[cfg(test)]
mod tests;

use std::time::Duration;

use meson_consensus::Shard;
use meson_core::version::ClusterVersion;

use crate::cluster::upgrade;
use crate::foundation::error::EngineError;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::machine::{Command, Reader, stored_version};
use crate::routing::{Leader, Node, ShardCall, shard_call};

const LOOK_EVERY: Duration = Duration::from_secs(1);

pub(crate) fn start(jobs: &Jobs, node: &Node) {
    jobs.start("migrate old data", AtLimit::Rest, node.clone(), run);
}

async fn run(node: Node) {
    // Shards that are added later begin with the newest version.
    let mut left = node.shards().to_vec();
    while !left.is_empty() {
        tokio::time::sleep(LOOK_EVERY).await;
        for shard in std::mem::take(&mut left) {
            let is_done = Box::pin(advance(&node, &shard))
                .await
                .unwrap_or_else(|error| {
                    tracing::debug!(shard = %shard.id(), %error, "cannot migrate old data yet");
                    false
                });
            left.extend((!is_done).then_some(shard));
        }
    }
}

/// Does the work that this node can do for a shard. Returns true if its replica shows that none is left.
async fn advance(node: &Node, shard: &Shard) -> Result<bool, EngineError> {
    let Some(version) = stored_version(shard).await? else {
        return Ok(false);
    };
    if version < ClusterVersion::FLOOR {
        let to = ClusterVersion::FLOOR;
        // A replica that has left its shard stays at its old version.
        if node.leaders().has_replica(shard) {
            node.call_shard(shard, RaiseVersion { to }).await?;
        }
        return Ok(false);
    }
    let reader = Reader::local(shard).await?;
    let (lacks_owners, lacks_index) = (artifacts::is_due(&reader)?, results::is_due(&reader)?);
    drop(reader);
    if let Some(leader) = Leader::here(node, shard) {
        if lacks_index {
            results::fill_index(&leader).await?;
        }
        if lacks_owners {
            artifacts::assign_owners(&leader).await?;
        }
    }
    Ok(!lacks_owners && !lacks_index)
}

shard_call! {
    pub(crate) struct RaiseVersion {
        pub(crate) to: ClusterVersion,
    };
}

impl ShardCall for RaiseVersion {
    const ACTION: &'static str = "raise the cluster version";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        upgrade::check(&leader.node, self.to).await?;
        let command = Command::RaiseVersion { to: self.to };
        leader.commit(&command, Self::ACTION).await
    }
}
