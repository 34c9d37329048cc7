//! Empties the [outboxes](crate::catalog::outbox) of the shards that this coordinator leads.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;
use tracing::{debug, warn};

use crate::actors::ActorNode;
use crate::catalog::outbox;
use crate::foundation::supervision::{AtLimit, Jobs};
use crate::routing::Leader;

/// Time until the next try, and until a new leader finds the records of the former one.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Starts the job. It runs until the engine shuts down.
pub(crate) fn start(jobs: &Jobs, node: &ActorNode) {
    jobs.start("register artifacts", AtLimit::Rest, node.clone(), run);
}

async fn run(node: ActorNode) {
    loop {
        let mut deliveries = Vec::new();
        for shard in node.shards().iter().skip(node.shared_shards().len()) {
            deliveries.extend(Leader::here(&node, shard).map(deliver));
        }
        join_all(deliveries).await;
        let _ = timeout(LOOK_EVERY, node.outbox_work().notified()).await;
    }
}

async fn deliver(leader: Leader) {
    // A shard without a majority must not stop the others.
    let (shard, limit) = (leader.shard.id(), 2 * leader.node.timing().call);
    match timeout(limit, outbox::deliver(&leader)).await {
        Ok(Err(error)) if error.is_transient() => {
            debug!(%shard, %error, "artifacts wait for the registry")
        }
        Ok(Err(error)) => warn!(%shard, %error, "cannot register artifacts, trying again"),
        Ok(Ok(())) | Err(_) => {}
    }
}
