//! Deletes unused data without the grace period of [`search`](super::search).
//!
//! ```text
//!   survey ──► announce the garbage ──► survey again ──► delete what is garbage in both: lists first
//! ```
//!
//! The second survey finds new lists, and references that have moved between shards during the first one. A blob between its
//! upload and its commit has no reference. But it has no label as a checkpoint yet, and it is younger than its active run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use meson_artifacts::{Digest, Store, while_announced};
use meson_consensus::Shard;
use meson_core::ids::RunId;
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use meson_protocol::api::{StoreFreed, StoreUsage};

use super::ownership::own_stores;
use super::search::failed;
use super::survey::Survey;
use crate::foundation::error::EngineError;
use crate::machine::{Holder, HolderPage, require};
use crate::routing::{Leader, Node, ShardCall, shard_call};

const ACTION: &str = "search for unused data";
/// Largest assumed difference between the clocks of two coordinators.
const CLOCKS_APART: Duration = Duration::from_secs(60);
const MAX_ACTIVE_RUNS: usize = 100_000;
/// Objects that are deleted at a time.
const PARALLEL: usize = 16;

shard_call! {
    /// Needs cluster version 4.
    struct ReadHolders {
        from: Option<Bytes>,
    } -> HolderPage;
}

impl ShardCall for ReadHolders {
    const ACTION: &'static str = ACTION;
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<HolderPage, EngineError> {
        leader.read().await?.holders(self.from, "").await
    }
}

shard_call! {
    /// Needs cluster version 4.
    struct OldestActiveRun {} -> Option<(Timestamp, RunId)>;
}

impl ShardCall for OldestActiveRun {
    const ACTION: &'static str = ACTION;

    async fn serve(self, leader: Leader) -> Result<Option<(Timestamp, RunId)>, EngineError> {
        let runs = leader.read().await?.active_runs(MAX_ACTIVE_RUNS)?;
        let runs = runs.ok_or_else(|| EngineError::Internal {
            action: ACTION,
            reason: format!(
                "shard {} has too many active runs, or a damaged one",
                leader.shard.id()
            ),
        })?;
        Ok(runs.into_iter().min())
    }
}

/// The data to delete.
pub(crate) enum Scope {
    /// Those of these checkpoints that are replaced.
    Checkpoints(BTreeSet<Digest>),
    /// All replaced checkpoints, and other unused files above this age.
    OlderThan(Duration),
}

/// Returns the stores of this cluster. Fails before cluster version 4, whose coordinators are the first that read announcements.
pub(super) async fn stores(node: &Node) -> Result<Vec<Store>, EngineError> {
    for shard in node.shards() {
        require(shard, ClusterVersion::CHECKPOINT_RETENTION).await?;
    }
    let own: Result<Vec<_>, _> = own_stores(node).await?.into_iter().collect();
    let own = own.map_err(failed)?;
    if own.is_empty() {
        return Err(EngineError::BadInput {
            action: ACTION,
            reason: "this cluster owns no store".to_owned(),
            remedy: "send the request to the cluster that owns the store".to_owned(),
        });
    }
    Ok(own)
}

/// Returns the references to these digests in all shards.
pub(super) async fn holders(
    node: &Node,
    wanted: &BTreeSet<Digest>,
) -> Result<BTreeMap<Holder, BTreeSet<Digest>>, EngineError> {
    let mut holders: BTreeMap<Holder, BTreeSet<Digest>> = BTreeMap::new();
    let shards = node.shards();
    // The leaders may be in other regions.
    let pages = Vec::from_iter(shards.iter().map(|it| holders_in(node, it, wanted)));
    for (holder, found) in try_join_all(pages).await?.into_iter().flatten() {
        holders.entry(holder).or_default().extend(found);
    }
    // Other coordinators may already use new shards.
    if shards.len() < usize::from(node.topology().widest().shards()) {
        return Err(EngineError::Unavailable {
            action: ACTION,
            reason: "the cluster is adding shards".to_owned(),
        });
    }
    Ok(holders)
}

async fn holders_in(
    node: &Node,
    shard: &Shard,
    wanted: &BTreeSet<Digest>,
) -> Result<Vec<(Holder, Vec<Digest>)>, EngineError> {
    let (mut holders, mut from) = (Vec::new(), None);
    loop {
        let page = node.call_shard(shard, ReadHolders { from }).await?;
        for (holder, digests) in page.holders {
            let found = Vec::from_iter(digests.iter().filter(|it| wanted.contains(it)));
            holders.extend((!found.is_empty()).then_some((holder, found)));
        }
        from = page.next;
        if from.is_none() {
            return Ok(holders);
        }
    }
}

/// Reads the stores before the state, so that each label is older than the references.
async fn survey(node: &Node, stores: &[Store]) -> Result<Survey, EngineError> {
    let mut survey = Survey::default();
    for (index, store) in stores.iter().enumerate() {
        for object in store.blobs.inventory().await.map_err(failed)? {
            survey
                .objects
                .entry(object.digest)
                .or_default()
                .push((index, object));
        }
    }
    survey.holders = holders(node, &survey.objects.keys().copied().collect()).await?;
    Ok(survey)
}

pub(crate) async fn usage(node: &Node) -> Result<StoreUsage, EngineError> {
    let (stores, mut logs) = (stores(node).await?, 0);
    for store in &stores {
        logs += store.blobs.log_bytes().await.map_err(failed)?;
    }
    Ok(survey(node, &stores).await?.usage(logs))
}

/// A survey with its unused blobs.
struct Finding {
    survey: Survey,
    unused: BTreeSet<Digest>,
    active_run: Option<RunId>,
}

async fn find(node: &Node, stores: &[Store], scope: &Scope) -> Result<Finding, EngineError> {
    // Before the survey, which then has all references of the other runs.
    let mut active = Vec::new();
    if let Scope::OlderThan(_) = scope {
        let calls = Vec::from_iter(
            node.shards()
                .iter()
                .map(|it| node.call_shard(it, OldestActiveRun {})),
        );
        active.extend(try_join_all(calls).await?.into_iter().flatten());
    }
    let survey = survey(node, stores).await?;
    let (unused, active_run) = match scope {
        Scope::Checkpoints(only) => (&survey.unused(None) & only, None),
        Scope::OlderThan(age) => {
            let oldest = active.into_iter().min();
            let oldest =
                oldest.map(|(at, run)| (node.now().since(at).to_std() + CLOCKS_APART, run));
            let (longer, run) = oldest.filter(|it| it.0 > *age).unzip();
            (survey.unused(longer.or(Some(*age))), run)
        }
    };
    Ok(Finding {
        survey,
        unused,
        active_run,
    })
}

pub(crate) async fn free(node: Node, scope: Scope) -> Result<StoreFreed, EngineError> {
    let stores = stores(&node).await?;
    let Finding {
        survey,
        unused,
        active_run,
    } = find(&node, &stores, &scope).await?;
    let (announced, bytes) = (survey.garbage(&unused), survey.bytes_without_reference());
    drop(survey);
    let mut freed_bytes = 0;
    if !announced.is_empty() {
        let work = Box::pin(async {
            let second = find(&node, &stores, &scope).await?;
            let garbage = &second.survey.garbage(&(&second.unused & &announced)) & &announced;
            delete(&node, &stores, second.survey, &garbage).await
        });
        freed_bytes = while_announced(&stores, &announced, work)
            .await
            .map_err(failed)??;
        tracing::info!(bytes = freed_bytes, "unused data freed");
    }
    Ok(StoreFreed {
        freed_bytes,
        kept_bytes: bytes.saturating_sub(freed_bytes),
        active_run: active_run.map(|it| it.to_string()),
    })
}

/// Returns the deleted bytes. After an interruption, no list lacks a piece.
async fn delete(
    node: &Node,
    stores: &[Store],
    mut survey: Survey,
    garbage: &BTreeSet<Digest>,
) -> Result<u64, EngineError> {
    survey.objects.retain(|digest, _| garbage.contains(digest));
    let (others, lists): (Vec<_>, Vec<_>) = survey
        .objects
        .into_values()
        .flatten()
        .partition(|it| it.1.pieces.is_empty());
    let (mut bytes, mut needed) = (0, BTreeSet::<Digest>::new());
    for mut objects in [lists, others] {
        objects.retain(|it| !needed.contains(&it.1.digest));
        for batch in objects.chunks(PARALLEL) {
            let deletions = Vec::from_iter(
                batch
                    .iter()
                    .map(|(store, it)| stores[*store].blobs.delete_object(it)),
            );
            for (is_deleted, (_, object)) in join_all(deletions).await.into_iter().zip(batch) {
                if is_deleted.map_err(failed)? {
                    bytes += object.bytes;
                    node.metrics().blobs_deleted.inc();
                } else {
                    needed.extend(&object.pieces);
                }
            }
        }
    }
    Ok(bytes)
}
