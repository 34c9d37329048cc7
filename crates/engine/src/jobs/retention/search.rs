//! Finds definitions, bundles and artifacts without a reference, and deletes them from the state.
//!
//! ```text
//!   state of all shards ──► every digest in it ──► in use
//!   stored data that is not in use ──► marked as idle ──► idle for long enough: deleted
//! ```
//!
//! Shards are read one after the other while runs continue. So a reference can move from a part
//! that was not read yet to a part that was, and be missed. For this reason data is deleted only if
//! several searches found no reference. A run that starts to use a definition or a bundle removes its mark.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt;
use meson_artifacts::{Digest, Spill};
use meson_consensus::ShardId;
use meson_core::units::{Duration, Timestamp};
use serde::{Deserialize, Serialize};

use super::catalog::{BATCH, MarkIdle, Shards, failed};
use super::runs::Delete;
use crate::catalog::artifacts::ListArtifacts;
use crate::foundation::error::EngineError;
use crate::machine::Deletion;
use crate::routing::Node;

/// What the state has for a digest. The numbers are those of shards.
#[derive(Clone, Serialize, Deserialize)]
enum Item {
    /// A definition or a bundle.
    Held(u16),
    Mark(u16, Timestamp),
    /// An artifact that is old enough to be deleted.
    Expired(u16, Box<Deletion>),
    /// A run or a definition refers to it. A run also refers to the artifacts that it has reused.
    ByRun,
    ByArtifact,
}

#[derive(Default)]
struct Known {
    held: BTreeSet<u16>,
    marks: BTreeMap<u16, Timestamp>,
    expired: Vec<(u16, Deletion)>,
    is_of_run: bool,
    is_used: bool,
}

/// The changes for one shard.
#[derive(Default)]
struct Changes {
    idle: Vec<String>,
    used: Vec<String>,
    deleted: Vec<Deletion>,
}

/// Searches all shards once. Deletes the definitions and bundles that have been idle for the time `keep`, and the artifacts above
/// the age `artifacts`.
pub(super) async fn run(
    node: &Node,
    keep: Duration,
    artifacts: Option<Duration>,
) -> Result<(), EngineError> {
    let (shards, now) = (Shards::all(node), node.now());
    let (mut stored, mut references) =
        (Spill::new(&shards.scratch()), Spill::new(&shards.scratch()));
    if let Some(retention) = artifacts {
        add_artifacts(node, now, retention, &mut stored).await?;
    }
    let mut pages = shards.digests();
    while let Some((shard, page)) = pages.try_next().await? {
        let held = page.held.iter().map(|it| (it, Item::Held(shard.get())));
        let marks = page
            .idle
            .iter()
            .map(|(digest, since)| (*digest, Item::Mark(shard.get(), *since)));
        for (digest, item) in Vec::from_iter(held.chain(marks)) {
            stored.push(digest, item).await.map_err(failed)?;
        }
        for (digests, item) in [(page.runs, Item::ByRun), (page.artifacts, Item::ByArtifact)] {
            for digest in Vec::from_iter(digests.iter()) {
                references
                    .push(digest, item.clone())
                    .await
                    .map_err(failed)?;
            }
        }
    }
    let mut changes = BTreeMap::<u16, Changes>::new();
    for part in 0..=u8::MAX {
        let mut all = BTreeMap::<Digest, Known>::new();
        let read = stored.read(part, |digest, item| {
            all.entry(digest).or_default().add(item)
        });
        read.await.map_err(failed)?;
        let add = |digest, item| all.get_mut(&digest).map_or((), |it| it.add(item));
        references.read(part, add).await.map_err(failed)?;
        for (digest, known) in all {
            known.decide(
                digest,
                shards.home(&digest).get(),
                now.before(keep),
                &mut changes,
            );
        }
        let count = |it: &Changes| it.idle.len() + it.used.len() + it.deleted.len();
        let due =
            Vec::from_iter(changes.extract_if(.., |_, it| part == u8::MAX || count(it) >= BATCH));
        for (shard, changes) in due {
            send(node, ShardId::new(shard), changes).await?;
        }
    }
    Ok(())
}

impl Known {
    fn add(&mut self, item: Item) {
        match item {
            Item::Held(shard) => drop(self.held.insert(shard)),
            Item::Mark(shard, since) => self.marks.extend([(shard, since)]),
            Item::Expired(shard, deletion) => self.expired.push((shard, *deletion)),
            Item::ByRun => (self.is_of_run, self.is_used) = (true, true),
            Item::ByArtifact => self.is_used = true,
        }
    }

    /// A mark in the shard `home` belongs to a blob, unless that shard holds a bundle with its digest.
    fn decide(
        mut self,
        digest: Digest,
        home: u16,
        expired_at: Timestamp,
        changes: &mut BTreeMap<u16, Changes>,
    ) {
        for (shard, deletion) in self.expired.into_iter().filter(|_| !self.is_of_run) {
            changes.entry(shard).or_default().deleted.push(deletion);
        }
        for shard in self.held {
            let (changes, digest) = (changes.entry(shard).or_default(), digest.to_string());
            match (self.is_used, self.marks.remove(&shard)) {
                (true, Some(_)) => changes.used.push(digest),
                (false, None) => changes.idle.push(digest),
                (false, Some(since)) if since <= expired_at => {
                    changes.deleted.push(Deletion::Idle { digest })
                }
                _ => {}
            }
        }
        for shard in self.marks.into_keys().filter(|it| *it != home) {
            changes
                .entry(shard)
                .or_default()
                .used
                .push(digest.to_string());
        }
    }
}

async fn add_artifacts(
    node: &Node,
    now: Timestamp,
    retention: Duration,
    items: &mut Spill<Item>,
) -> Result<(), EngineError> {
    for shard in node.shards() {
        let mut after = None;
        loop {
            let call = ListArtifacts {
                name: None,
                after,
                limit: BATCH,
            };
            let page = node.call_shard(shard, call).await?;
            after = page.last().map(|last| (last.name.clone(), last.id.clone()));
            let is_last = page.len() < BATCH;
            for entry in page {
                let is_expired = now.since(entry.created_at) >= retention;
                let Some(digest) = entry.blob.digest.parse().ok().filter(|_| is_expired) else {
                    continue;
                };
                let deletion = Deletion::Artifact {
                    name: entry.name,
                    id: entry.id,
                    created_at: entry.created_at,
                    owner: entry.owner,
                };
                let item = Item::Expired(shard.id().get(), Box::new(deletion));
                items.push(digest, item).await.map_err(failed)?;
            }
            if is_last {
                break;
            }
        }
    }
    Ok(())
}

async fn send(node: &Node, shard: ShardId, mut changes: Changes) -> Result<(), EngineError> {
    fn some<T>(all: &mut Vec<T>) -> Vec<T> {
        all.split_off(all.len().saturating_sub(BATCH))
    }
    let Some(shard) = node.consensus().shard(shard) else {
        return Ok(());
    };
    while !changes.idle.is_empty() || !changes.used.is_empty() {
        let (idle, used) = (some(&mut changes.idle), some(&mut changes.used));
        node.call_shard(&shard, MarkIdle { idle, used }).await?;
    }
    while !changes.deleted.is_empty() {
        // The next search handles items that are in use again or did not fit into the command.
        node.call_shard(&shard, Delete(some(&mut changes.deleted)))
            .await?;
    }
    Ok(())
}
