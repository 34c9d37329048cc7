//! The last changes of a shard, for readers that follow its state.

use std::{collections::VecDeque, sync::Mutex};

use bytes::Bytes;
use tokio::sync::watch;

use super::lock;
use crate::ids::LogIndex;

/// Number of changes that are kept for each shard.
const KEPT: usize = 2_048;

/// The last changed keys of a shard that its state machine
/// [announces](super::StateMachine::announces).
///
/// The position of a change is the index of its log entry. So a reader can continue with the replica
/// of another node. That replica may report some changes again, because replicas apply entries in
/// different groups.
pub struct RecentChanges {
    known: Mutex<Known>,
    /// The position of the newest change that readers can see.
    newest: watch::Sender<u64>,
}

struct Known {
    /// All changes after this position are known.
    complete_after: u64,
    /// Positions and keys, in the order of the log.
    changes: VecDeque<(u64, Bytes)>,
}

/// Some changes of a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedKeys {
    /// In the order of the log. A key may be repeated.
    pub keys: Vec<Bytes>,
    /// The position after these changes.
    pub position: LogIndex,
}

impl RecentChanges {
    /// `applied`: the position of the current state.
    pub(crate) fn new(applied: u64) -> Self {
        Self {
            known: Mutex::new(Known {
                complete_after: applied,
                changes: VecDeque::new(),
            }),
            newest: watch::Sender::new(applied),
        }
    }

    /// Adds changes before they become visible. So a reader of the state never misses one. Returns
    /// whether there are any.
    pub(super) fn add<'k>(&self, position: u64, keys: impl Iterator<Item = &'k Vec<u8>>) -> bool {
        let mut keys = keys.peekable();
        if keys.peek().is_none() {
            return false;
        }
        let mut known = lock(&self.known);
        for key in keys {
            if known.changes.len() == KEPT
                && let Some((oldest, _)) = known.changes.pop_front()
            {
                known.complete_after = oldest;
            }
            let key = Bytes::copy_from_slice(key);
            known.changes.push_back((position, key));
        }
        true
    }

    /// Wakes readers after changes became visible.
    pub(super) fn publish(&self, position: u64) {
        self.newest.send_replace(position);
    }

    /// Forgets all changes, because a snapshot replaces the state.
    pub(super) fn restart(&self, position: u64) {
        *lock(&self.known) = Known {
            complete_after: position,
            changes: VecDeque::new(),
        };
    }

    /// Returns the changes after one position, up to the position of a [`View`](crate::View). There
    /// can be more than `limit`, because changes with the same position are not separated. `None`:
    /// some of the changes are not known any more.
    #[must_use]
    pub fn between(&self, after: LogIndex, until: LogIndex, limit: usize) -> Option<ChangedKeys> {
        let known = lock(&self.known);
        if after.get() < known.complete_after || after > until {
            return None;
        }
        let first = known.changes.partition_point(|(at, _)| *at <= after.get());
        let mut found = ChangedKeys {
            keys: Vec::new(),
            position: until,
        };
        let mut last = after.get();
        for (at, key) in known.changes.range(first..) {
            if *at > until.get() {
                break;
            }
            if found.keys.len() >= limit && *at != last {
                found.position = LogIndex::new(last);
                break;
            }
            last = *at;
            found.keys.push(key.clone());
        }
        Some(found)
    }

    /// Waits for a change after this position.
    pub async fn after(&self, position: LogIndex) {
        let mut newest = self.newest.subscribe();
        // The sender lives as long as `self`.
        let _ = newest.wait_for(|newest| *newest > position.get()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(changes: &RecentChanges, position: u64, keys: &[&str]) {
        let keys: Vec<Vec<u8>> = keys.iter().map(|key| key.as_bytes().to_vec()).collect();
        assert_eq!(changes.add(position, keys.iter()), !keys.is_empty());
    }

    fn between(
        changes: &RecentChanges,
        after: u64,
        until: u64,
        limit: usize,
    ) -> Option<(Vec<Bytes>, u64)> {
        let found = changes.between(LogIndex::new(after), LogIndex::new(until), limit)?;
        Some((found.keys, found.position.get()))
    }

    #[test]
    fn pages_do_not_separate_changes_of_one_position() {
        let changes = RecentChanges::new(10);
        add(&changes, 11, &["a", "b"]);
        add(&changes, 12, &[]);
        add(&changes, 14, &["a"]);
        add(&changes, 15, &["c"]);
        let keys = |text: &'static str| -> Vec<Bytes> {
            text.split_whitespace().map(Bytes::from).collect()
        };
        assert_eq!(between(&changes, 10, 13, 9), Some((keys("a b"), 13)));
        assert_eq!(between(&changes, 10, 15, 1), Some((keys("a b"), 11)));
        assert_eq!(between(&changes, 11, 15, 9), Some((keys("a c"), 15)));
        assert_eq!(between(&changes, 15, 20, 9), Some((keys(""), 20)));
    }

    #[test]
    fn forgotten_changes_are_reported_as_a_gap() {
        let changes = RecentChanges::new(0);
        for position in 1..=KEPT as u64 + 2 {
            add(&changes, position, &["key"]);
        }
        let end = KEPT as u64 + 2;
        assert_eq!(between(&changes, 1, end, KEPT), None);
        assert_eq!(between(&changes, 2, end, KEPT).unwrap().0.len(), KEPT);
        assert_eq!(
            between(&changes, end + 1, end, KEPT),
            None,
            "a later position belongs to another history"
        );
        changes.restart(end + 5);
        assert_eq!(between(&changes, end, end + 5, KEPT), None);
        assert_eq!(
            between(&changes, end + 5, end + 5, KEPT),
            Some((vec![], end + 5))
        );
    }

    #[tokio::test]
    async fn readers_wait_until_a_change_is_visible() {
        let changes = RecentChanges::new(3);
        add(&changes, 4, &["a"]);
        let wait = changes.after(LogIndex::new(3));
        tokio::pin!(wait);
        assert!(futures::poll!(&mut wait).is_pending());
        changes.publish(4);
        wait.await;
    }
}
