//! A cache of parsed definitions.
//!
//! The state machine does not use definitions, so replicas may have different definitions in their
//! caches.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use meson_core::definition::Definition;
use meson_core::run::{Plan, Records, calls, journal};
use sha2::{Digest, Sha256};

use crate::foundation::error::EngineError;
use crate::foundation::lock;

/// Returns the SHA-256 digest of `bytes`, as `sha256:` and 64 hexadecimal digits.
#[must_use]
pub fn digest_of(bytes: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(bytes)))
}

/// Encodes a definition as it is stored and hashed.
pub(crate) fn to_bytes(definition: &Definition) -> Result<Vec<u8>, EngineError> {
    serde_json::to_vec(definition).map_err(|error| EngineError::Internal {
        action: "encode a definition",
        reason: error.to_string(),
    })
}

/// The most recently used definitions, parsed and validated. Cheap to clone.
#[derive(Clone)]
pub struct Definitions {
    inner: Arc<Mutex<Cache>>,
    capacity: usize,
}

#[derive(Default)]
struct Cache {
    tick: u64,
    plans: BTreeMap<String, (u64, Arc<Plan>)>,
}

impl Definitions {
    /// Creates a cache for this number of definitions.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self {
            inner: Arc::default(),
            capacity: capacity.max(1),
        }
    }

    /// Returns the definition with this digest. If it is not in the cache, `load` reads it.
    pub(crate) fn get(
        &self,
        digest: &str,
        load: impl FnOnce() -> Result<Option<bytes::Bytes>, EngineError>,
    ) -> Result<Arc<Plan>, EngineError> {
        if let Some(plan) = self.cached(digest) {
            return Ok(plan);
        }
        let broken = |reason: String| EngineError::Internal {
            action: "read a definition",
            reason,
        };
        let bytes = load()?.ok_or_else(|| broken(format!("{digest} does not exist")))?;
        let definition: Definition =
            serde_json::from_slice(&bytes).map_err(|error| broken(error.to_string()))?;
        let plan = Plan::accepted(Arc::new(definition)).map_err(|problems| {
            let first = problems
                .first()
                .map_or_else(String::new, |first| first.message.clone());
            broken(format!("this release cannot run it: {first}"))
        })?;
        let plan = Arc::new(plan);
        self.insert(digest, Arc::clone(&plan));
        Ok(plan)
    }

    /// Returns a definition with all callees that the records of its run have.
    pub(crate) fn with_callees(
        &self,
        plan: Arc<Plan>,
        records: &dyn Records,
    ) -> Result<Arc<Plan>, EngineError> {
        let Some(journal) = plan
            .function()
            .map(|_| journal(records))
            .filter(|it| it.callees as usize > plan.callees().len())
        else {
            return Ok(plan);
        };
        self.get(&journal.digest, || {
            let grown = calls::with_callees(plan.definition(), records);
            grown.map(|it| to_bytes(&it).map(Into::into)).transpose()
        })
    }

    /// Returns the definition with this digest, if it is in the cache.
    pub(crate) fn cached(&self, digest: &str) -> Option<Arc<Plan>> {
        let mut cache = lock(&self.inner);
        cache.tick += 1;
        let tick = cache.tick;
        let (used, plan) = cache.plans.get_mut(digest)?;
        *used = tick;
        Some(Arc::clone(plan))
    }

    pub(crate) fn insert(&self, digest: &str, plan: Arc<Plan>) {
        let mut cache = lock(&self.inner);
        cache.tick += 1;
        let tick = cache.tick;
        cache.plans.insert(digest.to_owned(), (tick, plan));
        if cache.plans.len() > self.capacity {
            let oldest = cache.plans.iter().min_by_key(|(_, (used, _))| *used);
            if let Some(oldest) = oldest.map(|(digest, _)| digest.clone()) {
                cache.plans.remove(&oldest);
            }
        }
    }
}
