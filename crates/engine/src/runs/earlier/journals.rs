//! Reads the journals of earlier runs for a dynamic function, which keeps the order of its races with them.

use meson_core::ids::RunId;
use meson_core::owner::Owner;
use meson_core::run::calls::entries_after;
use meson_core::run::journal::Entry;
use serde::{Deserialize, Serialize};

use super::{ACTION, MAX_RUNS};
use crate::foundation::error::EngineError;
use crate::foundation::layout::ShardKey;
use crate::routing::{Leader, Node, ShardCall, shard_call};

shard_call! {
    /// Returns the next entries of the journal of a run. `None`: the run does not exist.
    pub(crate) struct ReadJournal {
        run: RunId,
        seen: u32,
    } -> Option<JournalPart>;
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct JournalPart {
    owner: Owner,
    /// The run that it continues.
    from: Option<RunId>,
    entries: Vec<Entry>,
}

impl ShardCall for ReadJournal {
    const ACTION: &'static str = ACTION;

    async fn serve(self, leader: Leader) -> Result<Option<JournalPart>, EngineError> {
        let reader = leader.read().await?;
        let Some(header) = reader.header(&self.run)? else {
            return Ok(None);
        };
        let entries = entries_after(&reader.records(&self.run), self.seen);
        Ok(Some(JournalPart {
            owner: header.owner,
            from: header.from.map(|it| it.run),
            entries,
        }))
    }
}

/// Returns the entries after the first `seen`, of the run that is `back` runs before this one. Empty: there are none.
pub(crate) async fn read(
    node: &Node,
    run: &RunId,
    back: usize,
    seen: u32,
) -> Result<Vec<Entry>, EngineError> {
    if back > MAX_RUNS {
        return Ok(Vec::new());
    }
    let (mut next, mut owner) = (Some(run.clone()), None);
    for left in (0..=back).rev() {
        let Some(run) = next else { break };
        let key = ShardKey::run(&run);
        let seen = if left == 0 { seen } else { u32::MAX };
        let Some(part) = node.call(&key, ReadJournal { run, seen }).await? else {
            break;
        };
        // Another owner can use the id of a deleted run.
        if *owner.get_or_insert_with(|| part.owner.clone()) != part.owner {
            break;
        }
        if left == 0 {
            return Ok(part.entries);
        }
        next = part.from;
    }
    Ok(Vec::new())
}
