//! Copies a part of a shard into the stores. The leader of the shard does this, so confined data passes no other region.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::sync::Arc;

use meson_artifacts::{Links, PendingUpload, Store};
use meson_consensus::{Consistency, ShardId};
use meson_core::automation::WORKFLOW_TABLES;
use meson_core::residency::Residency;
use meson_protocol::api::Group;
use meson_protocol::backup::{Part, file_name};

use crate::foundation::error::EngineError;
use crate::jobs::retention::backups::keep;
use crate::jobs::retention::ownership::own_stores;
use crate::machine::{Reader, keys};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// A backup survives the loss of one store.
const COPIES: usize = 2;

/// Returns whether a key of a shard belongs to a part.
pub(crate) fn contains(part: Part, key: &[u8]) -> bool {
    let is_shared = key.starts_with(keys::BUNDLES) || key.starts_with(keys::ARTIFACTS);
    let entry = key.strip_prefix(keys::ENTRIES).unwrap_or_default();
    let is_of_workflow = WORKFLOW_TABLES
        .iter()
        .any(|it| entry.starts_with(it.as_bytes()));
    match part {
        Part::Workflows => is_of_workflow,
        Part::Runs => !is_shared && !is_of_workflow,
        Part::RunsAndWorkflows => !is_shared,
        Part::Shared => is_shared,
    }
}

/// Returns an error after which the caller does not repeat the copy at once.
pub(super) fn failed(reason: impl std::fmt::Display) -> EngineError {
    EngineError::Internal {
        action: CopyPart::ACTION,
        reason: reason.to_string(),
    }
}

pub(super) fn residency_of(node: &Node, shard: ShardId) -> Residency {
    let topology = node.topology();
    let group =
        Group::numbered(topology.layout.groups()).position(|it| it.1.contains(&shard.get()));
    let confined = group.and_then(|it| topology.confined.groups.get(&it));
    confined.cloned().unwrap_or_default()
}

/// Returns the stores for the copies of a shard. `None`: no store may have it.
async fn places(node: &Node, shard: ShardId) -> Result<Option<Vec<Store>>, EngineError> {
    let (options, residency) = (node.options(), residency_of(node, shard));
    let are_folders_open = !options.dangers.borrow().is_empty();
    let may_have = |it: &Store| {
        let is_open = are_folders_open && it.blobs.url().starts_with("file://");
        !is_open && !it.is_closed() && residency.allows(&it.region)
    };
    if !options.stores.iter().flat_map(|it| it.all()).any(may_have) {
        return Ok(None);
    }
    let own = own_stores(node).await?.into_iter().flatten();
    let mut stores = Vec::from_iter(own.filter(may_have));
    stores.sort_by_key(|it| it.region != options.region);
    stores.truncate(COPIES);
    match stores.is_empty() {
        true => Err(failed(format!(
            "no store of this cluster answers for shard {shard}"
        ))),
        false => Ok(Some(stores)),
    }
}

shard_call! {
    /// Returns the SHA-256 of the copy. `None`: no store may have it.
    pub(super) struct CopyPart {
        pub(super) backup: String,
        pub(super) part: Part,
    } -> Option<String>;
}

impl ShardCall for CopyPart {
    const ACTION: &'static str = "back up the cluster";
    const BULK: bool = true;

    async fn serve(self, leader: Leader) -> Result<Option<String>, EngineError> {
        let (Self { backup, part }, Leader { node, shard, .. }) = (self, &leader);
        let Some(stores) = places(node, shard.id()).await? else {
            return Ok(None);
        };
        let keep_for = |state| keep(node.clone(), shard.clone(), state, Some(backup.clone()));
        if part == Part::Runs {
            // The copy then has these entries, so a restored cluster keeps the checkpoints of its source.
            keep_for(leader.read().await?).await?;
        }
        let view = Arc::new(
            shard
                .read(Consistency::Linearizable)
                .await
                .map_err(failed)?,
        );
        if part == Part::Runs {
            keep_for(Reader::of_view(Arc::clone(&view))).await?;
        }
        let folder = node.options().data.clone();
        let folder = folder.unwrap_or_else(std::env::temp_dir);
        let written = meson_consensus::blocking(move || {
            let local = tempfile::NamedTempFile::with_prefix_in(LOCAL, folder)?;
            let mut out = BufWriter::new(File::create(local.path())?);
            view.write_backup(|key| contains(part, key), &mut out)?;
            out.flush().map(|()| local)
        });
        let local = written.await.map_err(failed)?.map_err(failed)?;
        let upload = PendingUpload::read(local.path(), Links::Keep).await;
        let (upload, file) = (upload.map_err(failed)?, file_name(shard.id().get(), part));
        for store in stores {
            let stored = store.blobs.upload_backup(&backup, &file, &upload).await;
            stored.map_err(failed)?;
        }
        Ok(Some(upload.blob().digest.to_hex()))
    }
}

/// The beginning of the name of a copy in the data folder.
const LOCAL: &str = "backup.unfinished-";

/// Deletes the copies that a crash has left in the data folder.
pub(super) fn delete_unfinished(node: &Node) {
    let folders = node.options().data.iter().flat_map(std::fs::read_dir);
    for entry in folders.flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(LOCAL) {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}
