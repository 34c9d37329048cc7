//! The object `cluster.json`, which names the cluster that owns a store. Only that cluster deletes data there.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::store::BlobStore;

const OBJECT: &str = "cluster.json";

/// The owner of a store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    /// The random id in the replicated state of the cluster. A restore keeps it.
    pub id: String,
    /// The name of the cluster, for messages.
    pub name: String,
    /// Derived from the cluster's secret. A node that does not know the id compares this.
    pub fingerprint: String,
    /// The URL of the store. It differs from that of a copy.
    pub store: String,
    /// The HTTP URLs of the members.
    pub nodes: BTreeMap<u64, String>,
    /// Nodes that a restore or a recovery has replaced. They must not work any more.
    pub retired: BTreeSet<u64>,
    /// The time of the backup that the cluster was restored from. `None`: there is none, or it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
}

impl BlobStore {
    /// Returns `None` if no cluster owns the store.
    ///
    /// # Errors
    /// The marker is damaged, or an error of the store.
    pub async fn marker(&self) -> Result<Option<Marker>, Error> {
        let bytes = match self.backend.get(OBJECT).await {
            Err(Error::NotFound { .. }) => return Ok(None),
            read => read?,
        };
        serde_json::from_slice(&bytes).map_err(|error| Error::Config {
            url: self.backend.location(OBJECT),
            problem: format!("{error}; write this file again with `mesond take-store`"),
        })
    }

    /// Writes the marker unless there is one. Returns whether it was written.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn create_marker(&self, marker: &Marker) -> Result<bool, Error> {
        self.backend.create(OBJECT, encode(marker)).await
    }

    /// # Errors
    /// An error of the store.
    pub async fn replace_marker(&self, marker: &Marker) -> Result<(), Error> {
        self.backend.put(OBJECT, encode(marker)).await
    }
}

fn encode(marker: &Marker) -> Bytes {
    // It has only texts and numbers.
    serde_json::to_vec_pretty(marker).unwrap_or_default().into()
}
