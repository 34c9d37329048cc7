//! [`View`]: reads a consistent snapshot of a shard's applied state.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;

use crate::{
    errors::ReadError,
    ids::{LogIndex, ShardId},
    store::{LiveKeys, OfflineReplicas, StateSnapshot},
};

/// The state of a shard at one moment. Later writes are not visible.
///
/// A view is cheap and does not block writers. Drop it soon: the database keeps old data for it,
/// and the data directory stays open while a view exists.
pub struct View {
    pub(crate) snapshot: StateSnapshot,
    live: Arc<LiveKeys>,
}

impl OfflineReplicas {
    /// Returns the applied state of a shard.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn view(&self, shard: ShardId) -> io::Result<View> {
        let state = self.store.state_snapshot(shard)?;
        let live = LiveKeys::new(self.machine.short_lived());
        live.load(&state)?;
        Ok(View::new(state, Arc::new(live)))
    }
}

impl View {
    pub(crate) fn new(snapshot: StateSnapshot, live: Arc<LiveKeys>) -> Self {
        Self { snapshot, live }
    }

    #[must_use]
    pub fn shard(&self) -> ShardId {
        self.snapshot.shard()
    }

    /// Returns the last log entry that the view contains. `None`: no entry was applied yet.
    #[must_use]
    pub fn applied(&self) -> Option<LogIndex> {
        self.snapshot.applied_index().map(LogIndex::new)
    }

    /// Returns the value of a key.
    ///
    /// # Errors
    /// [`ReadError::Store`] if the database cannot be read.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        Ok(self.snapshot.get(key)?)
    }

    /// Returns up to `limit` keys that start with `prefix`, in order, with their values. `from` is
    /// the first key to return (inclusive); `None` begins at the prefix. To get the next page, pass
    /// the last key with a zero byte appended.
    ///
    /// # Errors
    /// [`ReadError::Store`] if the database cannot be read.
    pub fn scan(
        &self,
        prefix: &[u8],
        from: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, ReadError> {
        self.iter(prefix, from).take(limit).collect()
    }

    /// Like [`scan`](Self::scan), but the time for a [short-lived](crate::StateMachine::short_lived) prefix does not
    /// depend on the number of its deleted keys. May leave out keys that were deleted after this view was made.
    ///
    /// # Errors
    /// [`ReadError::Store`] if the database cannot be read.
    pub fn scan_live(
        &self,
        prefix: &[u8],
        from: Option<&[u8]>,
        limit: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, ReadError> {
        if !self.live.covers(prefix) {
            return self.scan(prefix, from, limit);
        }
        let (mut found, mut from) = (Vec::new(), from.unwrap_or_default().to_vec());
        while found.len() < limit
            && let Some(key) = self.live.first(prefix, &from)
        {
            from = [&key[..], &[0]].concat();
            found.extend(self.get(&key)?.map(|value| (key, value)));
        }
        Ok(found)
    }

    /// Like [`scan`](Self::scan), but lazy and without a limit.
    pub fn iter<'v>(
        &'v self,
        prefix: &'v [u8],
        from: Option<&'v [u8]>,
    ) -> impl DoubleEndedIterator<Item = Result<(Bytes, Bytes), ReadError>> + 'v {
        self.snapshot
            .scan(prefix, from)
            .map(|item| item.map_err(ReadError::from))
    }

    /// Writes the records that `include` selects by their keys, in the format that
    /// [`ConsensusNode::restore`](crate::ConsensusNode::restore) reads. Blocks the thread.
    ///
    /// # Errors
    /// The database cannot be read, or `out` cannot be written.
    pub fn write_backup(
        &self,
        include: impl Fn(&[u8]) -> bool,
        out: &mut impl Write,
    ) -> io::Result<()> {
        self.snapshot.write_backup(include, out)
    }
}
