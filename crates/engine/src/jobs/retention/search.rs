//! Finds definitions, bundles, blobs and artifacts without a reference, and deletes them.
//!
//! ```text
//!   state of all shards ──► every digest in it ──► in use
//!   stored data that is not in use ──► marked as idle ──► idle for long enough: deleted
//! ```
//!
//! Shards are read one after the other while runs continue. So a reference can move from a part
//! that was not read yet to a part that was, and be missed. For this reason data is deleted only if
//! several searches over a longer time found no reference. A run that starts to use a definition or
//! a bundle removes its mark. A blob that is uploaded again counts as new.
//!
//! Each list in the store refers to its pieces. An upload skips a piece only if it has no mark, so the piece stays for the
//! whole idle time. The list of this upload exists long before. The upload of a project reads no marks, so each deletion
//! is also announced in the stores, and reads the lists again.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use meson_artifacts::{Digest, Store, Stores, while_announced};
use meson_consensus::{Shard, ShardId};
use meson_core::units::{self, Timestamp};

use super::earliest_now;
use super::ownership::own_stores;
use super::runs::Delete;
use crate::catalog::artifacts::ListArtifacts;
use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{ArtifactEntry, Command, Deletion, DigestPage, Reader};
use crate::routing::{Leader, Node, ReadCall, ShardCall, on_replicas, shard_call};

const SEARCH: &str = "search for unused data";

/// Digests in use that are kept in memory, with 50 bytes each. If there are more, the state is read
/// several times.
const IN_USE: usize = 1_000_000;
/// Digests or artifacts per command or call.
const BATCH: usize = 500;
/// Blobs per announcement of a deletion. An upload that needs one of them waits for all.
const ANNOUNCED: usize = 5_000;
/// Blobs that are deleted at a time.
const PARALLEL: usize = 16;
/// Largest assumed difference between the clocks of the object store and of the cluster.
const CLOCKS_APART: Duration = Duration::from_secs(3_600);
/// Bytes of state that one call searches for digests.
const PAGE_BYTES: usize = 4 << 20;

shard_call! {
    /// Stores since when definitions, bundles and blobs have no reference.
    pub(crate) struct MarkIdle {
        /// Digests without a reference.
        idle: Vec<String>,
        /// Digests that are in use again. Their marks are removed.
        used: Vec<String>,
    };
}

impl ShardCall for MarkIdle {
    const ACTION: &'static str = "mark unused data";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let Self { idle, used } = self;
        let at = leader.node.now();
        leader
            .commit(&Command::MarkIdle { at, idle, used }, Self::ACTION)
            .await
    }
}

shard_call! {
    /// Asks whether a blob is marked as idle. Needs cluster version 3.
    pub(crate) struct IsIdle {
        pub(crate) digest: String,
    } -> bool;
}

impl ShardCall for IsIdle {
    const ACTION: &'static str = "look up a piece";

    async fn serve(self, leader: Leader) -> Result<bool, EngineError> {
        leader.serve_read(self).await
    }
}

on_replicas!(IsIdle);

impl ReadCall for IsIdle {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<bool, EngineError> {
        reader.is_idle(&self.digest)
    }
}

shard_call! {
    /// Reads the digests in a part of a shard's state.
    pub(crate) struct ReadDigests as Digests {
        /// The first key to read. `None`: from the beginning.
        from: Option<Bytes>,
    } -> DigestPage;
}

impl ShardCall for ReadDigests {
    const ACTION: &'static str = SEARCH;
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<DigestPage, EngineError> {
        leader.read().await?.digests(self.from, PAGE_BYTES).await
    }
}

/// Searches all shards once.
pub(super) async fn run(node: &Node) -> Result<(), EngineError> {
    let mut from = Some(Digest::from_bytes([0; 32]));
    while let Some(first) = from {
        let mut found = Found::read(node, first, IN_USE).await?;
        let pieces = found.add_pieces(node).await;
        found.delete_artifacts(node).await?;
        found.delete_state(node).await?;
        pieces?;
        let own: Result<Vec<_>, _> = own_stores(node).await?.into_iter().collect();
        let own = own.map_err(failed)?;
        if let Some(stores) = node.options().stores.as_ref().filter(|_| !own.is_empty()) {
            found.delete_blobs(node, stores, &own).await?;
        }
        from = found.in_use.to;
    }
    Ok(())
}

/// The digests in use from `from` up to but not including `to`.
struct InUse {
    from: Digest,
    /// `None`: up to the last digest.
    to: Option<Digest>,
    limit: usize,
    /// The value is true if a run refers to the digest, and false if only artifacts do.
    digests: BTreeMap<Digest, bool>,
}

impl InUse {
    fn new(from: Digest, limit: usize) -> Self {
        Self {
            from,
            to: None,
            limit,
            digests: BTreeMap::new(),
        }
    }

    fn covers(&self, digest: &Digest) -> bool {
        *digest >= self.from && self.to.is_none_or(|to| *digest < to)
    }

    fn add(&mut self, digest: Digest, by_run: bool) {
        if !self.covers(&digest) {
            return;
        }
        match self.digests.entry(digest) {
            Entry::Occupied(mut known) => *known.get_mut() |= by_run,
            Entry::Vacant(new) => {
                new.insert(by_run);
            }
        }
        if self.digests.len() > self.limit {
            self.to = self.digests.pop_last().map(|(last, _)| last);
        }
    }

    fn contains(&self, digest: &Digest) -> bool {
        self.digests.contains_key(digest)
    }

    fn by_run(&self, digest: &Digest) -> bool {
        self.digests.get(digest).copied().unwrap_or_default()
    }
}

/// The digests in the state of all shards.
struct Found {
    in_use: InUse,
    /// Stored definitions and bundles.
    held: Vec<(ShardId, Digest)>,
    /// Digests that earlier searches marked as idle, and since when.
    idle: BTreeMap<(ShardId, Digest), Timestamp>,
    now: Timestamp,
}

/// Changes for one shard. They are sent in batches.
struct Changes<'n> {
    node: &'n Node,
    shard: Shard,
    idle: Vec<String>,
    used: Vec<String>,
    deleted: Vec<Deletion>,
}

impl<'n> Changes<'n> {
    fn new(node: &'n Node, shard: &Shard) -> Self {
        Self {
            node,
            shard: shard.clone(),
            idle: Vec::new(),
            used: Vec::new(),
            deleted: Vec::new(),
        }
    }

    async fn send_if_full(&mut self) -> Result<(), EngineError> {
        if self.idle.len() + self.used.len() + self.deleted.len() < BATCH {
            return Ok(());
        }
        self.send().await
    }

    async fn send(&mut self) -> Result<(), EngineError> {
        let (idle, used) = (
            std::mem::take(&mut self.idle),
            std::mem::take(&mut self.used),
        );
        if !idle.is_empty() || !used.is_empty() {
            let call = MarkIdle { idle, used };
            self.node.call_shard(&self.shard, call).await?;
        }
        let deleted = std::mem::take(&mut self.deleted);
        if !deleted.is_empty() {
            // The next search handles items that are in use again or did not fit into the command.
            self.node.call_shard(&self.shard, Delete(deleted)).await?;
        }
        Ok(())
    }
}

impl Found {
    async fn read(node: &Node, from: Digest, limit: usize) -> Result<Self, EngineError> {
        let mut found = Self {
            in_use: InUse::new(from, limit),
            held: Vec::new(),
            idle: BTreeMap::new(),
            now: earliest_now(node),
        };
        for shard in node.shards() {
            let mut from = None;
            loop {
                let page = node.call_shard(shard, ReadDigests { from }).await?;
                for digest in page.runs.iter() {
                    found.in_use.add(digest, true);
                }
                for digest in page.artifacts.iter() {
                    found.in_use.add(digest, false);
                }
                found
                    .held
                    .extend(page.held.iter().map(|digest| (shard.id(), digest)));
                for (digest, since) in page.idle {
                    found.idle.insert((shard.id(), digest), since);
                }
                from = page.next;
                if from.is_none() {
                    break;
                }
            }
        }
        Ok(found)
    }

    async fn add_pieces(&mut self, node: &Node) -> Result<(), EngineError> {
        for store in node.stores() {
            let mut lists = store.blobs.listed_pieces();
            while let Some(pieces) = lists.try_next().await.map_err(failed)? {
                pieces.into_iter().for_each(|it| self.in_use.add(it, false));
            }
        }
        Ok(())
    }

    /// Deletes old artifacts from the registry if no run refers to them. A run refers to the
    /// artifacts that it reused.
    async fn delete_artifacts(&self, node: &Node) -> Result<(), EngineError> {
        let Some(retention) = node.retention().artifacts else {
            return Ok(());
        };
        for shard in node.shards() {
            let mut changes = Changes::new(node, shard);
            let mut after = None;
            loop {
                let call = ListArtifacts {
                    name: None,
                    after,
                    limit: BATCH,
                };
                let page = node.call_shard(shard, call).await?;
                after = page.last().map(|last| (last.name.clone(), last.id.clone()));
                let whole = page.len() >= BATCH;
                for entry in page {
                    if !self.is_expired(&entry, retention) {
                        continue;
                    }
                    changes.deleted.push(Deletion::Artifact {
                        name: entry.name,
                        id: entry.id,
                        created_at: entry.created_at,
                        owner: entry.owner,
                    });
                    changes.send_if_full().await?;
                }
                if !whole {
                    break;
                }
            }
            changes.send().await?;
        }
        Ok(())
    }

    fn is_expired(&self, entry: &ArtifactEntry, retention: units::Duration) -> bool {
        let digest = entry.blob.digest.parse::<Digest>();
        self.now.since(entry.created_at) >= retention
            && digest.is_ok_and(|it| self.in_use.covers(&it) && !self.in_use.by_run(&it))
    }

    /// Marks and deletes definitions and bundles.
    async fn delete_state(&self, node: &Node) -> Result<(), EngineError> {
        let keep = node.options().retention.idle_state;
        for shard in node.shards() {
            let mut changes = Changes::new(node, shard);
            for (id, digest) in &self.held {
                if *id != shard.id() || !self.in_use.covers(digest) {
                    continue;
                }
                let name = digest.to_string();
                match (self.in_use.contains(digest), self.idle.get(&(*id, *digest))) {
                    (true, Some(_)) => changes.used.push(name),
                    (false, None) => changes.idle.push(name),
                    (false, Some(since)) if self.now.since(*since) >= keep => {
                        changes.deleted.push(Deletion::Idle { digest: name });
                    }
                    _ => {}
                }
                changes.send_if_full().await?;
            }
            changes.send().await?;
        }
        Ok(())
    }

    /// Marks and deletes blobs. The mark of a blob is in the same shard as a bundle with its digest.
    /// One mark counts for all stores.
    async fn delete_blobs(
        &self,
        node: &Node,
        stores: &Stores,
        own: &[Store],
    ) -> Result<(), EngineError> {
        let keep = node.retention().idle_blobs;
        let mut changes: BTreeMap<ShardId, Changes<'_>> = node
            .shards()
            .iter()
            .map(|shard| (shard.id(), Changes::new(node, shard)))
            .collect();
        // Marks without a blob are left if a search is interrupted. They are removed at the end.
        let mut marks = self.idle.clone();
        marks.retain(|(_, digest), _| self.in_use.covers(digest));
        for held in &self.held {
            marks.remove(held);
        }
        let mut expired = BTreeMap::<Digest, Expired>::new();
        let mut listed =
            futures::stream::iter(Vec::from_iter(own.iter().map(|it| it.blobs.list("")))).flatten();
        while let Some(blob) = listed.try_next().await.map_err(failed)? {
            // A second copy must not restore a mark that a new run has removed.
            if !self.in_use.covers(&blob.digest) || expired.contains_key(&blob.digest) {
                continue;
            }
            let name = blob.digest.to_string();
            let home = node.shard_of(&ShardKey::bundle(&name));
            let mark = marks.remove(&(home, blob.digest));
            let Some(changes) = changes.get_mut(&home) else {
                continue;
            };
            match (self.in_use.contains(&blob.digest), mark) {
                (true, Some(_)) => changes.used.push(name),
                (false, None) => changes.idle.push(name),
                (false, Some(since)) if self.now.since(since) >= keep => {
                    let unchanged_since =
                        time(since).checked_sub(CLOCKS_APART.min(keep.to_std() / 2));
                    let unchanged_since = unchanged_since.unwrap_or(SystemTime::UNIX_EPOCH);
                    expired.insert(
                        blob.digest,
                        Expired {
                            digest: blob.digest,
                            bytes: blob.bytes,
                            home,
                            unchanged_since,
                        },
                    );
                }
                _ => {}
            }
            changes.send_if_full().await?;
        }
        let expired = Vec::from_iter(expired.into_values());
        for batch in expired.chunks(ANNOUNCED) {
            let digests = BTreeSet::from_iter(batch.iter().map(|it| it.digest));
            let work = Box::pin(delete_unlisted(node, stores, own, batch));
            Box::pin(while_announced(own, &digests, work))
                .await
                .map_err(failed)?
                .map_err(failed)?;
        }
        // If a blob was uploaded again and so not deleted, the next search marks it again.
        marks.extend(expired.iter().map(|it| ((it.home, it.digest), self.now)));
        for ((shard, digest), _) in marks {
            if let Some(changes) = changes.get_mut(&shard) {
                changes.deleted.push(Deletion::Idle {
                    digest: digest.to_string(),
                });
                changes.send_if_full().await?;
            }
        }
        for changes in changes.values_mut() {
            changes.send().await?;
        }
        Ok(())
    }
}

/// A blob that was idle for long enough.
struct Expired {
    digest: Digest,
    bytes: u64,
    /// The shard with its mark.
    home: ShardId,
    unchanged_since: SystemTime,
}

/// Deletes these blobs, unless a new list or a new upload needs them.
async fn delete_unlisted(
    node: &Node,
    stores: &Stores,
    own: &[Store],
    blobs: &[Expired],
) -> Result<(), meson_artifacts::Error> {
    let mut unlisted = BTreeMap::from_iter(blobs.iter().map(|it| (it.digest, it)));
    for store in node.stores() {
        let mut lists = store.blobs.listed_pieces();
        while let Some(pieces) = lists.try_next().await? {
            for piece in pieces {
                unlisted.remove(&piece);
            }
        }
    }
    let (unlisted, mut deleted, mut bytes) = (Vec::from_iter(unlisted.into_values()), 0_u64, 0_u64);
    for batch in unlisted.chunks(PARALLEL) {
        let deletions = Vec::from_iter(
            batch
                .iter()
                .map(|it| stores.delete_unchanged(own, &it.digest, it.unchanged_since)),
        );
        for (is_deleted, blob) in join_all(deletions).await.into_iter().zip(batch) {
            if is_deleted? {
                (deleted, bytes) = (deleted + 1, bytes + blob.bytes);
            }
        }
    }
    if deleted > 0 {
        node.metrics().blobs_deleted.inc_by(deleted);
        tracing::info!(blobs = deleted, bytes, "unused blobs deleted");
    }
    Ok(())
}

pub(super) fn failed(error: meson_artifacts::Error) -> EngineError {
    EngineError::Unavailable {
        action: SEARCH,
        reason: error.to_string(),
    }
}

fn time(at: Timestamp) -> SystemTime {
    SystemTime::UNIX_EPOCH + units::Duration(at.0).to_std()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limited_set_contains_the_smallest_digests() {
        let digest = |n: u8| Digest::from_bytes([n; 32]);
        let mut set = InUse::new(digest(2), 3);
        for n in [9, 1, 4, 7, 3, 9, 8] {
            set.add(digest(n), n == 4);
        }
        assert_eq!(set.to, Some(digest(8)));
        for (n, covered, contained) in [
            (1, false, false),
            (2, true, false),
            (3, true, true),
            (7, true, true),
            (8, false, false),
            (9, false, false),
        ] {
            let digest = digest(n);
            assert_eq!(
                (set.covers(&digest), set.contains(&digest)),
                (covered, contained),
                "{n}"
            );
        }
        set.add(digest(3), true);
        assert!(set.by_run(&digest(3)) && set.by_run(&digest(4)) && !set.by_run(&digest(7)));
    }
}
