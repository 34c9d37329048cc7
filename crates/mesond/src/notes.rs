//! The file `cluster.json` in the data folder: what a node must know before it opens its data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use meson_engine::files;
use meson_protocol::api::KnownStore;
use serde::{Deserialize, Serialize};

const FILE: &str = "cluster.json";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Notes {
    /// A copy of the cluster's id. `None`: the node has not learned it yet.
    pub(crate) id: Option<String>,
    /// The URLs of the stores in which this node has last seen the marker of its cluster, by their sections.
    pub(crate) marked_stores: BTreeMap<String, String>,
    /// A copy of the stores on which the cluster has agreed, by their sections.
    pub(crate) stores: BTreeMap<String, KnownStore>,
    /// The nodes that a recovery has given up. This node refuses their connections.
    pub(crate) lost: BTreeSet<u64>,
    /// The data comes from `mesond restore --drill`.
    pub(crate) is_drill: bool,
}

impl Notes {
    pub(crate) fn read(data: &Path) -> anyhow::Result<Self> {
        Ok(files::read(&data.join(FILE))?.unwrap_or_default())
    }

    pub(crate) fn write(&self, data: &Path) -> anyhow::Result<()> {
        Ok(files::write(&data.join(FILE), self)?)
    }
}
