//! Remembers the hashes of entries. It is a cache: a forgotten one is only written again.

use core::sync::atomic::{AtomicU64, Ordering::Relaxed};

const SLOTS: usize = 4_096;
const WAYS: usize = 8;
const COUNT: u64 = 0xff;

/// Each has the upper bits of a hash, and a count.
static TABLE: [AtomicU64; SLOTS] = [const { AtomicU64::new(0) }; SLOTS];
static SALT: AtomicU64 = AtomicU64::new(0);

/// Forgets all keys. Clearing the table would copy its pages in each fork.
pub(super) fn forget() {
    SALT.fetch_add(1, Relaxed);
}

#[derive(Clone, Copy)]
pub(super) struct Key(u64);

impl Key {
    pub(super) fn new(kind: u8) -> Self {
        Self(SALT.load(Relaxed) << 8).with_number(kind.into())
    }

    pub(super) fn with_number(self, number: u64) -> Self {
        let product = u128::from(self.0 ^ number ^ 0x243f_6a88_85a3_08d3) * 0x9e37_79b9_7f4a_7c15;
        Self(product as u64 ^ (product >> 64) as u64)
    }

    pub(super) fn with(self, text: &[u8]) -> Self {
        let (words, rest) = text.as_chunks();
        let words = words.iter().map(|it| u64::from_le_bytes(*it));
        let last = rest.iter().fold(1, |word, it| word << 8 | u64::from(*it));
        words.chain([last]).fold(self, Self::with_number)
    }

    fn slot(self) -> (&'static AtomicU64, u64) {
        let start = (self.0 >> 8) as usize;
        for way in 0..WAYS {
            let slot = &TABLE[start.wrapping_add(way) % SLOTS];
            match slot.load(Relaxed) {
                0 => return (slot, 0),
                found if found | COUNT == self.0 | COUNT => return (slot, found & COUNT),
                _ => {}
            }
        }
        (&TABLE[start % SLOTS], 0)
    }

    pub(super) fn is_known(self) -> bool {
        self.slot().1 > 0
    }

    /// Returns how often it has been added, including this time.
    pub(super) fn add(self) -> u64 {
        let (slot, count) = self.slot();
        let count = COUNT.min(count + 1);
        slot.store(self.0 & !COUNT | count, Relaxed);
        count
    }
}
