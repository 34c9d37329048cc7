//! Calls that store and read bundles: the files next to a workflow's definition.
//!
//! A bundle is replicated state, so it is as safe as the run that needs it. It makes logs and snapshots larger, so
//! large data belongs in artifacts.
//!
//! | the bundle of | group of shards |
//! |---|---|
//! | a regional or a confined run | that of the run |
//! | a confined deployment | that of its runs |
//! | another run or deployment, and each one that was stored before cluster version 5 | the first group |
//!
//! An upload only guesses the group. A confined one goes to the store of its region, because no group may be confined yet.
//! [`keep`] then copies the bundle to its group. A digest names the content, so a reader can use any copy.
//!
//! A confined group also has bundles that are not confined. The upload of such a bundle leaves a [`receipt`] in that group.
//! Without one, [`keep`] treats a bundle there as confined. So the loss of a receipt or of an upload never releases code.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, TryStreamExt};
use meson_artifacts::Area;
use meson_consensus::Shard;
use meson_core::definition::Replication;
use meson_core::ids::RunId;
use meson_core::residency::Residency;

use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::{Command, Reader, Response, digest_of};
use crate::routing::{Leader, Node, ReadCall, ShardCall, on_replicas, shard_call};

/// Returns the shard for a bundle in the group with this index.
fn shard_for(node: &Cluster, group: usize, digest: &str) -> Result<Shard, EngineError> {
    let topology = node.topology();
    let layout = topology.widest();
    // Only the first group hashes the key with its prefix. Stored bundles depend on this difference.
    let id = match (1..layout.groups().len()).contains(&group) {
        true => layout.shard_in(group, digest.as_bytes()),
        false => topology.shard_of(&ShardKey::bundle(digest)),
    };
    node.consensus()
        .shard(id)
        .ok_or_else(|| EngineError::Unavailable {
            action: "find the files of the workflow",
            reason: format!("this coordinator has not opened shard {id} yet"),
        })
}

/// Returns the index of the group for the bundle of a run.
fn group_of(node: &Cluster, run: &RunId, is_confined: bool) -> usize {
    let topology = node.topology();
    let group = topology.widest().group_with(&ShardKey::run(run));
    match is_confined || topology.widest().groups()[group].replication == Replication::Regional {
        true => group,
        false => 0,
    }
}

/// Stores an upload that is not confined, for a run with an id like `run`. `None`: for a deployment.
pub(crate) async fn put(
    node: &Node,
    digest: &str,
    bytes: Bytes,
    run: Option<&RunId>,
) -> Result<(), EngineError> {
    let limits = *node.limits();
    if bytes.len() > limits.bundle_bytes {
        return Err(EngineError::TooLarge {
            what: "a bundle",
            bytes: bytes.len(),
            limit: limits.bundle_bytes,
            remedy: "remove data from the workflow's folder, and pass it to steps as artifacts",
        });
    }
    let found = digest_of(&bytes);
    if found != digest {
        return Err(EngineError::DigestMismatch {
            expected: digest.to_owned(),
            found,
        });
    }
    let mut group = 0;
    if let Some(run) = run {
        let near = group_of(node, run, false);
        // The caller may not have stated that its run is global. Such a run can do without that region.
        if !node.leaders().is_lost(&shard_for(node, near, digest)?) {
            group = near;
        }
    }
    add(node, group, digest, bytes).await?;
    if node.topology().confined.groups.contains_key(&group) {
        let receipt = receipt(node, digest);
        Box::pin(add(node, group, &digest_of(&receipt), receipt)).await?;
    }
    Ok(())
}

/// Returns the record that a bundle was uploaded without a residency. Callers cannot compute it. It is stored as a small
/// bundle, which the retention deletes when no upload or run has asked for it.
fn receipt(node: &Cluster, digest: &str) -> Bytes {
    Bytes::copy_from_slice(&node.secret().derive(&format!("not confined {digest}")))
}

async fn add(node: &Node, group: usize, digest: &str, bytes: Bytes) -> Result<(), EngineError> {
    let shard = shard_for(node, group, digest)?;
    match is_in(node, &shard, digest).await? {
        true => Ok(()),
        false => write(node, &shard, digest, bytes).await,
    }
}

async fn write(node: &Node, shard: &Shard, digest: &str, bytes: Bytes) -> Result<(), EngineError> {
    let length = bytes.len() as u64;
    let piece_bytes = node.limits().bundle_piece_bytes.max(1);
    let count = bytes.len().div_ceil(piece_bytes).max(1);
    let pieces = u32::try_from(count).map_err(|_| EngineError::Internal {
        action: PutBundlePiece::ACTION,
        reason: format!("it has {count} pieces"),
    })?;
    for index in 0..pieces {
        let from = index as usize * piece_bytes;
        let call = PutBundlePiece {
            digest: digest.to_owned(),
            bytes: length,
            pieces,
            index,
            piece: bytes.slice(from..(from + piece_bytes).min(bytes.len())),
        };
        node.call_shard(shard, call).await?;
    }
    Ok(())
}

/// The reason for which a run or a deployment has a bundle.
pub(crate) enum Claim {
    /// A client has named it. The steps use only pools in these regions.
    Named { pools: Residency },
    /// The run has it from its deployment or its caller, whose claim was checked.
    Inherited,
}

/// Makes sure that the group for `run` has a bundle, without the mark of the retention. `None`: the first group.
/// Fails if the bundle may be confined to fewer regions than `residency`.
///
/// With a residency, the caller must have confined that group.
pub(crate) async fn keep(
    node: &Node,
    digest: &str,
    run: Option<&RunId>,
    residency: &Residency,
    claim: &Claim,
) -> Result<(), EngineError> {
    let is_confined = !residency.is_anywhere();
    let of_run = run.map(|it| group_of(node, it, is_confined));
    let group = of_run.unwrap_or_default();
    let shard = shard_for(node, group, digest)?;
    let is_there = is_in(node, &shard, digest).await?;
    if is_there {
        let may_leave = match (claim, node.topology().confined.groups.get(&group)) {
            (Claim::Named { pools }, Some(regions)) => {
                !residency.is_within(regions) && !pools.is_within(regions)
            }
            _ => false,
        };
        if !may_leave {
            return Ok(());
        }
        let receipt = digest_of(&receipt(node, digest));
        if is_in(node, &shard_for(node, group, &receipt)?, &receipt).await? {
            return Ok(());
        }
    }
    let bytes = Box::pin(read_within(node, digest, residency, claim)).await?;
    match !is_there && (of_run.is_some() || !is_confined) {
        true => write(node, &shard, digest, bytes).await,
        false => Ok(()),
    }
}

/// Reads a bundle if an upload or a copy shows that it may be in all regions of a residency.
async fn read_within(
    node: &Node,
    digest: &str,
    residency: &Residency,
    claim: &Claim,
) -> Result<Bytes, EngineError> {
    let topology = node.topology();
    let is_open = |group: &usize| {
        let regions = topology.confined.groups.get(group);
        // A deployment may be older than the confinement of the first group.
        regions.is_none_or(|it| residency.is_within(it))
            || (*group == 0 && matches!(claim, Claim::Inherited))
    };
    let (open, narrower): (Vec<_>, Vec<_>) = (0..topology.layout.groups().len()).partition(is_open);
    let shards = |groups: &[usize], digest: &str| {
        Vec::from_iter(
            groups
                .iter()
                .filter_map(|it| shard_for(node, *it, digest).ok()),
        )
    };
    let uploaded = match residency.is_anywhere() {
        true => Ok(None),
        false => in_store(node, digest, Some(residency)).await,
    };
    if let Ok(Some(bytes)) = uploaded {
        return Ok(bytes);
    }
    let copied = in_shards(node, shards(&open, digest), digest).await;
    if let Ok(Some(bytes)) = copied {
        return Ok(bytes);
    }
    let receipt = digest_of(&receipt(node, digest));
    let released = in_shards(node, shards(&narrower, &receipt), &receipt).await;
    if matches!(released, Ok(Some(_))) {
        return read(node, digest).await;
    }
    // The proof may be in a place that does not answer.
    copied.and(released).and(uploaded)?;
    read(node, digest).await?;
    let wanted = match residency.is_anywhere() {
        true => "all regions".to_owned(),
        false => residency.to_string(),
    };
    Err(EngineError::BadInput {
        action: "use the files of the workflow",
        reason: format!("bundle {digest} may be confined, and no upload allows it in {wanted}"),
        remedy: "give the workflow the `residency` of these files; if they may leave their regions, upload them again for this workflow".to_owned(),
    })
}

/// Returns the nearest copy of a bundle.
pub(crate) async fn read(node: &Node, digest: &str) -> Result<Bytes, EngineError> {
    if let Some(bytes) = Box::pin(in_region(node, all_shards(node, digest), digest)).await? {
        return Ok(bytes);
    }
    let searches = vec![
        in_store(node, digest, None).boxed(),
        on_leaders(node, all_shards(node, digest), digest).boxed(),
    ];
    first_found(searches)
        .await?
        .ok_or_else(|| not_found(digest))
}

fn not_found(digest: &str) -> EngineError {
    EngineError::BundleNotFound {
        digest: digest.to_owned(),
    }
}

/// Returns whether the first group has a bundle.
pub(crate) async fn is_shared(node: &Node, digest: &str) -> Result<bool, EngineError> {
    is_in(node, &shard_for(node, 0, digest)?, digest).await
}

async fn is_in(node: &Node, shard: &Shard, digest: &str) -> Result<bool, EngineError> {
    let digest = digest.to_owned();
    node.call_shard(shard, HasBundle { digest }).await
}

/// The result of a search. An error: the bundle may be in a place that does not answer.
type Found = Result<Option<Bytes>, EngineError>;

/// Returns the shard for a bundle in each group.
fn all_shards(node: &Cluster, digest: &str) -> Vec<Shard> {
    let groups = 0..node.topology().layout.groups().len();
    Vec::from_iter(groups.filter_map(|it| shard_for(node, it, digest).ok()))
}

async fn in_shards(node: &Node, shards: Vec<Shard>, digest: &str) -> Found {
    match in_region(node, shards.clone(), digest).await? {
        None => on_leaders(node, shards, digest).await,
        found => Ok(found),
    }
}

/// Asks the replicas in this region, and then its leaders. The only group of a cluster counts as near.
async fn in_region(node: &Node, mut shards: Vec<Shard>, digest: &str) -> Found {
    if node.topology().layout.groups().len() == 1 {
        return on_leaders(node, shards, digest).await;
    }
    let call = ReadBundle {
        digest: digest.to_owned(),
    };
    shards.sort_by_cached_key(|it| !node.leaders().has_replica(it));
    for shard in &shards {
        if let Some(Some(bytes)) = node.read_stale(shard, &call).await {
            return Ok(Some(bytes));
        }
    }
    let own = node.regional_shards();
    shards.retain(|shard| own.iter().any(|it| it.id() == shard.id()));
    Ok(on_leaders(node, shards, digest).await.unwrap_or_default())
}

async fn on_leaders(node: &Node, shards: Vec<Shard>, digest: &str) -> Found {
    let mut searches = Vec::new();
    for shard in &shards {
        let call = ReadBundle {
            digest: digest.to_owned(),
        };
        searches.push(
            node.call_unless_lost(shard, call, node.timing().call)
                .boxed(),
        );
    }
    first_found(searches).await
}

async fn first_found(searches: Vec<BoxFuture<'_, Found>>) -> Found {
    let mut searches = FuturesUnordered::from_iter(searches);
    let mut result: Found = Ok(None);
    while let Some(found) = searches.next().await {
        match found {
            Ok(Some(_)) => return found,
            _ => result = result.and(found),
        }
    }
    result
}

/// Reads an upload in the stores. With `regions`, a confined one must allow each of them.
async fn in_store(node: &Cluster, digest: &str, regions: Option<&Residency>) -> Found {
    let has_regions = node.stores().iter().any(|it| !it.region.is_empty());
    let (Some(stores), Ok(digest), true) = (&node.options().stores, digest.parse(), has_regions)
    else {
        return Ok(None);
    };
    let found = stores
        .locate(stores.nearest(), "", &digest, &|area| {
            !Area(area).allows("")
                && regions.is_none_or(|all| {
                    !all.is_anywhere() && all.iter().all(|it| Area(area).allows(it))
                })
        })
        .await;
    let found = found.map_err(unreadable)?.map(|it| it.blob);
    let Some(found) = found.filter(|it| it.bytes <= node.limits().bundle_bytes as u64) else {
        return Ok(None);
    };
    let blocks: Vec<Bytes> = found
        .stream(0..found.bytes)
        .try_collect()
        .await
        .map_err(unreadable)?;
    Ok(Some(blocks.concat().into()))
}

pub(crate) fn unreadable(error: meson_artifacts::Error) -> EngineError {
    EngineError::Unavailable {
        action: "read the files of the workflow",
        reason: error.to_string(),
    }
}

shard_call! {
    pub(crate) struct PutBundlePiece {
        digest: String,
        /// Length of the whole bundle.
        bytes: u64,
        /// Number of pieces.
        pieces: u32,
        /// Number of this piece, from 0.
        index: u32,
        piece: Bytes,
    };
}

impl ShardCall for PutBundlePiece {
    const ACTION: &'static str = "store a bundle";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        leader.require_space(Self::ACTION)?;
        let expected = self.digest.clone();
        let command = Command::PutBundlePiece {
            digest: self.digest,
            bytes: self.bytes,
            pieces: self.pieces,
            index: self.index,
            piece: self.piece,
        };
        match leader.propose(&command).await? {
            Response::Done | Response::MorePieces { .. } => Ok(()),
            Response::DigestMismatch { found } => {
                Err(EngineError::DigestMismatch { expected, found })
            }
            other => Err(other.unexpected(Self::ACTION)),
        }
    }
}

shard_call! {
    pub(crate) struct ReadBundle as Bundle {
        pub(crate) digest: String,
    } -> Option<Bytes>;
}

on_replicas!(ReadBundle, action: "read a bundle", bulk: true);

impl ReadCall for ReadBundle {
    fn read(self, reader: &Reader, _: &Cluster) -> Result<Option<Bytes>, EngineError> {
        reader.bundle(&self.digest)
    }
}

shard_call! {
    /// Asks whether a bundle is stored. If it was about to be deleted, it is kept, because a run will
    /// use it.
    pub(crate) struct HasBundle {
        digest: String,
    } -> bool;
}

impl ShardCall for HasBundle {
    const ACTION: &'static str = "read a bundle";

    async fn serve(self, leader: Leader) -> Result<bool, EngineError> {
        {
            let reader = leader.read().await?;
            if !reader.is_idle(&self.digest)? {
                return reader.has_bundle(&self.digest);
            }
        }
        let command = Command::MarkIdle {
            at: leader.node.now(),
            idle: Vec::new(),
            used: vec![self.digest.clone()],
        };
        leader.commit(&command, "keep a bundle").await?;
        // It may have been deleted before this commit.
        leader.read().await?.has_bundle(&self.digest)
    }
}
