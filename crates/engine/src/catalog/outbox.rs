//! Artifacts that wait in the shard of their run, until the registry in the first group has them.
//!
//! ```text
//!   end of a step ──► add ──► outbox ──► deliver, in a job ──► registry, with the news for triggers
//! ```
//!
//! A record is an entry, so it outlives its run, is part of backups, and keeps its file. It has the time of the step's end.
//! The registry ignores a record that is not newer than its own, so repeated and late deliveries change nothing.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use meson_consensus::ShardId;
use meson_core::ids::RunId;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use tracing::{debug, info};

use super::artifacts::{OfferArtifact, PutArtifact};
use super::groups::stands_alone;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{ArtifactEntry, Change, Entry, Reader, codec, keys};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Records that are sent at a time. Each has at most 256 KiB.
const PAGE: usize = 128;
/// The longest delay of a run's end. Elections are shorter.
const OFFER_WITHIN: Duration = Duration::from_secs(5);
const TRY_AGAIN: Duration = Duration::from_secs(1);

/// The name of the entry is `RUN/TIME/TASK/ARTIFACT`.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct Record(Box<ArtifactEntry>);

impl Entry for Record {
    const TABLE: &'static str = keys::NEW_ARTIFACTS;
}

/// Commits a record in the shard of its run. Adding it twice has no effect.
pub(crate) async fn add(leader: &Leader, entry: ArtifactEntry) -> Result<(), EngineError> {
    let name = format!(
        "{}/{:020}/{}/{}",
        entry.run, entry.created_at.0, entry.task, entry.name
    );
    let change = Change::put(&name, 0, &Record(Box::new(entry)))?;
    leader.write(vec![change]).await.map(drop)
}

/// Moves the records of a shard to the registry. After an error, some are left.
pub(crate) async fn deliver(leader: &Leader) -> Result<(), EngineError> {
    let mut names = Reader::local(&leader.shard)
        .await?
        .entry_names(Record::TABLE)
        .await?;
    // Triggers get the older artifacts first.
    names.sort_by(|a, b| a.split('/').nth(1).cmp(&b.split('/').nth(1)));
    for page in names.chunks(PAGE) {
        // A deposed leader could bring back an artifact that was delivered and deleted since.
        let reader = leader.read().await?;
        let (mut calls, mut deletions) = (Vec::new(), Vec::new());
        for name in page {
            if let Some(record) = reader.entry::<Record>(name)? {
                deletions.push(Change::delete::<Record>(name, record.revision));
                calls.push(send(&leader.node, record.value, PutArtifact));
            }
        }
        drop(reader);
        let (mut delivered, mut result) = (Vec::new(), Ok(()));
        for (reply, deletion) in join_all(calls).await.into_iter().zip(deletions) {
            match reply {
                Ok(()) => delivered.push(deletion),
                Err(error) => result = Err(error),
            }
        }
        if !delivered.is_empty() {
            leader.write(delivered).await?;
        }
        result?;
    }
    Ok(())
}

/// Makes the artifacts of a run visible before its end, in one round trip. Gives up if the registry is unreachable.
pub(crate) async fn offer(leader: &Leader, run: &RunId) {
    let offered = timeout(OFFER_WITHIN, offer_all(leader, run)).await;
    if !matches!(offered, Ok(Ok(()))) {
        info!(%run, "run ends before its artifacts are registered");
    }
}

/// Completes when the registry has all artifacts that the group of a run has produced so far.
/// Those of a called workflow or a reused result can be in any of its shards.
pub(crate) async fn flush(leader: &Leader, run: &RunId) {
    let node = &leader.node;
    if !stands_alone(node, &leader.shard) {
        return;
    }
    let ids = node.topology().widest().shards_near(&ShardKey::run(run));
    let shards = Vec::from_iter(ids.filter_map(|it| node.consensus().shard(ShardId::new(it))));
    for shard in &shards {
        while let Err(error) = node.call_shard(shard, DeliverArtifacts {}).await {
            debug!(%run, %error, "cannot register artifacts, trying again");
            sleep(TRY_AGAIN).await;
        }
    }
}

shard_call! {
    /// Empties the outbox of a shard.
    struct DeliverArtifacts {};
}

impl ShardCall for DeliverArtifacts {
    const ACTION: &'static str = "register artifacts";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        // A new leader may not have applied all records yet.
        leader.read().await?;
        Box::pin(deliver(&leader)).await
    }
}

/// Sends the records of a run, and leaves them in the outbox.
async fn offer_all(leader: &Leader, run: &RunId) -> Result<(), EngineError> {
    if !stands_alone(&leader.node, &leader.shard) {
        return Ok(());
    }
    let (prefix, mut after) = (format!("{run}/"), None::<String>);
    loop {
        let page = Reader::local(&leader.shard).await?.entries::<Record>(
            &prefix,
            after.as_deref(),
            PAGE,
        )?;
        after = page.get(PAGE - 1).map(|it| it.name.clone());
        let calls = Vec::from_iter(
            page.into_iter()
                .map(|it| send(&leader.node, it.value, OfferArtifact)),
        );
        try_join_all(calls).await?;
        if after.is_none() {
            return Ok(());
        }
    }
}

async fn send<C: ShardCall>(
    node: &Node,
    Record(entry): Record,
    call: fn(Box<ArtifactEntry>) -> C,
) -> Result<(), EngineError> {
    let shard = node.shard_at(&ShardKey::artifact(&entry.name, &entry.id));
    let shard = shard.ok_or_else(|| codec("the shard of the artifact does not exist"))?;
    node.call_unless_lost(&shard, call(entry), node.timing().call)
        .await
        .map(drop)
}
