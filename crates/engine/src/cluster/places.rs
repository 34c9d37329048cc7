//! The pools and stores that this node uses: those of its configuration that the shape has not closed.

use meson_artifacts::Stores;
use meson_protocol::api::ShapePool;

use super::Cluster;
use crate::foundation::places::Configured;
use crate::foundation::topology::Topology;

impl Topology {
    /// Returns a problem for each open pool and store that a configuration with these ones lacks.
    #[must_use]
    pub fn missing_places(&self, pools: Vec<ShapePool>, stores: &Stores) -> Vec<String> {
        self.missing_in(&Configured::new(pools, Some(stores)))
    }

    pub(super) fn missing_in(&self, file: &Configured) -> Vec<String> {
        // A closed store is needed until it is copied.
        let is_moving = self.place_change().is_some_and(|it| !it.left.is_empty());
        match is_moving {
            true => self.places.missing_in(file),
            false => self.present_places().missing_in(file),
        }
    }
}

impl Cluster {
    fn configured_pools(&self) -> Vec<ShapePool> {
        let names = self.options().brokers.iter().flat_map(|it| it.pools());
        let pool = |name: String| ShapePool {
            region: self.region_of(&name),
            name,
        };
        names.map(pool).collect()
    }

    pub(crate) fn configured(&self) -> Configured {
        Configured::new(self.configured_pools(), self.options().stores.as_ref())
    }

    /// Returns the pools that take new attempts, in the order of the configuration.
    pub(crate) fn open_pools(&self) -> Vec<ShapePool> {
        let (mut pools, topology) = (self.configured_pools(), self.topology());
        pools.retain(|it| !topology.present_places().closed.pools.contains(it));
        pools
    }

    /// Returns the pool for steps that name no pool and no region.
    pub(crate) fn default_pool(&self) -> String {
        let (usual, topology) = (&self.options().default_pool, self.topology());
        let shaped = &topology.present_places().open.pools;
        if shaped.is_empty() {
            return usual.clone();
        }
        let open = self.open_pools();
        let named = open.iter().find(|it| it.name == *usual);
        let pool = named.or_else(|| shaped.iter().find(|it| open.contains(it)));
        pool.map_or(usual, |it| &it.name).clone()
    }

    pub(crate) fn is_pool_closed(&self, topology: &Topology, pool: &str) -> bool {
        let mut closed = topology.present_places().closed.pools.iter();
        closed.any(|it| it.name == pool && it.region == self.region_of(pool))
    }

    /// Completes when a pool is closed.
    pub(crate) async fn pool_closes(self, pool: String) {
        let mut topology = self.watch_topology();
        // The sender lives as long as `self`.
        let _ = topology.wait_for(|it| self.is_pool_closed(it, &pool)).await;
    }

    /// Marks the stores that a topology has closed, and its default store.
    pub(super) fn mark_stores(&self, topology: &Topology) {
        if let Some(stores) = &self.options().stores {
            let places = topology.present_places().with(&self.configured());
            stores.set_open(&places.open.stores);
        }
    }
}
