//! Keeps the checkpoints that a backup refers to, for as long as it can be restored.

use meson_consensus::Shard;
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};

use crate::foundation::error::EngineError;
use crate::machine::{BACKUPS, Change, Entry, Reader};
use crate::routing::{Leader, Node, ShardCall, shard_call};

/// Digests per entry.
const BATCH: usize = 500;
/// Entries per deletion.
const ENTRIES: usize = 64;

/// Any digest in the state keeps its blob. The name of the entry begins with its time.
#[derive(Serialize, Deserialize)]
pub(crate) struct Kept {
    at: Timestamp,
    digests: Vec<String>,
}

impl Entry for Kept {
    const TABLE: &'static str = BACKUPS;
}

shard_call! {
    struct KeepForBackup {
        digests: Vec<String>,
    };
}

impl ShardCall for KeepForBackup {
    const ACTION: &'static str = "keep the checkpoints of a backup";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let (at, digests) = (leader.node.now(), self.digests);
        let name = format!("{:020}-{:x}", at.0, leader.node.random::<u64>());
        leader
            .write(vec![Change::put(&name, 0, &Kept { at, digests })?])
            .await
            .map(drop)
    }
}

/// Keeps the checkpoints in this state of a shard.
pub(crate) async fn keep(node: Node, shard: Shard, state: Reader) -> Result<(), EngineError> {
    let mut from = None;
    loop {
        // The name in each reference to a checkpoint.
        let page = state.clone().holders(from, "checkpoint").await?;
        let digests = Vec::from_iter(
            page.holders
                .iter()
                .flat_map(|it| it.1.iter())
                .map(|it| it.to_string()),
        );
        for batch in digests.chunks(BATCH) {
            node.call_shard(
                &shard,
                KeepForBackup {
                    digests: batch.to_vec(),
                },
            )
            .await?;
        }
        from = page.next;
        if from.is_none() {
            return Ok(());
        }
    }
}

/// Releases the checkpoints of the backups before this time.
pub(super) async fn release(leader: &Leader, before: Timestamp) -> Result<(), EngineError> {
    loop {
        let mut old = Reader::local(&leader.shard)
            .await?
            .entries::<Kept>("", None, ENTRIES)?;
        old.retain(|it| it.value.at < before);
        let changes = Vec::from_iter(
            old.iter()
                .map(|it| Change::delete::<Kept>(&it.name, it.revision)),
        );
        if changes.is_empty() || !leader.write(changes).await? {
            return Ok(());
        }
    }
}
