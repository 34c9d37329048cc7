//! Deletes results that were not used for as long as artifacts are kept.
//!
//! An index has all results of a shard by the time of their last use, so a round reads only those that have
//! expired.

use meson_consensus::Shard;
use meson_core::units::Timestamp;
use serde::{Deserialize, Serialize};

use super::StepResult;
use crate::foundation::error::EngineError;
use crate::machine::{Change, Entry, Reader, Stored};
use crate::routing::{Leader, Node};

/// Results that are read at a time. Each has at most 256 KiB.
const PAGE: usize = 64;

/// A result in the index. The name is the time of its last use, and its name ([`use_name`]).
#[derive(Serialize, Deserialize)]
struct LastUse;

impl Entry for LastUse {
    const TABLE: &'static str = "result-use/";
}

fn use_name(name: &str, used_at: Timestamp) -> String {
    format!("{:020}/{name}", used_at.0)
}

/// Changes of results and of their index, for one commit.
pub(crate) struct Edit<'l> {
    leader: &'l Leader,
    reader: Reader,
    changes: Vec<Change>,
}

impl<'l> Edit<'l> {
    pub(crate) fn new(leader: &'l Leader, reader: Reader) -> Self {
        Self {
            leader,
            reader,
            changes: Vec::new(),
        }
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

    pub(crate) fn add_use(&mut self, name: &str, used_at: Timestamp) -> Result<(), EngineError> {
        let name = use_name(name, used_at);
        if self.reader.entry::<LastUse>(&name)?.is_none() {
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
    pub(crate) async fn commit(self) -> Result<bool, EngineError> {
        drop(self.reader);
        if self.changes.is_empty() {
            return Ok(true);
        }
        self.leader.write(self.changes).await
    }
}

/// Deletes the results of a shard that were not used within `retention`. Does nothing if this coordinator does not lead it.
pub(crate) async fn delete_unused(
    node: &Node,
    shard: &Shard,
    retention: Option<meson_core::units::Duration>,
) -> Result<(), EngineError> {
    let (Some(leader), Some(retention)) = (Leader::here(node, shard), retention) else {
        return Ok(());
    };
    let limit = node.now().before(retention);
    while delete_oldest(&leader, limit).await? {}
    Ok(())
}

/// Deletes some results that were last used up to `limit`. Returns false if there are none.
async fn delete_oldest(leader: &Leader, limit: Timestamp) -> Result<bool, EngineError> {
    let mut edit = Edit::new(leader, leader.read().await?);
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
