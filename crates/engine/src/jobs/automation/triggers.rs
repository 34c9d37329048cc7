//! Reads the news of other shards, and the facts about an event.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meson_consensus::ShardId;
use meson_core::alias;
use meson_core::automation::news::{NewsEvent, NewsPage, Source};
use meson_core::automation::triggers::{Cause, EventFacts, Positions};
use meson_core::owner::{Owner, Owners};
use meson_core::trigger::depth;
use serde_json::json;

use crate::catalog::artifacts::FindArtifact;
use crate::catalog::news::ReadNews;
use crate::catalog::signals::ReadSignals;
use crate::catalog::{aliases, owners};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::codec;
use crate::routing::{Leader, Node};
use crate::runs::summary;

/// How long a new trigger waits for the position of a shard. An election is shorter.
const POSITION_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the present position in the news of each shard that is reachable.
pub(super) async fn positions(leader: &Leader) -> Result<Positions, EngineError> {
    let node = &leader.node;
    let read = node.shards().iter().map(|shard| async {
        let (after, wait) = (None, Duration::ZERO);
        let page = node.call_unless_lost(shard, ReadNews { after, wait }, POSITION_TIMEOUT);
        Some((shard.id().get(), page.await.ok()?.position))
    });
    Ok(join_all(read).await.into_iter().flatten().collect())
}

pub(super) async fn news(node: &Node, shard: u16, after: u64) -> Result<NewsPage, EngineError> {
    let shard = node.consensus().shard(ShardId::new(shard));
    let shard = shard.ok_or_else(|| codec("the shard of the news does not exist"))?;
    let (after, wait) = (Some(after), node.timing().long_poll);
    node.call_shard(&shard, ReadNews { after, wait }).await
}

pub(super) async fn facts(
    node: &Node,
    cause: &Cause,
    owner: Owner,
) -> Result<EventFacts, EngineError> {
    let (run, values) = match cause.news.event.clone() {
        NewsEvent::RunEnded { run, .. } => {
            let values = BTreeMap::from([("run_id".to_owned(), json!(run))]);
            (Some(run), Some(values))
        }
        NewsEvent::ArtifactStored { name, id, .. } => {
            let (producer, artifact) = (cause.trigger.producer(&owner), alias::artifact_of(&name));
            let found = if artifact == name {
                let call = FindArtifact {
                    name: name.clone(),
                    id: id.clone(),
                    owner: Some(producer.clone()),
                };
                node.call(&ShardKey::artifact(&name, &id), call)
                    .await?
                    .map(|it| (it.run, it.blob))
            } else {
                let mut moves = aliases::history(node, producer, &name).await?.into_iter();
                moves
                    .find(|it| it.id == id && it.at == cause.news.at)
                    .map(|it| (it.run, it.blob))
            };
            let parts = found.map(|(run, blob)| {
                let values = [
                    ("artifact_id".to_owned(), json!(id)),
                    (artifact.to_owned(), blob.to_value()),
                ];
                (run, BTreeMap::from(values))
            });
            parts.unzip()
        }
        NewsEvent::SignalSent { name, number, .. } => {
            let (key, after) = (ShardKey::signal(&name), number.saturating_sub(1));
            let found = node.call(&key, ReadSignals { name, after }).await?;
            let sent = found.into_iter().find(|it| it.number == number);
            (None, sent.map(|it| it.values))
        }
    };
    let source = match (&cause.news.source, run) {
        (None, Some(run)) => summary::find(node, &run).await?.map(|run| Source {
            depth: run.version.map(|_| depth(&run.tags)),
            owner: run.owner,
        }),
        (known, _) => known.clone(),
    };
    let owners = match &source {
        Some(source) if source.owner != owner => owners::from_leader(node).await?,
        _ => Owners::default(),
    };
    Ok(EventFacts {
        owner,
        source,
        owners,
        values,
    })
}
