//! Prepares the store for a cluster whose state has gone back in time, through a restore or a recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use futures::future::join_all;
use meson_artifacts::{BlobStore, Digest, LogStore, Marker, Store};
use meson_consensus::{OfflineReplicas, ShardId};
use meson_core::ids::RunId;
use meson_core::units::Timestamp;
use meson_engine::{Layout, ShardKey, StoredState};
use meson_protocol::backup::Manifest;

use crate::claim::Claim;
use crate::config::{Config, ConfigError};
use crate::nodes::is_listening;
use crate::notes::Notes;
use crate::system;

/// The clocks of the store and of the machine that took a backup may differ by this much.
const CLOCKS_APART: Duration = Duration::from_secs(24 * 3_600);

/// Moves the stores from the nodes of a backup to those of `config`. `replicas` has all shards but the `skipped` ones. Returns the notes for this node.
pub(crate) async fn after_restore(
    config: &Config,
    layout: &Layout,
    (manifest, skipped): (&Manifest, &[u16]),
    replicas: &OfflineReplicas,
    force: bool,
) -> anyhow::Result<Notes> {
    let mut claim = Claim::new(config, config.open_stores()?)?;
    let id =
        StoredState::new(replicas.view(layout.shard_of(&ShardKey::cluster()))?).cluster_id()?;
    claim.notes = Notes {
        id,
        ..Notes::default()
    };
    let stores = claim.stores.clone();
    let markers = stores
        .ask_all(|it| async move { it.blobs.marker().await })
        .await;
    let is_any_up = markers.iter().any(Result::is_ok);
    for (store, marker) in stores.all().iter().zip(markers) {
        match marker {
            Err(error) if is_any_up => eprintln!(
                "warning: the {} was not taken over: {error}; its logs may show lost executions",
                store.name()
            ),
            last => {
                take_over(
                    &mut claim,
                    (store, last?),
                    config,
                    layout,
                    (manifest, skipped),
                    replicas,
                    force,
                )
                .await?
            }
        }
    }
    Ok(claim.notes)
}

/// Takes over one store, which has the marker `last`.
async fn take_over(
    claim: &mut Claim,
    (store, last): (&Store, Option<Marker>),
    config: &Config,
    layout: &Layout,
    (manifest, skipped): (&Manifest, &[u16]),
    replicas: &OfflineReplicas,
    force: bool,
) -> anyhow::Result<()> {
    if let Some(last) = last.as_ref().filter(|it| !claim.matches(it)) {
        eprintln!(
            "warning: the {} was not taken over: {}",
            store.name(),
            claim.foreign(last)
        );
        return Ok(());
    }
    // A backup of release 0.3 has no id. All nodes must choose the same one.
    let derived = || Digest::of(manifest.taken_at.as_bytes()).to_hex();
    claim
        .notes
        .id
        .get_or_insert_with(|| last.as_ref().map_or_else(derived, |it| it.id.clone()));

    let members = config.cluster.iter().flat_map(|it| &it.members);
    let mut nodes: BTreeMap<_, _> = members.map(|it| (it.id, it.http.clone())).collect();
    nodes.entry(config.node.id).or_default();
    let mut next = claim.marker(store, nodes, last.as_ref());
    let last = last.unwrap_or_default();
    // The backup does not know the nodes that joined later. An earlier restore has written the same addresses.
    let is_reused = |(node, url): &(&u64, &String)| {
        let wanted = next.nodes.get(node);
        !url.is_empty() && wanted.is_some_and(|it| !it.is_empty() && it != *url)
    };
    if let Some((node, url)) = last.nodes.iter().find(is_reused).filter(|_| !force) {
        return Err(ConfigError::Argument(format!(
            "node {node} was a member of the old cluster, at {url}; use node numbers that it never had; if an earlier restore has written that address, use --force"
        )).into());
    }
    next.origin = Some(manifest.taken_at.clone());
    let has_restored_peers = next.nodes.len() > 1 && last.nodes.keys().eq(next.nodes.keys());
    if let Some(origin) = &last.origin
        && has_restored_peers
        && last.origin != next.origin
        && !force
    {
        return Err(ConfigError::Argument(format!(
            "a node of this cluster was restored from the backup of {origin}, but this backup is of {}; restore the same backup on each node; to begin again with this one, delete the data folders of all new nodes, and use --force",
            manifest.taken_at
        )).into());
    }
    // The old cluster does not use a copy of its store.
    if last.store == next.store
        && let Some((node, url)) = running(&last).await
    {
        if last.nodes.keys().eq(next.nodes.keys()) {
            // The restore of another node has done the rest, and that node may have written new logs.
            return Ok(());
        }
        if !force {
            return Err(ConfigError::Argument(format!(
                "node {node} of the old cluster still answers at {url}; stop all old nodes, or try the backup with --drill; if another program has that address, use --force"
            )).into());
        }
    }
    let taken_at =
        SystemTime::UNIX_EPOCH + Duration::from_millis(manifest.taken_at.parse::<Timestamp>()?.0);
    let all = (0..layout.shards()).filter(|it| !skipped.contains(it));
    let all = all.map(ShardId::new).collect();
    // A shard without a leader is older than its backup.
    let since = if manifest.gaps().is_empty() {
        taken_at - CLOCKS_APART
    } else {
        SystemTime::UNIX_EPOCH
    };
    move_lost_logs(&store.blobs, layout, replicas, &all, since).await?;
    next.retired
        .extend(last.nodes.keys().chain(&manifest.nodes));
    next.retired.retain(|node| !next.nodes.contains_key(node));
    store.blobs.replace_marker(&next).await?;
    println!(
        "took over the store {}; nodes {:?} can no longer start",
        next.store,
        Vec::from_iter(&next.retired)
    );
    Ok(())
}

/// Returns a node in the marker that accepts connections.
async fn running(marker: &Marker) -> Option<(u64, &str)> {
    let tries = marker
        .nodes
        .iter()
        .map(|(node, url)| async move { is_listening(url).await.then_some((*node, url.as_str())) });
    join_all(tries).await.into_iter().flatten().next()
}

/// Moves away the logs of attempts that these shards do not know. Skips runs without any change since `since`.
pub(crate) async fn move_lost_logs(
    blobs: &BlobStore,
    layout: &Layout,
    replicas: &OfflineReplicas,
    shards: &BTreeSet<ShardId>,
    since: SystemTime,
) -> anyhow::Result<()> {
    let (logs, mut moved) = (LogStore::new(blobs), 0);
    let folder = format!("lost/{}", system::now().0);
    for run in logs
        .runs_since(since)
        .await?
        .iter()
        .filter_map(|it| it.parse::<RunId>().ok())
    {
        let shard = layout.shard_of(&ShardKey::run(&run));
        if shards.contains(&shard) {
            match StoredState::new(replicas.view(shard)?).attempts_with_logs(&run) {
                Ok(known) => moved += logs.move_unknown(run.as_str(), &known, &folder).await?,
                Err(error) => eprintln!("warning: cannot check the logs of {run}: {error}"),
            }
        }
    }
    if moved > 0 {
        println!(
            "attempts that are lost: {moved}; their logs are now in the folder {folder} of the store"
        );
    }
    Ok(())
}
