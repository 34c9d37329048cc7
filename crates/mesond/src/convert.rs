//! Converts the data from before release 0.1, before a coordinator opens it.
//!
//! A coordinator without a cluster continues with the converted data. The replicas of a cluster may
//! have ended at different log entries, so they must not convert themselves one by one. A member
//! writes a backup instead, from which a new cluster continues.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Context;
use meson_consensus::{Converted, Options, ShardId};
use meson_core::version::ClusterVersion;
use meson_engine::machine::{Positional, ShardMachine};
use meson_protocol::backup::{MANIFEST, Manifest, Part, file, format_of};

use crate::config::Config;
use crate::system;

/// The data of a member is now a backup, and the member must not start.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot start this node: its data is from before release 0.1, and was converted to the backup {}; \
     stop all coordinators, and restore the backup of the one that stopped last on new nodes with \
     `mesond restore`; the original data is unchanged{missing}",
    .backup.display()
)]
pub(crate) struct NeedsRestore {
    backup: PathBuf,
    /// A remark about shards that this node does not have.
    missing: String,
}

/// Converts the data of a node if necessary. `options` has the identity of the node.
pub(crate) async fn if_needed(config: &Config, options: Options) -> anyhow::Result<()> {
    let data = config.node.data.clone();
    let members = config.cluster.as_ref().map(|cluster| cluster.members());
    let nodes = members.map(|members| members.keys().map(|node| node.get()).collect());
    let convert = move || {
        let found = Converted::of(&data.join("shards"), &options, &Positional, &ShardMachine)?;
        match (found, nodes) {
            (None, _) => Ok(()),
            (Some(converted), None) => Ok(converted.install(&options)?),
            (Some(converted), Some(nodes)) => {
                let backup = data.join("converted-backup");
                write_backup(&converted, &backup, options.shards, nodes)
                    .with_context(|| format!("cannot write {}", backup.display()))?;
                let missing = missing_shards(&converted, options.shards);
                Err(NeedsRestore { backup, missing }.into())
            }
        }
    };
    meson_consensus::blocking(convert).await?
}

fn write_backup(
    converted: &Converted,
    folder: &Path,
    shards: u16,
    nodes: Vec<u64>,
) -> anyhow::Result<()> {
    std::fs::create_dir_all(folder)?;
    // Without a manifest, an interrupted backup cannot be restored.
    let manifest = folder.join(MANIFEST);
    if manifest.exists() {
        std::fs::remove_file(&manifest)?;
    }
    let version = Some(ClusterVersion::V1.0);
    let format = format_of(version);
    for (shard, (term, index)) in converted.shards() {
        tracing::info!(%shard, term, index, "shard converted up to this log entry");
        // The node is stopped, so the order of the parts does not matter.
        for &part in Part::of_format(format) {
            let path = file(folder, shard.get(), part);
            converted.write_backup(*shard, |_| part == Part::RunsAndWorkflows, &path)?;
        }
    }
    let text = serde_json::to_vec_pretty(&Manifest {
        unconfirmed: Vec::new(),
        missing: Vec::new(),
        confined: Vec::new(),
        digests: BTreeMap::new(),
        format,
        taken_at: system::now().to_rfc3339(),
        shards,
        nodes,
        version,
    })?;
    Ok(std::fs::write(manifest, text)?)
}

/// In a cluster with regions, a node has only the shards in which it votes.
fn missing_shards(converted: &Converted, shards: u16) -> String {
    let is_missing = |shard: &u16| !converted.shards().contains_key(&ShardId::new(*shard));
    let missing: Vec<u16> = (0..shards).filter(is_missing).collect();
    if missing.is_empty() {
        return String::new();
    }
    format!(
        "; this node lacks the shards {missing:?}, so add their files from the backups of other nodes"
    )
}
