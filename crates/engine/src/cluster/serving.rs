//! Keeps the broker of a pool on the coordinators that [can serve it](meson_protocol::serving).

use meson_consensus::ShardId;
use meson_protocol::api::ShapePool;

use super::Cluster;

impl Cluster {
    fn is_served(&self, pool: &str, node: &str) -> bool {
        let address = self.options().pool_addresses.get(pool).copied();
        let members = self.consensus().members().borrow().clone();
        let regions = members.values().map(|it| it.region.as_str());
        address
            .unwrap_or_default()
            .is_served(&self.region_of(pool), node, regions)
    }

    pub(crate) fn can_serve(&self, pool: &str) -> bool {
        self.is_served(pool, &self.options().region)
    }

    /// Returns the pools that some member cannot serve, each with the shard of its broker.
    fn bound_pools(&self) -> impl Iterator<Item = (ShapePool, ShardId)> {
        let members = self.consensus().members().borrow().clone();
        let all = self.open_pools().into_iter();
        all.filter(move |pool| {
            members
                .values()
                .any(|it| !self.is_served(&pool.name, &it.region))
        })
        .map(|pool| {
            let shard = self.shard_of(&self.pool_key(&pool.name));
            (pool, shard)
        })
    }

    /// Returns the region that should lead a shard. Without a home, that is the one which can serve its pool.
    pub(super) fn leading_region(&self, shard: ShardId) -> Option<String> {
        let of_pool = || self.bound_pools().find(|it| it.1 == shard);
        self.home_of(shard).or_else(|| Some(of_pool()?.0.region))
    }

    /// Returns a problem for each pool whose shard is led where nobody can serve it.
    pub(super) fn unserved_pools(&self) -> Vec<String> {
        let members = self.consensus().members().borrow().clone();
        let problem = |(ShapePool { name, region }, shard)| {
            let remedy = if members.values().all(|it| it.region != region) {
                "add a coordinator there, name the `slurm_conf` or `kubeconfig` of the pool, or delete the pool".to_owned()
            } else if self.leading_region(shard).as_ref() != Some(&region) {
                format!(
                    "add a [[cluster.group]] with home = {region:?}, and run `mesonctl cluster apply`"
                )
            } else {
                return None;
            };
            Some(format!(
                "pool {name} starts no steps, because its broker must run in {region}; {remedy}"
            ))
        };
        self.bound_pools().filter_map(problem).collect()
    }
}
