//! What all coordinators must have in common.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The shared settings of one node. A key like `[notify.ml]` stands for a section that a file may lack. A value that begins with
/// `#` is a digest, which only the cluster's secret can produce.
pub type SharedSettings = BTreeMap<String, String>;

/// The response to `GET /v1/cluster/settings`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SettingsView {
    /// The members that have reported their settings.
    pub nodes: Vec<NodeSettings>,
    /// By section, like `store.eu`.
    pub stores: BTreeMap<String, KnownStore>,
}

/// The settings with which a node has last started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeSettings {
    pub id: u64,
    /// By key. A value that begins with `#` is a digest.
    pub values: BTreeMap<String, String>,
}

/// The store on which a cluster has agreed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KnownStore {
    /// The id in its file `store.json`.
    pub id: String,
    /// By node number: the URL at which that node has last found it, with the server of a bucket.
    pub urls: BTreeMap<String, String>,
    /// The ids of the stores that this section had earlier.
    pub former: BTreeSet<String>,
}

impl KnownStore {
    /// Returns the store for a section with this URL. A section gets another name when its store gets a region.
    #[must_use]
    pub fn find<'k>(all: &'k BTreeMap<String, Self>, section: &str, url: &str) -> Option<&'k Self> {
        all.get(section)
            .or_else(|| all.values().find(|it| it.was_at(url)))
    }

    /// Notes that a node finds the store with this id at a URL. Another id replaces the store.
    pub fn record(&mut self, id: String, node: u64, url: &str) {
        if id != self.id {
            self.urls.clear();
            let before = std::mem::replace(&mut self.id, id);
            self.former.extend(Some(before).filter(|it| !it.is_empty()));
        }
        self.urls.insert(node.to_string(), url.to_owned());
    }

    #[must_use]
    pub fn was_at(&self, url: &str) -> bool {
        self.urls.values().any(|it| it == url)
    }
}
