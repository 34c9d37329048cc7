//! Takes one backup, and deletes the old ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meson_artifacts::Store;
use meson_consensus::ShardId;
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use meson_protocol::backup::{FORMAT, MANIFEST, Manifest, Part, file_name, stored_name};

use super::copy::{CopyPart, failed, residency_of};
use crate::foundation::error::EngineError;
use crate::jobs::retention::backups::ReleaseBackups;
use crate::jobs::retention::ownership::own_stores;
use crate::routing::{Leader, Node};

/// The time for one part of one shard.
const COPY_WITHIN: Duration = Duration::from_secs(3_600);

/// Returns the stores of this cluster that answer.
async fn reachable(node: &Node) -> Result<Vec<Store>, EngineError> {
    Ok(own_stores(node).await?.into_iter().flatten().collect())
}

/// Also sets the shards that no store may have. The backup lacks them.
pub(super) async fn take(
    leader: &Leader,
    now: Timestamp,
    unplaced: &mut Vec<u16>,
) -> Result<(), EngineError> {
    let (node, taken_at) = (&leader.node, now.to_rfc3339());
    let (backup, topology) = (stored_name(&taken_at), node.topology());
    let shards = node.shards();
    let (mut digests, mut missing) = (BTreeMap::new(), BTreeSet::new());
    for &part in Part::of_format(FORMAT) {
        for shard in shards {
            let (backup, number) = (backup.clone(), shard.id().get());
            let copied = node.call_unless_lost(shard, CopyPart { backup, part }, COPY_WITHIN);
            match copied.await? {
                Some(digest) => drop(digests.insert((number, file_name(number, part)), digest)),
                None => drop(missing.insert(number)),
            }
        }
    }
    *unplaced = Vec::from_iter(missing);
    if unplaced.contains(&leader.shard.id().get()) {
        return Err(failed("each store is open to steps, or in another region"));
    }
    let count = topology.layout.shards();
    if node.topology().layout != topology.layout || shards.len() != usize::from(count) {
        return Err(failed("the groups of shards are changing"));
    }
    digests.retain(|(shard, _), _| !unplaced.contains(shard));
    let is_confined = |it: &u16| !residency_of(node, ShardId::new(*it)).is_anywhere();
    let members = node.consensus().members().borrow().clone();
    let manifest = Manifest {
        format: FORMAT,
        taken_at,
        shards: count,
        nodes: members.keys().map(|it| it.get()).collect(),
        version: Some(ClusterVersion::NEWEST.0),
        unconfirmed: Vec::new(),
        missing: unplaced.clone(),
        confined: (0..count).filter(is_confined).collect(),
        digests: digests.into_iter().map(|it| (it.0.1, it.1)).collect(),
    };
    let text = bytes::Bytes::from(serde_json::to_vec_pretty(&manifest).map_err(failed)?);
    // Another leader would have deleted the files of this backup.
    leader.read().await?;
    let mut stores = reachable(node).await?;
    stores.retain(|it| !it.is_closed());
    if stores.is_empty() {
        return Err(failed("no store answers"));
    }
    for store in stores {
        let written = store.blobs.write_backup(&backup, MANIFEST, text.clone());
        written.await.map_err(failed)?;
    }
    Ok(())
}

/// The files of each backup.
type Files<'a> = BTreeMap<&'a String, BTreeSet<&'a String>>;

/// Returns the newest finished backups. If they lack shards, also returns the newest of those with the most shards.
fn best(mut all: Files<'_>, keep: usize) -> impl Iterator<Item = &String> {
    all.retain(|_, files| files.iter().any(|it| *it == MANIFEST));
    let fullest = all.iter().max_by_key(|it| it.1.len()).map(|it| *it.0);
    all.into_keys().rev().take(keep).chain(fullest)
}

/// Deletes all backups but the [`best`] ones, and that from which the cluster was restored. Releases their checkpoints.
pub(super) async fn delete_old(node: &Node, keep: usize) -> Result<(), EngineError> {
    let (mut found, mut kept) = (Vec::new(), BTreeSet::new());
    let restorable = node.now().before(node.retention().idle_blobs);
    for store in reachable(node).await? {
        let marker = store.blobs.marker().await.map_err(failed)?;
        let origin = marker.and_then(|it| it.origin);
        let is_restorable = |at: &String| at.parse().is_ok_and(|at: Timestamp| at > restorable);
        kept.extend(origin.filter(is_restorable).map(|it| stored_name(&it)));
        let backups = store.blobs.backups().await.map_err(failed)?;
        found.extend(backups.into_iter().map(|it| (store.clone(), it.0, it.1)));
    }
    // Without a store, it is unknown which backups exist.
    if found.is_empty() {
        return Ok(());
    }
    let mut all = Files::new();
    for (_, backup, files) in &found {
        all.entry(backup).or_default().extend(files);
    }
    kept.extend(best(all, keep).cloned());
    for (store, backup, files) in found.iter().filter(|it| !kept.contains(&it.1)) {
        // The manifest goes first, so that the backup never looks complete without a file.
        for file in [MANIFEST]
            .into_iter()
            .chain(files.iter().map(String::as_str))
        {
            let deleted = store.blobs.delete_backup(backup, file).await;
            deleted.map_err(failed)?;
        }
    }
    let (call, limit) = (ReleaseBackups { kept }, node.timing().call);
    node.call_reachable(node.shards(), &call, limit).await?;
    Ok(())
}

#[test]
fn backups_without_a_shard_do_not_displace_the_last_whole_one() {
    let names = ["1", "2", "3", "4", "5"].map(str::to_owned);
    let files = [MANIFEST, "shard-0", "shard-1"].map(str::to_owned);
    let kept = |ranges: [std::ops::Range<usize>; 5]| {
        let all = ranges.map(|it| BTreeSet::from_iter(&files[it]));
        let kept = BTreeSet::from_iter(best(names.iter().zip(all).collect(), 2));
        String::from_iter(kept.into_iter().cloned())
    };
    assert_eq!(kept([0..3, 0..3, 0..3, 0..3, 1..3]), "34");
    assert_eq!(kept([0..3, 0..3, 0..2, 0..2, 0..2]), "245");
}
