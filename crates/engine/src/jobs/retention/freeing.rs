//! Serves `mesonctl store`: shows what uses the stores, and frees them without the grace periods.

use std::time::Duration;

use futures::future::try_join_all;
use meson_artifacts::{Collector, Freed, Store, Stores};
use meson_core::ids::RunId;
use meson_core::units::{self, Timestamp};
use meson_protocol::api::{StoreFreed, StoreHolder, StoreUsage};

use super::catalog::{SEARCH, Shards, failed};
use super::ownership::own_stores;
use super::search;
use crate::catalog::results;
use crate::foundation::error::EngineError;
use crate::foundation::options::Retention;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Largest assumed difference between the clocks of two coordinators.
const CLOCKS_APART: Duration = Duration::from_secs(60);
const MAX_ACTIVE_RUNS: usize = 100_000;

shard_call! {
    struct OldestActiveRun {} -> Option<(Timestamp, RunId)>;
}

impl ShardCall for OldestActiveRun {
    const ACTION: &'static str = SEARCH;

    async fn serve(self, leader: Leader) -> Result<Option<(Timestamp, RunId)>, EngineError> {
        let runs = leader.read().await?.active_runs(MAX_ACTIVE_RUNS)?;
        let runs = runs.ok_or_else(|| EngineError::Internal {
            action: SEARCH,
            reason: format!(
                "shard {} has too many active runs, or a damaged one",
                leader.shard.id()
            ),
        })?;
        Ok(runs.into_iter().min())
    }
}

pub(super) fn report(node: &Node, event: &str, Freed { objects, bytes }: Freed) {
    if objects > 0 {
        node.metrics().blobs_deleted.inc_by(objects);
        tracing::info!(blobs = objects, bytes, "{event}");
    }
}

/// Returns all stores, and those that this cluster owns.
async fn stores(node: &Node) -> Result<(&Stores, Vec<Store>), EngineError> {
    let own: Result<Vec<_>, _> = own_stores(node).await?.into_iter().collect();
    match (&node.options().stores, own.map_err(failed)?) {
        (Some(stores), own) if !own.is_empty() => Ok((stores, own)),
        _ => Err(EngineError::BadInput {
            action: SEARCH,
            reason: "this cluster owns no store".to_owned(),
            remedy: "send the request to the cluster that owns the store".to_owned(),
        }),
    }
}

pub(crate) async fn usage(node: &Node) -> Result<StoreUsage, EngineError> {
    let ((_, own), catalog) = (stores(node).await?, Shards::with_holders(node));
    let usage = Box::pin(meson_artifacts::usage(&own, &catalog, &catalog.scratch())).await;
    let usage = usage.map_err(failed)?;
    let holder = |((kind, name), bytes)| StoreHolder { kind, name, bytes };
    Ok(StoreUsage {
        used_bytes: usage.used,
        replaced_checkpoint_bytes: usage.replaced_checkpoints,
        unused_bytes: usage.unused,
        log_bytes: usage.logs,
        holders: usage.holders.into_iter().map(holder).collect(),
        local: None,
    })
}

/// Returns an age above which no active run has uploaded anything, and the run that has made it longer than `wanted`.
async fn safe_age(node: &Node, wanted: Duration) -> Result<(Duration, Option<RunId>), EngineError> {
    let calls = Vec::from_iter(
        node.shards()
            .iter()
            .map(|it| node.call_shard(it, OldestActiveRun {})),
    );
    let oldest = try_join_all(calls).await?.into_iter().flatten().min();
    let oldest = oldest.map(|(at, run)| (node.now().since(at).to_std() + CLOCKS_APART, run));
    let (longer, run) = oldest.filter(|it| it.0 > wanted).unzip();
    Ok((longer.unwrap_or(wanted), run))
}

/// Deletes all replaced checkpoints, and other unused data above this age.
pub(crate) async fn free(node: Node, older_than: Duration) -> Result<StoreFreed, EngineError> {
    let ((stores, own), catalog) = (stores(&node).await?, &Shards::all(&node));
    let (age, mut active_run) = safe_age(&node, older_than).await?;
    // On one machine, cached results do not expire, and no other command deletes them.
    if node.options().is_one_machine {
        for shard in node.shards() {
            results::delete_unused(&node, shard, Retention::default().artifacts).await?;
        }
    }
    // An unused definition keeps the files that it names. The first search marks it.
    let keep = units::Duration::from_secs(age.as_secs());
    for _ in 0..2 {
        Box::pin(search::run(&node, keep, None)).await?;
    }
    let scratch = &catalog.scratch();
    let collector = |store| Collector {
        store,
        stores,
        catalog,
        scratch,
    };
    let (mut freed, mut unused_bytes) = (Freed::default(), 0);
    for store in &own {
        // Before the survey, which then has all references of the other runs.
        let (age, run) = safe_age(&node, older_than).await?;
        let (here, unused) = Box::pin(collector(store).free_older_than(age))
            .await
            .map_err(failed)?;
        (unused_bytes, active_run) = (unused_bytes + unused, run.or(active_run));
        freed += here;
    }
    // A later store has labeled the copies of its checkpoints in an earlier one.
    for store in &own[..own.len() - 1] {
        let replaced = Box::pin(collector(store).replaced())
            .await
            .map_err(failed)?;
        freed += Box::pin(collector(store).free_checkpoints(replaced))
            .await
            .map_err(failed)?;
    }
    report(&node, "unused data freed", freed);
    Ok(StoreFreed {
        freed_bytes: freed.bytes,
        kept_bytes: unused_bytes.saturating_sub(freed.bytes),
        active_run: active_run.map(|it| it.to_string()),
    })
}
