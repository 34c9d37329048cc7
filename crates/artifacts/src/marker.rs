//! The two objects that describe a store: `store.json` identifies it, and `cluster.json` names the cluster that owns it. Only that
//! cluster deletes data there.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::gate::{ID_OBJECT, StoreId};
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
        self.read_description(OBJECT).await
    }

    /// Returns whether the store has a marker, even a damaged one.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn is_marked(&self) -> Result<bool, Error> {
        Ok(self.backend.ungated().size(OBJECT).await?.is_some())
    }

    /// Returns `None` if the store has no id.
    ///
    /// # Errors
    /// The id is damaged, or an error of the store.
    pub async fn id(&self) -> Result<Option<StoreId>, Error> {
        self.read_description(ID_OBJECT).await
    }

    /// Gives the store an id, unless it has one.
    ///
    /// # Errors
    /// An error of the store.
    pub async fn create_id(&self, id: &StoreId) -> Result<(), Error> {
        let backend = self.backend.ungated();
        backend.create(ID_OBJECT, encode(id)).await.map(drop)
    }

    /// # Errors
    /// An error of the store.
    pub async fn replace_id(&self, id: &StoreId) -> Result<(), Error> {
        self.backend.put(ID_OBJECT, encode(id)).await
    }

    async fn read_description<T: DeserializeOwned>(
        &self,
        object: &str,
    ) -> Result<Option<T>, Error> {
        let Some(bytes) = self.backend.ungated().find(object).await? else {
            return Ok(None);
        };
        serde_json::from_slice(&bytes).map_err(|error| Error::Config {
            url: self.backend.location(object),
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

fn encode(value: &impl Serialize) -> Bytes {
    // It has only texts and numbers.
    serde_json::to_vec_pretty(value).unwrap_or_default().into()
}
