//! If the pools of a cluster name regions, a step runs only in a region that it allows.

use std::collections::BTreeSet;

use meson_core::definition::{Definition, StepKind};

use crate::cluster::Cluster;

impl Cluster {
    pub(crate) fn regions_of_pools(&self) -> BTreeSet<String> {
        self.open_pools()
            .into_iter()
            .map(|pool| pool.region)
            .filter(|it| !it.is_empty())
            .collect()
    }

    pub(crate) fn has_regional_pools(&self) -> bool {
        !self.regions_of_pools().is_empty()
    }

    /// Returns whether a step with this region can run.
    pub(crate) fn has_pool_for(&self, region: &str) -> bool {
        self.missing_pool(&[region.to_owned()]).is_none()
    }

    /// Returns the problem of a step with these regions, if none of them has a pool.
    pub(crate) fn missing_pool(&self, regions: &[String]) -> Option<String> {
        regions.first()?;
        let known = self.regions_of_pools();
        if known.is_empty() || regions.iter().any(|it| known.contains(it)) {
            return None;
        }
        let (regions, known) = (regions.join(" or "), Vec::from_iter(known).join(", "));
        Some(format!(
            "no pool is in region {regions}; set `region` to one of: {known}"
        ))
    }

    /// Returns the problem of a step that names this pool, if it is closed.
    pub(super) fn closed_pool(&self, pool: &str) -> Option<String> {
        let is_closed = self.is_pool_closed(&self.topology(), pool);
        is_closed.then(|| format!("pool {pool} is retired; change `pool`, or remove it"))
    }

    /// Returns a problem for each step that would run in a region that it does not allow. Includes called workflows.
    pub(crate) fn misplaced_steps(&self, definition: &Definition) -> Vec<String> {
        let mut problems = Vec::new();
        for (_, step) in definition.steps() {
            let problem = match (&step.kind, step.pool.as_str(), &step.regions[..]) {
                (StepKind::Workflow { definition, .. }, ..) => {
                    self.misplaced_steps(definition).into_iter().next()
                }
                (kind, ..) if !kind.has_task() => None,
                (_, "", []) if !definition.region.is_empty() => {
                    self.missing_pool(std::slice::from_ref(&definition.region))
                }
                (_, pool, []) => self.closed_pool(pool),
                (_, "", regions) => self.missing_pool(regions),
                (_, pool, regions) => Some(self.region_of(pool))
                    .filter(|it| !it.is_empty() && !regions.contains(it))
                    .map(|it| format!("pool {pool} is in region {it}; change `pool` or `region`"))
                    .or_else(|| self.closed_pool(pool)),
            };
            problems.extend(problem.map(|problem| format!("step {}: {problem}", step.name)));
        }
        problems
    }
}
