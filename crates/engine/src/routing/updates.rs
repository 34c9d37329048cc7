//! Wakes long polls, and steps that wait for a child run or a signal, when their object changes.
//!
//! Only objects with a subscriber have an entry, so changes of all other objects cost one lookup.

use std::borrow::Borrow;
use std::hash::Hash;
use std::sync::Arc;

use dashmap::DashMap;
use meson_core::ids::RunId;
use tokio::sync::watch;

/// The subscribers of objects on this coordinator, by the id of the object. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Updates<K: Eq + Hash> {
    subscribers: Arc<DashMap<K, watch::Sender<()>>>,
}

pub(crate) type RunUpdates = Updates<RunId>;

impl<K: Eq + Hash> Default for Updates<K> {
    fn default() -> Self {
        Self {
            subscribers: Arc::default(),
        }
    }
}

/// A subscription to the changes of one object. Ends when dropped.
pub(crate) struct Subscription<K: Eq + Hash = RunId> {
    key: K,
    changes: Option<watch::Receiver<()>>,
    updates: Updates<K>,
}

impl<K: Eq + Hash + Clone> Updates<K> {
    pub(crate) fn subscribe(&self, key: &K) -> Subscription<K> {
        let changes = self
            .subscribers
            .entry(key.clone())
            .or_insert_with(|| watch::Sender::new(()))
            .subscribe();
        Subscription {
            key: key.clone(),
            changes: Some(changes),
            updates: self.clone(),
        }
    }

    /// Reports that a change of the object was committed.
    pub(crate) fn publish<Q>(&self, key: &Q)
    where
        K: Borrow<Q>,
        Q: Eq + Hash + ?Sized,
    {
        if let Some(sender) = self.subscribers.get(key) {
            sender.send_replace(());
        }
    }

    /// Wakes all subscribers.
    pub(crate) fn publish_all(&self) {
        for sender in self.subscribers.iter() {
            sender.send_replace(());
        }
    }

    /// Returns whether there are subscribers.
    pub(crate) fn is_used(&self) -> bool {
        !self.subscribers.is_empty()
    }
}

impl<K: Eq + Hash> Subscription<K> {
    /// Waits for the next change since the last call.
    pub(crate) async fn changed(&mut self) {
        if let Some(changes) = &mut self.changes {
            // The sender lives as long as this subscription.
            let _ = changes.changed().await;
        }
    }
}

impl<K: Eq + Hash> Drop for Subscription<K> {
    fn drop(&mut self) {
        self.changes = None;
        self.updates
            .subscribers
            .remove_if(&self.key, |_, sender| sender.receiver_count() == 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn subscriber_sees_a_change_and_leaves_no_entry() {
        let updates = RunUpdates::default();
        let run: RunId = "w-1".parse().unwrap();
        updates.publish(&run);
        let mut subscription = updates.subscribe(&run);
        updates.publish(&run);
        tokio::time::timeout(std::time::Duration::from_secs(300), subscription.changed())
            .await
            .unwrap();
        drop(subscription);
        assert!(updates.subscribers.is_empty());
    }
}
