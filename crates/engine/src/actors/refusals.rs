//! Remembers why runs of schedules, triggers and backfills wait, for the views of their workflows.
//!
//! Nothing is stored: a new leader tries all these runs again, and gets its own refusals.

use std::collections::BTreeMap;

use dashmap::DashMap;
use meson_consensus::ShardId;

/// The reasons by the name of the entry in the outbox, which begins with the workflow and a slash. A schedule has only these.
#[derive(Default)]
pub(crate) struct Refusals(DashMap<ShardId, BTreeMap<String, String>>);

impl Refusals {
    /// Records the result of the last try. `None`: it was not refused.
    pub(crate) fn set(&self, shard: ShardId, entry: &str, reason: Option<String>) {
        let mut reasons = self.0.entry(shard).or_default();
        match reason {
            Some(reason) => reasons.insert(entry.to_owned(), reason),
            None => reasons.remove(entry),
        };
    }

    pub(crate) fn clear(&self, shard: ShardId) {
        self.0.remove(&shard);
    }

    pub(crate) fn of(&self, shard: ShardId, workflow: &str) -> Option<String> {
        let (reasons, prefix) = (self.0.get(&shard)?, format!("{workflow}/"));
        let (entry, reason) = reasons.range(prefix.clone()..).next()?;
        entry.starts_with(&prefix).then(|| reason.clone())
    }
}
