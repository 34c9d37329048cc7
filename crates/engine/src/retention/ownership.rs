//! The id of the cluster. The retention deletes data only in a store whose [marker](meson_artifacts::Marker) has this id.
//!
//! A name or a secret would not do, because a copied configuration has the same ones.

use std::collections::BTreeSet;

use meson_artifacts::BlobStore;
use meson_consensus::View;
use meson_core::ids::RunId;
use meson_core::run::RunEvent;
use serde::{Deserialize, Serialize};

use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::topology::Topology;
use crate::machine::{Change, Definitions, Entry, Reader};
use crate::runs::{Leader, Node, ShardCall, shard_call};

const NAME: &str = "id";
/// Events read at a time.
const EVENTS: usize = 1_000;

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct IdEntry(String);

impl Entry for IdEntry {
    const TABLE: &'static str = "cluster/";
}

fn stored_id(reader: &Reader) -> Result<Option<String>, EngineError> {
    Ok(reader.entry::<IdEntry>(NAME)?.map(|it| it.value.0))
}

/// Returns the id. A cluster without one gets the `proposed` one.
pub(crate) async fn cluster_id(
    node: &Node,
    proposed: Option<String>,
) -> Result<Option<String>, EngineError> {
    // The id never changes, so any replica will do.
    if let Some(shard) = node.shard_at(&ShardKey::cluster())
        && let Some(id) = stored_id(&Reader::local(&shard).await?)?
    {
        return Ok(Some(id));
    }
    node.call(&ShardKey::cluster(), ClusterId { proposed })
        .await
}

/// Returns the store, unless it belongs to another cluster.
pub(super) async fn own_store(node: &Node) -> Result<Option<&BlobStore>, EngineError> {
    let Some(blobs) = &node.options().blobs else {
        return Ok(None);
    };
    let marker = blobs
        .marker()
        .await
        .map_err(|error| EngineError::Unavailable {
            action: "find the owner of the store",
            reason: error.to_string(),
        })?;
    Ok(match marker {
        Some(marker) => (cluster_id(node, None).await? == Some(marker.id)).then_some(blobs),
        None => Some(blobs),
    })
}

shard_call! {
    struct ClusterId {
        proposed: Option<String>,
    } -> Option<String>;
}

impl ShardCall for ClusterId {
    const ACTION: &'static str = "read the id of the cluster";

    async fn serve(self, leader: Leader) -> Result<Option<String>, EngineError> {
        let stored = stored_id(&leader.read().await?)?;
        let (None, Some(id)) = (&stored, self.proposed) else {
            return Ok(stored);
        };
        // Another proposal may come first.
        leader
            .write(vec![Change::put(NAME, 0, &IdEntry(id))?])
            .await?;
        stored_id(&leader.read().await?)
    }
}

/// The state of a shard on a stopped node. A restore or a recovery compares the store with it.
pub struct StoredState(Reader);

impl StoredState {
    #[must_use]
    pub fn new(view: View) -> Self {
        Self(Reader::of_view(view))
    }

    /// Returns the id of the cluster, if this is the shard of [`ShardKey::cluster`].
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn cluster_id(&self) -> Result<Option<String>, EngineError> {
        stored_id(&self.0)
    }

    /// Returns the topology, if this shard has it.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn topology(&self) -> Result<Option<Topology>, EngineError> {
        Ok(Topology::stored(&self.0)?.map(|(_, topology)| topology))
    }

    /// Returns step, iteration and number of each attempt that a run has launched. A missing run has none.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn launched(&self, run: &RunId) -> Result<BTreeSet<(String, String, u32)>, EngineError> {
        let (mut launched, mut seen) = (BTreeSet::new(), 0);
        let Some(header) = self.0.header(run)? else {
            return Ok(launched);
        };
        let plan = self.0.plan(&header.definition, &Definitions::new(1))?;
        loop {
            let page = self.0.events(run, seen, EVENTS)?;
            let Some(last) = page.last() else {
                return Ok(launched);
            };
            seen = last.seq;
            for entry in page {
                if let RunEvent::AttemptLaunching {
                    instance, attempt, ..
                } = entry.event
                    && let Some(step) = plan.step(instance.node)
                {
                    launched.insert((step.name.clone(), instance.path.to_string(), attempt.0));
                }
            }
        }
    }
}
