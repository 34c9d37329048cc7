//! Selects the store in which a search for logs begins.

use std::time::Duration;

use meson_core::ids::{RunId, TaskId};

use super::Engine;
use crate::foundation::boxed;
use crate::foundation::layout::ShardKey;
use crate::runs::attempts::IsWanted;

/// Without an answer in this time, it is faster to ask all stores.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

impl Engine {
    /// Returns the home region of a run. Empty: it has none.
    #[must_use]
    pub fn home_of_run(&self, run: &RunId) -> String {
        let shard = self.node.shard_of(&ShardKey::run(run));
        self.node.home_of(shard).unwrap_or_default()
    }

    /// Returns whether an attempt has surely not ended. After its end, any store can have the mark that its log is incomplete.
    #[boxed]
    pub async fn is_writing_logs(&self, task: &TaskId) -> bool {
        let Some(shard) = self.node.shard_at(&ShardKey::run(&task.run)) else {
            return false;
        };
        let call = IsWanted { task: task.first() };
        let is_live = self.node.call_unless_lost(&shard, call, ANSWER_WITHIN);
        is_live.await.unwrap_or(false)
    }
}
