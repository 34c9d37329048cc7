//! Caches lists of outputs. Each step of a loop may read an output from all iterations of an
//! earlier loop. Without the cache, this would read as many records as the product of both widths.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::Value;

use super::gathered::Gathered;
use super::limits;

/// The generation of the run, the outputs, and their form.
pub(super) type Wanted = (u32, Gathered, Form);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    List,
    ListOrReference,
    Digest,
}

/// Lists of outputs from ended loops, with their sizes. Entries may be dropped at any time.
#[derive(Debug, Default)]
pub struct OutputCache(Mutex<Cache>);

#[derive(Debug, Default)]
struct Cache {
    values: BTreeMap<Wanted, (Value, usize)>,
    bytes: usize,
}

impl OutputCache {
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, wanted: &Wanted) -> Option<(Value, usize)> {
        self.cache().values.get(wanted).cloned()
    }

    pub(super) fn put(&self, wanted: Wanted, value: &Value, bytes: usize) {
        let mut cache = self.cache();
        if cache.bytes.saturating_add(bytes) > limits::GATHERED_BYTES {
            *cache = Cache::default();
        }
        cache.bytes += bytes;
        cache.values.insert(wanted, (value.clone(), bytes));
    }
}

/// A copy starts with an empty cache.
impl Clone for OutputCache {
    fn clone(&self) -> Self {
        Self::default()
    }
}
