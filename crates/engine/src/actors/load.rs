//! The load of a coordinator: its runs and attempts with an actor, by owner.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use meson_core::owner::Owner;
use prometheus_client::metrics::gauge::Gauge;

use crate::foundation::lock;
use crate::foundation::metrics::Metrics;

pub(crate) struct Load {
    limit: usize,
    /// Changes only under the lock of `owners`.
    total: Gauge,
    /// Has no zeros.
    owners: Mutex<BTreeMap<Owner, usize>>,
}

/// Counts as one run or attempt until it is dropped.
pub(super) struct Counted {
    load: Arc<Load>,
    owner: Owner,
}

impl Load {
    pub(super) fn new(limit: usize, metrics: &Metrics) -> Arc<Self> {
        metrics
            .max_load
            .set(i64::try_from(limit).unwrap_or(i64::MAX));
        Arc::new(Self {
            limit,
            total: metrics.load.clone(),
            owners: Mutex::default(),
        })
    }

    pub(super) fn count(self: &Arc<Self>, owner: &Owner) -> Counted {
        let mut owners = lock(&self.owners);
        *owners.entry(owner.clone()).or_default() += 1;
        self.total.inc();
        Counted {
            load: Arc::clone(self),
            owner: owner.clone(),
        }
    }

    /// Describes the load if it has reached the limit. It names no owner, because owners can be private.
    pub(crate) fn excess(&self) -> Option<String> {
        let (total, limit) = (usize::try_from(self.total.get()).ok()?, self.limit);
        (total >= limit)
            .then(|| format!("{total} active runs and attempts, and its limit is {limit}"))
    }

    /// Describes the load if this owner must not add a run. An owner with less than an equal share of the limit always
    /// may, so no owner can lock out the others.
    pub(super) fn excess_for(&self, owner: &Owner) -> Option<String> {
        let excess = self.excess()?;
        let owners = lock(&self.owners);
        let own = *owners.get(owner)?;
        (own >= self.limit.div_ceil(owners.len()))
            .then(|| format!("{excess}; the owner of this run has {own} of them"))
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut owners = lock(&self.load.owners);
        self.load.total.dec();
        if let Some(count) = owners.get_mut(&self.owner) {
            *count -= 1;
            if *count == 0 {
                owners.remove(&self.owner);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_far_above_the_limit_leaves_others_their_share() {
        let load = Load::new(12, &Metrics::new());
        let fill = |name: &str| {
            let owner = Owner::from(name);
            let admit = || {
                load.excess_for(&owner)
                    .is_none()
                    .then(|| load.count(&owner))
            };
            std::iter::from_fn(admit).take(100).collect::<Vec<_>>()
        };
        let first = fill("ml");
        let attempts: Vec<_> = (0..100).map(|_| load.count(&Owner::from("ml"))).collect();
        let (second, third) = (fill("ads"), fill(""));
        assert_eq!([first.len(), second.len(), third.len()], [12, 6, 4]);
        drop((first, attempts, second, third));
        assert_eq!(load.excess(), None);
        assert!(lock(&load.owners).is_empty());
    }
}
