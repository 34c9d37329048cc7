//! Keeps the checkpoints that a backup refers to, for as long as it can be restored.

use std::collections::BTreeSet;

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
    pub(super) at: Timestamp,
    digests: Vec<String>,
    /// The name of a backup in the stores. `None`: an operator has taken the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    backup: Option<String>,
}

impl Entry for Kept {
    const TABLE: &'static str = BACKUPS;
}

shard_call! {
    struct KeepForBackup {
        digests: Vec<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        backup: Option<String>,
    };
}

impl ShardCall for KeepForBackup {
    const ACTION: &'static str = "keep the checkpoints of a backup";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let (at, Self { digests, backup }) = (leader.node.now(), self);
        let name = format!("{:020}-{:x}", at.0, leader.node.random::<u64>());
        leader
            .write(vec![Change::put(
                &name,
                0,
                &Kept {
                    at,
                    digests,
                    backup,
                },
            )?])
            .await
            .map(drop)
    }
}

/// Keeps the checkpoints in this state of a shard.
pub(crate) async fn keep(
    node: Node,
    shard: Shard,
    state: Reader,
    backup: Option<String>,
) -> Result<(), EngineError> {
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
                    backup: backup.clone(),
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

shard_call! {
    /// Releases the checkpoints of all other backups in the stores.
    pub(crate) struct ReleaseBackups {
        pub(crate) kept: BTreeSet<String>,
    };
}

impl ShardCall for ReleaseBackups {
    const ACTION: &'static str = "release the checkpoints of old backups";

    async fn serve(self, leader: Leader) -> Result<(), EngineError> {
        let is_deleted = |name: &String| !self.kept.contains(name);
        release(&leader, |it| it.backup.as_ref().is_some_and(is_deleted)).await
    }
}

/// Releases the checkpoints in the entries that are old.
pub(super) async fn release(
    leader: &Leader,
    is_old: impl Fn(&Kept) -> bool,
) -> Result<(), EngineError> {
    let mut after = None;
    loop {
        let reader = Reader::local(&leader.shard).await?;
        let page = reader.entries::<Kept>("", after.as_deref(), ENTRIES)?;
        let old = page.iter().filter(|it| is_old(&it.value));
        let changes = Vec::from_iter(old.map(|it| Change::delete::<Kept>(&it.name, it.revision)));
        if !changes.is_empty() {
            leader.write(changes).await?;
        }
        after = page.last().map(|it| it.name.clone());
        if page.len() < ENTRIES {
            return Ok(());
        }
    }
}
