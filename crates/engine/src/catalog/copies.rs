//! The files that global state names are in two stores, as far as their residency allows.
//!
//! * A global run waits for the copies before it refers to a file: see [`Copier`].
//! * Promotions and deployments make them [`before_commit`]. If that fails, they continue, as with one store.
//! * `jobs::copies` finds and reports all others, and calls [`make_up`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt};
use meson_artifacts::bundle::chunks_of;
use meson_artifacts::{Area, Digest, Shortage, SingleCopy, Stores};
use meson_consensus::Shard;
use meson_core::definition::{Definition, Replication};
use meson_core::expression::ArtifactRef;
use meson_core::run::RunHeader;
use serde_json::Value;
use tokio::time::timeout;

use super::bundles;
use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::digests_in;
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Files that are copied at a time.
pub(crate) const PARALLEL: usize = 16;
const IN_PROGRESS: &str = "the copy is still in progress";

/// Copies files for one run.
#[derive(Clone)]
pub(crate) struct Copier {
    node: Cluster,
    stores: Stores,
    area: String,
}

/// Returns the stored files in parameters or outputs.
pub(crate) fn files_in(values: &BTreeMap<String, Value>) -> BTreeSet<Digest> {
    files_in_json(&serde_json::to_vec(values).unwrap_or_default())
}

/// Does the same for any JSON, also with references inside of expressions. Leaves out other digests, like that of an image:
/// a search for them would fail while any store is down.
pub(crate) fn files_in_json(json: &[u8]) -> BTreeSet<Digest> {
    let references = memchr::memmem::find_iter(json, ArtifactRef::KEY);
    // A script can have a variable with the same name. Only a key has a colon after its quotes.
    let is_key = |at: &usize| {
        let mut rest = json[at + ArtifactRef::KEY.len()..].iter();
        rest.find(|&it| !b"\\\"' ".contains(it)) == Some(&b':')
    };
    references
        .filter(is_key)
        .filter_map(|at| digests_in(&json[at..]).next())
        .collect()
}

/// Returns the stores, if there is a place for second copies.
pub(crate) fn several_stores(node: &Cluster) -> Option<&Stores> {
    node.options().stores.as_ref().filter(|it| it.are_several())
}

/// Returns the blob of a confined bundle, or that of a large project with its chunks. Empty: the bundle is only replicated state.
pub(crate) async fn files_of_bundle(node: &Node, bundle: &str) -> Result<Vec<Digest>, EngineError> {
    let (Some(stores), Ok(digest)) = (several_stores(node), bundle.parse::<Digest>()) else {
        return Ok(Vec::new());
    };
    let stored = Box::pin(stores.locate(stores.nearest(), "", &digest, &|_| true)).await;
    if matches!(stored, Ok(Some(_))) {
        return Ok(vec![digest]);
    }
    match Box::pin(bundles::read(node, bundle)).await {
        Ok(bytes) => Ok(chunks_of(&bytes)),
        Err(EngineError::BundleNotFound { .. }) => Ok(vec![digest]),
        Err(error) => Err(error),
    }
}

/// Copies the files and the code that a commit is about to name. If a copy fails, the job makes it after the commit.
pub(crate) async fn before_commit(node: &Node, mut files: BTreeSet<Digest>, bundle: Option<&str>) {
    if several_stores(node).is_none() {
        return;
    }
    if let Some(bundle) = bundle {
        files.extend(
            Box::pin(files_of_bundle(node, bundle))
                .await
                .unwrap_or_default(),
        );
    }
    if let Err(cause) = Box::pin(make_up(node, files)).await {
        tracing::debug!(%cause, "a second copy follows after the commit");
    }
}

/// Does the same while a client waits. The copy of a large file continues after the response.
pub(crate) async fn before_response(node: &Node, files: BTreeSet<Digest>, bundle: Option<&str>) {
    let _ = timeout(
        node.timing().call / 2,
        Box::pin(before_commit(node, files, bundle)),
    )
    .await;
}

/// Makes the missing copies of files. Tries all files, and returns the cause of the first failure.
pub(crate) async fn make_up(node: &Node, files: BTreeSet<Digest>) -> Result<(), String> {
    let Some(stores) = several_stores(node) else {
        return Ok(());
    };
    let copy = |file: Digest| async move {
        let mut result = Ok::<(), String>(());
        for shortage in shortages(stores, file).await? {
            result = result.and(Box::pin(copy_within_residency(node, stores, shortage)).await);
        }
        result
    };
    let results: Vec<Result<(), String>> = futures::stream::iter(files)
        .map(copy)
        .buffer_unordered(PARALLEL)
        .collect()
        .await;
    results.into_iter().collect()
}

async fn shortages(stores: &Stores, file: Digest) -> Result<Vec<Shortage>, String> {
    let found = Box::pin(stores.shortages(&file)).await;
    Ok(found.map_err(|it| it.to_string())?.unwrap_or_default())
}

/// The bytes pass through the coordinator that copies them. So for a confined file, that must be one in its regions.
async fn copy_within_residency(
    node: &Node,
    stores: &Stores,
    shortage: Shortage,
) -> Result<(), String> {
    if Area(&shortage.area).allows(&node.options().region) {
        return Box::pin(stores.make_up(&shortage))
            .await
            .map_err(|it| it.to_string());
    }
    let shard = led_within(node, Area(&shortage.area)).map_err(|it| it.to_string())?;
    let call = CopyConfined {
        file: shortage.digest,
    };
    let copied = Box::pin(node.call_shard(&shard, call)).await;
    copied.map_err(|it| it.to_string())?.map_or(Ok(()), Err)
}

/// Returns a shard whose leader is in one of the regions of an area.
fn led_within(node: &Cluster, area: Area<'_>) -> Result<Shard, EngineError> {
    let is_within = |shard: &&Shard| {
        let leader = node
            .leaders()
            .of(shard)
            .and_then(|it| node.reported_state(it));
        leader.is_some_and(|it| area.allows(&it.region))
    };
    node.shards()
        .iter()
        .find(is_within)
        .cloned()
        .ok_or_else(|| EngineError::Unavailable {
            action: CopyConfined::ACTION,
            reason: "no coordinator in its regions leads a shard".to_owned(),
        })
}

shard_call! {
    /// Makes the missing copies of a file in the areas that allow the leader's region. Returns the cause of a failure.
    struct CopyConfined {
        file: Digest,
    } -> Option<String>;
}

impl ShardCall for CopyConfined {
    const ACTION: &'static str = "copy a confined file";

    async fn serve(self, leader: Leader) -> Result<Option<String>, EngineError> {
        let node = &leader.node;
        let copy = async {
            let stores = several_stores(node).ok_or("a coordinator has only one store")?;
            for shortage in shortages(stores, self.file).await? {
                if Area(&shortage.area).allows(&node.options().region) {
                    Box::pin(stores.make_up(&shortage))
                        .await
                        .map_err(|it| it.to_string())?;
                }
            }
            Ok::<(), String>(())
        };
        Ok(
            match timeout(node.timing().call / 2, Box::pin(copy)).await {
                Ok(copied) => copied.err(),
                Err(_) => Some(IN_PROGRESS.to_owned()),
            },
        )
    }
}

impl Copier {
    /// Returns `None` if the run needs no copies. A called workflow is as global as the shards that it shares with its caller.
    pub(crate) fn of(node: &Cluster, definition: &Definition, header: &RunHeader) -> Option<Self> {
        let stores = several_stores(node)?;
        let replication = match header.parent {
            Some(_) => {
                node.topology()
                    .group(node.shard_of(&ShardKey::run(&header.id)))?
                    .replication
            }
            None => definition.replication,
        };
        (replication == Replication::Global).then(|| Self {
            node: node.clone(),
            stores: stores.clone(),
            area: Area::name(&header.owner.area_key(), &definition.residency),
        })
    }

    /// Completes when each file is in two stores. One is enough if the others were lost with their regions: that is the loss
    /// during which a global run must go on.
    pub(crate) async fn copy(&self, files: &BTreeSet<Digest>) -> Result<(), SingleCopy> {
        let copy = |file: Digest| async move {
            match self.stores.duplicate(&self.area, &file).await {
                Err(SingleCopy::NoTarget(cause))
                    if self.node.has_lost_stores_with_regions(&self.stores) =>
                {
                    tracing::warn!(%file, cause, "a file of a global run has only one copy");
                    Ok(())
                }
                result => result,
            }
        };
        let files = futures::stream::iter(Vec::from_iter(files.iter().copied().map(Ok)));
        files.try_for_each_concurrent(PARALLEL, copy).await
    }

    /// Does the same for a request that its sender repeats. The copies continue after the time limit.
    pub(crate) async fn copy_within(
        &self,
        files: &BTreeSet<Digest>,
        limit: Duration,
    ) -> Result<(), EngineError> {
        let reason = match timeout(limit, self.copy(files)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => IN_PROGRESS.to_owned(),
        };
        Err(EngineError::Unavailable {
            action: "copy the files of a global run to a second region",
            reason,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn variable_in_a_script_is_not_a_reference() {
        let file = Digest::of(b"a");
        let reference = json!({"$artifact": {"digest": file.to_string()}});
        let script = json!(["cat \"$artifact\"", format!("image@{file}")]);
        for (value, count) in [
            (json!(reference.to_string()), 1),
            (reference, 1),
            (script, 0),
        ] {
            assert_eq!(
                files_in_json(value.to_string().as_bytes()).len(),
                count,
                "{value}"
            );
        }
    }
}
