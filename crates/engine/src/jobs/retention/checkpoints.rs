//! Frees the checkpoints that had no reference in two rounds. The time between them lets a download end.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join, join_all};
use meson_artifacts::Digest;
use tokio::time::{Instant, sleep};

use super::freeing::{Scope, free, holders, stores};
use super::search::failed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::{Leader, Node};

/// A round reads the whole state. The pause after it is at least this many times as long, up to `LONGEST_PAUSE`.
const PAUSE_FACTOR: u32 = 10;
const LONGEST_PAUSE: Duration = Duration::from_secs(1_800);
const WITHDRAW_EVERY: Duration = Duration::from_secs(30);

pub(super) async fn run(node: Node) {
    let Some(shard) = node
        .shard_at(&ShardKey::cluster())
        .filter(|_| !node.stores().is_empty())
    else {
        return;
    };
    let work = |leader: Leader| async move {
        join(
            Box::pin(free_replaced(&leader.node)),
            withdraw_abandoned(&leader.node),
        )
        .await;
    };
    node.while_leading(&shard, work).await;
}

async fn withdraw_abandoned(node: &Node) {
    loop {
        sleep(WITHDRAW_EVERY).await;
        // The health check reports a store that fails.
        let all = Vec::from_iter(node.stores().iter().map(|it| it.blobs.withdraw_abandoned()));
        join_all(all).await;
    }
}

async fn free_replaced(node: &Node) {
    let Some(mut keep) = node.options().retention.replaced_checkpoints else {
        return;
    };
    let (mut replaced, mut pause) = (BTreeSet::new(), Duration::ZERO);
    loop {
        sleep(pause.max(keep.to_std())).await;
        match node.retention().replaced_checkpoints {
            Some(longest) if longest == keep => {}
            // The pause has been that of another time.
            longest => {
                (keep, replaced) = (longest.unwrap_or(keep), BTreeSet::new());
                continue;
            }
        }
        let start = Instant::now();
        pause = Duration::ZERO;
        match round(node, &replaced).await {
            Ok(found) => {
                (replaced, pause) = (found, LONGEST_PAUSE.min(start.elapsed() * PAUSE_FACTOR))
            }
            Err(EngineError::ClusterVersion { .. } | EngineError::BadInput { .. }) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot free replaced checkpoints, trying again later")
            }
        }
    }
}

/// Returns the checkpoints without a reference, and frees those that the `previous` round has returned too.
async fn round(node: &Node, previous: &BTreeSet<Digest>) -> Result<BTreeSet<Digest>, EngineError> {
    let mut found = BTreeSet::new();
    for store in stores(node).await? {
        found.extend(store.blobs.checkpoints().await.map_err(failed)?);
    }
    if !found.is_empty() {
        let used = holders(node, &found).await?;
        found = &found - &used.into_values().flatten().collect();
    }
    let due = &found & previous;
    if !due.is_empty() {
        free(node.clone(), Scope::Checkpoints(due)).await?;
    }
    Ok(found)
}
