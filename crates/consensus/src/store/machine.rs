//! The interface of the replicated state machine, and the transaction through which it writes.

use std::{cell::RefCell, collections::BTreeMap, ops::Bound};

use bytes::Bytes;

use super::{StateBase, StoreError};
use crate::ids::ShardId;

/// The largest key of a state machine, in bytes.
pub const MAX_KEY_BYTES: usize = 8 << 10;

/// The replicated state machine of all shards.
///
/// All replicas apply the same commands in the same order, and must reach identical state. So
/// `apply` must be deterministic: it must not use a clock, randomness or the iteration order of
/// hash maps, and must read and write only through `tx`. For an invalid command it returns an error
/// in its response. All writes of a command take effect together.
pub trait StateMachine: Send + Sync + 'static {
    /// Applies one command to a shard and returns the response for its proposer. The response is
    /// dropped on other replicas, and when the log is replayed after a crash.
    ///
    /// # Errors
    /// This release cannot read the command or the state. The node stops, because its state would
    /// differ from the other replicas if it skipped the command.
    fn apply(
        &self,
        shard: ShardId,
        command: &[u8],
        tx: &mut Transaction<'_>,
    ) -> Result<Vec<u8>, CannotApply>;

    /// Returns whether readers can follow the changes of a key with [`Shard::changes`].
    ///
    /// [`Shard::changes`]: crate::Shard::changes
    fn announces(&self, key: &[u8]) -> bool {
        let _ = key;
        false
    }

    /// Returns the prefixes of keys that are deleted soon after they were written. Each replica keeps these keys in
    /// memory, for [`View::scan_live`](crate::View::scan_live).
    fn short_lived(&self) -> &'static [&'static [u8]] {
        &[]
    }

    /// Checks that this release can use a state: when the node starts, and before a snapshot from
    /// another node replaces the state.
    ///
    /// # Errors
    /// This release cannot use the state. The node does not start, or stops.
    fn check(&self, state: &Transaction<'_>) -> Result<(), CannotApply> {
        let _ = state;
        Ok(())
    }
}

/// Why this release cannot apply a committed command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CannotApply {
    /// The unreadable data, and the release that wrote it.
    pub cause: String,
    pub remedy: String,
}

/// Writes that are not in the database yet, by the state machine's key. `None` deletes the key.
pub(crate) type Overlay = BTreeMap<Vec<u8>, Option<Bytes>>;

/// Access to the state for one command. It contains the writes of this command and of all earlier
/// ones.
pub struct Transaction<'a> {
    base: &'a StateBase,
    /// Writes of earlier commands that wait for the same database batch.
    batch: &'a Overlay,
    own: Overlay,
    rejected: Option<String>,
    failed: RefCell<Option<StoreError>>,
}

/// The result of a command.
pub(crate) enum Applied {
    Writes(Overlay),
    /// The command broke a rule: drop its writes and return the reason to the proposer.
    Rejected(String),
}

impl<'a> Transaction<'a> {
    pub(crate) fn new(base: &'a StateBase, batch: &'a Overlay) -> Self {
        Self {
            base,
            batch,
            own: Overlay::new(),
            rejected: None,
            failed: RefCell::new(None),
        }
    }

    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<Bytes> {
        if let Some(written) = self.own.get(key).or_else(|| self.batch.get(key)) {
            return written.clone();
        }
        match self.base.get(key) {
            Ok(value) => value,
            Err(error) => {
                self.fail(error);
                None
            }
        }
    }

    /// Sets the value of a key. If the key is larger than [`MAX_KEY_BYTES`], the whole command has
    /// no effect, and its proposer gets [`crate::ProposeError::Rejected`].
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Bytes>) {
        let key = key.into();
        if key.len() > MAX_KEY_BYTES {
            self.rejected.get_or_insert_with(|| {
                format!("a key of {} bytes, the limit is {MAX_KEY_BYTES}", key.len())
            });
            return;
        }
        self.own.insert(key, Some(value.into()));
    }

    /// Deletes a key. Does nothing if the key does not exist.
    pub fn delete(&mut self, key: impl Into<Vec<u8>>) {
        self.own.insert(key.into(), None);
    }

    /// Returns the keys that start with `prefix`, in order, with their values. They are read
    /// lazily. To write while iterating, collect the keys first.
    pub fn scan<'t>(&'t self, prefix: &'t [u8]) -> impl Iterator<Item = (Bytes, Bytes)> + 't {
        self.scan_from(prefix, prefix)
    }

    /// Like [`scan`](Self::scan), but begins at `from`. Passing over deleted keys takes time, so a
    /// deletion in several steps should continue at the last key of the previous step.
    pub fn scan_from<'t>(
        &'t self,
        prefix: &'t [u8],
        from: &'t [u8],
    ) -> impl Iterator<Item = (Bytes, Bytes)> + 't {
        let first = from.max(prefix);
        let mut written: BTreeMap<&[u8], &Option<Bytes>> = BTreeMap::new();
        for layer in [self.batch, &self.own] {
            let from = (Bound::Included(first), Bound::Unbounded);
            for (key, value) in layer.range::<[u8], _>(from) {
                if !key.starts_with(prefix) {
                    break;
                }
                written.insert(key, value);
            }
        }
        let mut written = written.into_iter().peekable();
        let mut stored = self.base.scan(prefix, Some(first)).peekable();
        std::iter::from_fn(move || {
            loop {
                let take_written = match (stored.peek(), written.peek()) {
                    (None, None) => return None,
                    (None, Some(_)) => true,
                    (Some(Err(_)), _) | (Some(_), None) => false,
                    (Some(Ok((stored_key, _))), Some((written_key, _))) => {
                        *written_key <= &stored_key[..]
                    }
                };
                if !take_written {
                    return match stored.next()? {
                        Ok(pair) => Some(pair),
                        Err(error) => {
                            self.fail(error);
                            None
                        }
                    };
                }
                let (key, value) = written.next()?;
                if matches!(stored.peek(), Some(Ok((stored_key, _))) if &stored_key[..] == key) {
                    stored.next();
                }
                if let Some(value) = value {
                    return Some((Bytes::copy_from_slice(key), value.clone()));
                }
            }
        })
    }

    /// Stores the error of a failed read. The state machine continues with a wrong value, but its
    /// writes are dropped and the node stops.
    fn fail(&self, error: StoreError) {
        self.failed.borrow_mut().get_or_insert(error);
    }

    pub(crate) fn finish(self) -> Result<Applied, StoreError> {
        if let Some(error) = self.failed.into_inner() {
            return Err(error);
        }
        Ok(match self.rejected {
            Some(reason) => Applied::Rejected(reason),
            None => Applied::Writes(self.own),
        })
    }
}
