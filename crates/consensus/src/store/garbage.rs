//! Counts the deleted bytes that are still in the tables of the state. fjall counts only keys, and a few keys may have most bytes.

use std::sync::atomic::{AtomicU64, Ordering};

use fjall::{Keyspace, OwnedWriteBatch};

/// The key of the count in `meta`. Release 0.4 ignores it.
const KEY: [u8; 7] = *b"garbage";
/// The count is stored each time that it has grown by this much.
const STORE_EVERY: u64 = 64 << 10;

/// The bytes that were deleted since the tables were rewritten.
pub(super) struct Garbage {
    meta: Keyspace,
    bytes: AtomicU64,
}

impl Garbage {
    pub(super) fn open(meta: &Keyspace) -> fjall::Result<Self> {
        let stored = meta.get(KEY)?.and_then(|it| it[..].try_into().ok());
        Ok(Self {
            meta: meta.clone(),
            bytes: AtomicU64::new(stored.map_or(0, u64::from_be_bytes)),
        })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Counts the keys and values that a batch deletes. Call it once for each batch.
    pub(super) fn add(&self, batch: &mut OwnedWriteBatch, bytes: usize) {
        let before = self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        let now = before + bytes as u64;
        if before / STORE_EVERY < now / STORE_EVERY {
            batch.insert(&self.meta, KEY, now.to_be_bytes());
        }
    }

    /// Subtracts an earlier result of [`bytes`](Self::bytes).
    pub(super) fn remove(&self, batch: &mut OwnedWriteBatch, bytes: u64) {
        let left = self.bytes.fetch_sub(bytes, Ordering::Relaxed) - bytes;
        batch.insert(&self.meta, KEY, left.to_be_bytes());
    }
}
