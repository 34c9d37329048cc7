//! The existing keys with [short-lived](super::StateMachine::short_lived) prefixes, in memory.
//!
//! The database keeps a mark for each deleted key until it merges its tables, and a scan passes over all of these
//! marks. So the scan of an index with few keys and millions of past ones takes seconds.

use std::collections::BTreeSet;
use std::sync::Mutex;

use bytes::Bytes;

use super::machine::Overlay;
use super::{StateSnapshot, StoreError, lock};

pub(crate) struct LiveKeys {
    prefixes: &'static [&'static [u8]],
    keys: Mutex<BTreeSet<Bytes>>,
}

impl LiveKeys {
    pub(crate) fn new(prefixes: &'static [&'static [u8]]) -> Self {
        Self {
            prefixes,
            keys: Mutex::default(),
        }
    }

    /// Replaces all keys by those of a state. Blocks the thread.
    pub(crate) fn load(&self, state: &StateSnapshot) -> Result<(), StoreError> {
        let records = self
            .prefixes
            .iter()
            .flat_map(|prefix| state.scan(prefix, None));
        let found = records.map(|record| record.map(|(key, _)| key));
        let found = found.collect::<Result<_, _>>()?;
        *lock(&self.keys) = found;
        Ok(())
    }

    /// Adds the new keys of a batch. Returns the deleted ones, to [`remove`](Self::remove) them after the batch is
    /// written. So no key of the database is missing at any time.
    pub(super) fn add(&self, writes: &Overlay) -> Vec<Vec<u8>> {
        let (mut keys, mut deleted) = (lock(&self.keys), Vec::new());
        for (key, value) in writes.iter().filter(|(key, _)| self.covers(key)) {
            match value {
                Some(_) => drop(keys.insert(Bytes::copy_from_slice(key))),
                None => deleted.push(key.clone()),
            }
        }
        deleted
    }

    pub(super) fn remove(&self, deleted: &[Vec<u8>]) {
        let mut keys = lock(&self.keys);
        for key in deleted {
            keys.remove(&key[..]);
        }
    }

    /// Returns whether the keys with this prefix are in memory.
    pub(crate) fn covers(&self, prefix: &[u8]) -> bool {
        self.prefixes.iter().any(|known| prefix.starts_with(known))
    }

    /// Returns the first key with this prefix, from the key `from` on.
    pub(crate) fn first(&self, prefix: &[u8], from: &[u8]) -> Option<Bytes> {
        use std::ops::Bound::{Included, Unbounded};
        let keys = lock(&self.keys);
        let first = keys
            .range::<[u8], _>((Included(from.max(prefix)), Unbounded))
            .next();
        first.filter(|key| key.starts_with(prefix)).cloned()
    }
}
