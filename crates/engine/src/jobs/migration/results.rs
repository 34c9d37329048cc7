//! Adds the results from before cluster version 3 to the index by which they expire, once for each shard.

use serde::{Deserialize, Serialize};

use crate::catalog::results::{Edit, StepResult};
use crate::foundation::error::EngineError;
use crate::machine::{Change, Entry, Reader};
use crate::routing::Leader;

/// Results per command. Each has at most 256 KiB.
const PAGE: usize = 64;

/// Exists, with an empty name, when the work is done.
#[derive(Serialize, Deserialize)]
struct IndexIsComplete;

impl Entry for IndexIsComplete {
    const TABLE: &'static str = "result-index/";
}

pub(super) fn is_due(reader: &Reader) -> Result<bool, EngineError> {
    Ok(reader.entry::<IndexIsComplete>("")?.is_none()
        && !reader.entries::<StepResult>("", None, 1)?.is_empty())
}

pub(super) async fn fill_index(leader: &Leader) -> Result<(), EngineError> {
    let mut after: Option<String> = None;
    loop {
        let reader = leader.read().await?;
        let page = reader.entries::<StepResult>("", after.as_deref(), PAGE)?;
        let Some(last) = page.last() else {
            drop(reader);
            let done = Change::put("", 0, &IndexIsComplete)?;
            return leader.write(vec![done]).await.map(drop);
        };
        let mut edit = Edit::new(leader, reader);
        for result in &page {
            edit.add_use(&result.name, result.value.used_at)?;
        }
        // After a conflict, the page is read again.
        if edit.commit().await? {
            after = Some(last.name.clone());
        }
    }
}
