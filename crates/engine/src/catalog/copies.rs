//! The files of a global run are in the stores of two regions before the run refers to them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::TryStreamExt;
use meson_artifacts::{Area, Digest, SingleCopy, Stores};
use meson_core::definition::{Definition, Replication};
use meson_core::expression::ArtifactRef;
use meson_core::run::RunHeader;
use serde_json::Value;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::machine::digests_in;

/// Files that are copied at a time.
const PARALLEL: usize = 16;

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
    references
        .filter_map(|at| digests_in(&json[at..]).next())
        .collect()
}

impl Copier {
    /// Returns `None` if the run needs no copies. A called workflow is as global as the shards that it shares with its caller.
    pub(crate) fn of(node: &Cluster, definition: &Definition, header: &RunHeader) -> Option<Self> {
        let stores = node
            .options()
            .stores
            .as_ref()
            .filter(|it| it.are_several())?;
        let replication = match header.parent {
            Some(_) => {
                node.topology()
                    .group(node.shard_of(&ShardKey::run(&header.id)))?
                    .replication
            }
            None => definition.replication,
        };
        let key = if header.owner.is_default() {
            String::new()
        } else {
            header.owner.key()
        };
        (replication == Replication::Global).then(|| Self {
            node: node.clone(),
            stores: stores.clone(),
            area: Area::name(&key, &definition.residency),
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
            Err(_) => "the copy is still in progress".to_owned(),
        };
        Err(EngineError::Unavailable {
            action: "copy the files of a global run to a second region",
            reason,
        })
    }
}
