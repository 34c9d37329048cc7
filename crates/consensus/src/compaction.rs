//! Log compaction: requests snapshots, and then the deletion of the log entries that they contain.
//! A snapshot costs nothing until it is sent, so the size of the state does not matter.
//!
//! Both wait while a replica receives a snapshot, because it needs the entries that follow. Without
//! them, it would need one snapshot after the other for as long as the shard is busy. From the
//! acknowledgement on, openraft itself keeps the entries that it has yet to send.

use std::{sync::Arc, time::Duration};

use openraft::type_config::async_runtime::watch::WatchReceiver as _;
use tokio::sync::watch;

use crate::{
    options::SnapshotPolicy,
    raft::{ReplicaProgress, ShardRaft},
    store::{LogInfo, Store},
};

/// How often the size of a log is checked if no entry is appended.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a requested snapshot or purge may take to begin.
const REQUEST_START: Duration = Duration::from_millis(100);

/// A smaller log stays when the node reclaims disk space.
const SMALL_LOG_BYTES: u64 = 64 << 10;

/// Requests a snapshot when a shard's log has grown enough since the last one, or when the node reclaims disk space.
pub(crate) struct Compaction {
    pub(crate) raft: ShardRaft,
    pub(crate) progress: Arc<ReplicaProgress>,
    pub(crate) log: LogInfo,
    /// Changes with each entry.
    pub(crate) appended: watch::Receiver<u64>,
    pub(crate) store: Arc<Store>,
    pub(crate) policy: SnapshotPolicy,
}

impl Compaction {
    pub(crate) async fn run(mut self, mut closing: watch::Receiver<bool>) {
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        // The last entry to delete, and the last one whose deletion was requested.
        let (mut needless, mut purged) = (None, None);
        let mut purges = self.store.purges.subscribe();
        loop {
            let mut reclaims = false;
            tokio::select! {
                _ = closing.wait_for(|closing| *closing) => break,
                Ok(()) = self.appended.changed() => {}
                Ok(()) = purges.changed() => reclaims = true,
                _ = check.tick() => {}
            }
            if self.waits_for_replica() {
                continue;
            }
            let [applied, contained, deleted] = self.positions();
            if reclaims && self.log.bytes() > SMALL_LOG_BYTES {
                needless = applied.max(needless);
                // Replicas that are a little behind get these entries first.
                tokio::time::sleep(CHECK_INTERVAL).await;
                continue;
            }
            let keep = self.policy.keep_entries;
            let shortened_at = deleted
                .max(needless)
                .map_or(0, |it| it.saturating_add(keep));
            let entries = applied.unwrap_or(0).saturating_sub(shortened_at);
            let requested = if let Some(upto) = needless.filter(|_| needless > purged) {
                if contained < needless {
                    self.raft.trigger().snapshot().await
                } else {
                    purged = needless;
                    self.raft.trigger().purge_log(upto).await
                }
            } else if applied >= Some(keep) && is_due(self.policy, entries, self.log.bytes()) {
                needless = applied.map(|it| it - keep);
                self.raft.trigger().snapshot().await
            } else {
                continue;
            };
            if requested.is_err() {
                break;
            }
            tokio::time::sleep(REQUEST_START).await;
        }
    }

    /// A replica that hangs must not fill the disk, so the log may only reach twice its usual limit, or twice the state.
    fn waits_for_replica(&self) -> bool {
        self.progress.sends_snapshot()
            && self.log.bytes() / 2 < self.store.state_bytes().max(self.policy.every_log_bytes)
    }

    /// Returns the last entry that is applied, the last one in a snapshot, and the last deleted one.
    fn positions(&self) -> [Option<u64>; 3] {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        [metrics.last_applied, metrics.snapshot, metrics.purged].map(|id| id.map(|id| id.index))
    }
}

/// Returns whether to shorten a log, for its number of new entries and its size.
fn is_due(policy: SnapshotPolicy, entries: u64, log_bytes: u64) -> bool {
    entries >= policy.every_entries
        || (log_bytes > policy.every_log_bytes && entries > policy.keep_entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_shortened_for_its_entries_or_its_bytes() {
        let policy = SnapshotPolicy {
            every_entries: 100,
            every_log_bytes: 1_000,
            keep_entries: 10,
        };
        assert!(!is_due(policy, 99, 900));
        assert!(is_due(policy, 100, 900));
        assert!(is_due(policy, 20, 1_001));
        // The last 10 entries are kept anyway, so a snapshot would free nothing.
        assert!(!is_due(policy, 10, 1_001));
    }
}
