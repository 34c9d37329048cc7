//! Closes the first group for the [ids of earlier layouts](crate::runs::ids) after a change of the groups.
//!
//! The first key would do that too, but it cannot while its region is cut off.

use std::time::Duration;

use crate::foundation::supervision::{AtLimit, Jobs};
use crate::routing::{Leader, Node};
use crate::runs::ids;

/// The other nodes get this time to see a change, because a closed shard refuses their ids.
const PAUSE: Duration = Duration::from_secs(3);

pub(crate) fn start(jobs: &Jobs, node: &Node) {
    jobs.start("close former ids", AtLimit::Rest, node.clone(), run);
}

async fn run(node: Node) {
    loop {
        let generation = ids::generation(&node);
        tokio::time::sleep(PAUSE).await;
        if generation == 0 || !node.reads_replicas() {
            continue;
        }
        for shard in node.shared_shards() {
            if let Some(leader) = Leader::here(&node, shard) {
                // The next round tries again.
                let _ = tokio::time::timeout(PAUSE, ids::close(&leader, generation)).await;
            }
        }
    }
}
