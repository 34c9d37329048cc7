//! Deletes results that were not used for as long as artifacts are kept.
//!
//! An index has all results of a shard by the time of their last use, so a round reads only those that have
//! expired. Release 0.2 does not maintain the index. So before cluster version 3 each round reads all results,
//! and the first round after that adds them to the index.

use meson_consensus::Shard;
use meson_core::units::Timestamp;
use meson_core::version::ClusterVersion;
use serde::{Deserialize, Serialize};

use super::StepResult;
use crate::foundation::error::EngineError;
use crate::machine::{Change, Entry, Reader, Stored, stored_version};
use crate::routing::{Leader, Node};

/// Results that are read at a time. Each has at most 256 KiB.
const PAGE: usize = 64;

/// A result in the index. The name is the time of its last use, and its name ([`use_name`]).
#[derive(Serialize, Deserialize)]
struct LastUse;

impl Entry for LastUse {
    const TABLE: &'static str = "result-use/";
}

/// Exists, with an empty name, if the index has all results of the shard.
#[derive(Serialize, Deserialize)]
struct IndexIsComplete;

impl Entry for IndexIsComplete {
    const TABLE: &'static str = "result-index/";
}

fn use_name(name: &str, used_at: Timestamp) -> String {
    format!("{:020}/{name}", used_at.0)
}

/// Changes of results and of their index, for one commit.
pub(super) struct Edit<'l> {
    leader: &'l Leader,
    reader: Reader,
    has_index: bool,
    changes: Vec<Change>,
}

impl<'l> Edit<'l> {
    pub(super) async fn new(leader: &'l Leader, reader: Reader) -> Result<Self, EngineError> {
        Ok(Self {
            leader,
            reader,
            has_index: stored_version(&leader.shard).await? >= Some(ClusterVersion::RESULT_EXPIRY),
            changes: Vec::new(),
        })
    }

    /// Stores a result. `before` is the one with the same name.
    pub(super) fn put(
        &mut self,
        name: &str,
        before: Option<&Stored<StepResult>>,
        after: &StepResult,
    ) -> Result<(), EngineError> {
        if let Some(before) = before.filter(|it| it.value.used_at != after.used_at) {
            self.remove_use(before)?;
        }
        let revision = before.map_or(0, |it| it.revision);
        self.changes.push(Change::put(name, revision, after)?);
        self.add_use(name, after.used_at)
    }

    pub(super) fn delete(&mut self, result: &Stored<StepResult>) -> Result<(), EngineError> {
        let change = Change::delete::<StepResult>(&result.name, result.revision);
        self.changes.push(change);
        self.remove_use(result)
    }

    fn add_use(&mut self, name: &str, used_at: Timestamp) -> Result<(), EngineError> {
        let name = use_name(name, used_at);
        if self.has_index && self.reader.entry::<LastUse>(&name)?.is_none() {
            self.changes.push(Change::put(&name, 0, &LastUse)?);
        }
        Ok(())
    }

    fn remove_use(&mut self, result: &Stored<StepResult>) -> Result<(), EngineError> {
        let name = use_name(&result.name, result.value.used_at);
        let known = self.reader.entry::<LastUse>(&name)?;
        self.changes
            .extend(known.map(|it| Change::delete::<LastUse>(&name, it.revision)));
        Ok(())
    }

    /// Returns false if one of the entries has changed since it was read.
    pub(super) async fn commit(self) -> Result<bool, EngineError> {
        drop(self.reader);
        if self.changes.is_empty() {
            return Ok(true);
        }
        self.leader.write(self.changes).await
    }
}

/// Deletes the expired results of a shard. Does nothing if this coordinator does not lead it.
pub(crate) async fn delete_unused(node: &Node, shard: &Shard) -> Result<(), EngineError> {
    let retention = node.retention().artifacts;
    let (Some(leader), Some(retention)) = (Leader::here(node, shard), retention) else {
        return Ok(());
    };
    let limit = node.now().before(retention);
    let is_complete = leader.read().await?.entry::<IndexIsComplete>("")?.is_some();
    if is_complete {
        while delete_oldest(&leader, limit).await? {}
        return Ok(());
    }
    read_all(&leader, limit).await
}

/// Deletes some results that were last used up to `limit`. Returns false if there are none.
async fn delete_oldest(leader: &Leader, limit: Timestamp) -> Result<bool, EngineError> {
    let mut edit = Edit::new(leader, leader.read().await?).await?;
    let end = use_name("", Timestamp(limit.0 + 1));
    let mut expired = edit.reader.entries::<LastUse>("", None, PAGE)?;
    expired.retain(|used| used.name < end);
    for used in &expired {
        let name = used.name.split_once('/').unwrap_or_default().1;
        let result = edit.reader.entry::<StepResult>(name)?;
        match result.filter(|it| use_name(name, it.value.used_at) == used.name) {
            Some(result) => edit.delete(&result)?,
            // The result has changed while it was added to the index.
            None => edit
                .changes
                .push(Change::delete::<LastUse>(&used.name, used.revision)),
        }
    }
    // After a conflict, one of them is in use again. The next call deletes the others.
    edit.commit().await?;
    Ok(!expired.is_empty())
}

/// Deletes the results that were last used up to `limit`, and adds all others to the index.
async fn read_all(leader: &Leader, limit: Timestamp) -> Result<(), EngineError> {
    let mut is_complete = true;
    let mut after: Option<String> = None;
    loop {
        let mut edit = Edit::new(leader, leader.read().await?).await?;
        let page = edit
            .reader
            .entries::<StepResult>("", after.as_deref(), PAGE)?;
        for result in &page {
            match result.value.used_at {
                used_at if used_at <= limit => edit.delete(result)?,
                used_at => edit.add_use(&result.name, used_at)?,
            }
        }
        is_complete &= edit.has_index;
        // After a conflict, the next round reads all results again.
        is_complete &= edit.commit().await?;
        if page.len() < PAGE {
            break;
        }
        after = page.last().map(|last| last.name.clone());
    }
    if is_complete {
        leader
            .write(vec![Change::put("", 0, &IndexIsComplete)?])
            .await?;
    }
    Ok(())
}
