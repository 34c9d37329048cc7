//! Log compaction: requests snapshots, and then the deletion of the log entries that they contain.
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
    store::{LogInfo, SnapshotInfo},
};

/// How often the size of a log is checked if no entry is appended.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How long a requested snapshot or purge may take to begin.
const REQUEST_START: Duration = Duration::from_millis(100);

/// Requests a snapshot when a shard's log has grown enough since the last one.
pub(crate) struct Compaction {
    pub(crate) raft: ShardRaft,
    pub(crate) progress: Arc<ReplicaProgress>,
    pub(crate) log: LogInfo,
    /// Changes with each entry.
    pub(crate) appended: watch::Receiver<u64>,
    pub(crate) snapshots: SnapshotInfo,
    pub(crate) policy: SnapshotPolicy,
}

impl Compaction {
    pub(crate) async fn run(mut self, mut closing: watch::Receiver<bool>) {
        let mut check = tokio::time::interval(CHECK_INTERVAL);
        check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut purged = None;
        loop {
            tokio::select! {
                _ = closing.wait_for(|closing| *closing) => break,
                Ok(()) = self.appended.changed() => {}
                _ = check.tick() => {}
            }
            if self.waits_for_replica() {
                continue;
            }
            let last = self.log.last().map_or(0, |id| id.index);
            let entries = last.saturating_sub(self.snapshots.index());
            let requested = if let Some(upto) = self.needless().filter(|it| Some(*it) > purged) {
                purged = Some(upto);
                self.raft.trigger().purge_log(upto).await
            } else if is_due(self.policy, entries, self.log.bytes(), || {
                self.snapshots.bytes()
            }) {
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

    /// A replica that hangs must not fill the disk, so the log may only reach twice its usual limit.
    fn waits_for_replica(&self) -> bool {
        self.progress.sends_snapshot()
            && self.log.bytes() / 2 < self.snapshots.bytes().max(self.policy.every_log_bytes)
    }

    /// Returns the last entry that may be deleted.
    fn needless(&self) -> Option<u64> {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let contained = metrics.snapshot.min(metrics.last_applied)?;
        contained.index.checked_sub(self.policy.keep_entries)
    }
}

/// Returns whether to write a snapshot, for a number of new entries and the size of the log.
///
/// A snapshot contains the whole state. So the log must also have grown to the size of the last
/// snapshot. Then snapshots write no more bytes than the log, even if the state is large.
fn is_due(
    policy: SnapshotPolicy,
    entries: u64,
    log_bytes: u64,
    snapshot_bytes: impl FnOnce() -> u64,
) -> bool {
    let grown = entries >= policy.every_entries
        || (log_bytes > policy.every_log_bytes && entries > policy.keep_entries);
    grown && {
        let snapshot_bytes = snapshot_bytes();
        snapshot_bytes <= policy.every_log_bytes || log_bytes >= snapshot_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_state_is_written_less_often() {
        let policy = SnapshotPolicy {
            every_entries: 100,
            every_log_bytes: 1_000,
            keep_entries: 10,
        };
        for (entries, log_bytes, snapshot_bytes, due) in [
            (99, 900, 0, false),
            (100, 900, 1_000, true),
            (20, 1_001, 500, true),
            // The last 10 entries are kept anyway, so a snapshot would free nothing.
            (10, 1_001, 500, false),
            (100, 900, 50_000, false),
            (100, 50_000, 50_000, true),
        ] {
            let got = is_due(policy, entries, log_bytes, || snapshot_bytes);
            assert_eq!(
                got, due,
                "{entries} entries, {log_bytes} bytes after {snapshot_bytes}"
            );
        }
    }
}
