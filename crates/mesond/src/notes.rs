//! The file `cluster.json` in the data folder: what a node must know before it opens its data.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};

const FILE: &str = "cluster.json";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Notes {
    /// A copy of the cluster's id. `None`: the node has not learned it yet.
    pub(crate) id: Option<String>,
    /// The nodes that a recovery has given up. This node refuses their connections.
    pub(crate) lost: BTreeSet<u64>,
    /// The data comes from `mesond restore --drill`.
    pub(crate) is_drill: bool,
}

impl Notes {
    pub(crate) fn read(data: &Path) -> anyhow::Result<Self> {
        let path = data.join(FILE);
        if !path.exists() {
            return Ok(Self::default());
        }
        let read = || anyhow::Ok(serde_json::from_slice(&fs::read(&path)?)?);
        read().with_context(|| format!("cannot read {}", path.display()))
    }

    pub(crate) fn write(&self, data: &Path) -> anyhow::Result<()> {
        let path = data.join(FILE);
        let write = || -> io::Result<()> {
            let new = path.with_extension("new");
            let mut file = File::create(&new)?;
            file.write_all(&serde_json::to_vec_pretty(self)?)?;
            file.sync_all()?;
            fs::rename(new, &path)?;
            File::open(data)?.sync_all()
        };
        write().with_context(|| format!("cannot write {}", path.display()))
    }
}
