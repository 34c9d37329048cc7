//! The id of the cluster. The retention deletes data only in a store whose [`Marker`] has this id.
//!
//! A name or a secret would not do, because a copied configuration has the same ones.

use std::collections::BTreeSet;

use meson_artifacts::{Error, Marker, Store, Stores};
use meson_consensus::View;
use meson_core::ids::RunId;
use serde::{Deserialize, Serialize};

use super::catalog::failed;
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::foundation::topology::Topology;
use crate::machine::{Change, Definitions, Entry, Reader};
use crate::routing::{Leader, Node, ShardCall, shard_call};

const NAME: &str = "id";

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

/// Returns the stores, except those that belong to another cluster. A store that does not respond gives an error in its place.
pub(crate) async fn own_stores(node: &Node) -> Result<Vec<Result<Store, Error>>, EngineError> {
    let Some(stores) = &node.options().stores else {
        return Ok(Vec::new());
    };
    let mut own = Vec::new();
    for read in stores
        .ask_all(|it| async move { Ok((it.blobs.marker().await?, it)) })
        .await
    {
        if let Ok((marker, _)) = &read
            && !has_own(node, marker.as_ref()).await?
        {
            continue;
        }
        own.push(read.map(|(_, store)| store));
    }
    Ok(own)
}

/// Returns false if this store belongs to another cluster.
pub(super) async fn is_own(
    node: &Node,
    stores: &Stores,
    store: &Store,
) -> Result<bool, EngineError> {
    let marker = stores.ask(store, store.blobs.marker()).await;
    has_own(node, marker.map_err(failed)?.as_ref()).await
}

async fn has_own(node: &Node, marker: Option<&Marker>) -> Result<bool, EngineError> {
    Ok(match marker {
        Some(marker) => cluster_id(node, None).await?.as_ref() == Some(&marker.id),
        None => true,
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

    /// Returns step, iteration and number of each attempt of a run that can have logs. A missing run has none.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn attempts_with_logs(
        &self,
        run: &RunId,
    ) -> Result<BTreeSet<(String, String, u32)>, EngineError> {
        let tasks = self.0.attempts_with_logs(run, &Definitions::new(1))?;
        Ok(tasks
            .into_iter()
            .map(|it| (it.step, it.path.to_string(), it.attempt.0))
            .collect())
    }
}
