//! The pools that an attempt may use, and when it moves from one to the next.
//!
//! A step that names several regions first uses the pool of the first region. If this pool has been
//! unreachable for [`pool_failover`](crate::foundation::options::EngineTiming::pool_failover),
//! waiting attempts move to the first other pool that is reachable. This is safe, because a broker
//! launches an attempt only after the attempt's agent was committed and confirmed. An attempt that
//! was launched does not move. It may be replaced by a new attempt, which starts with the first
//! region again.

use std::time::Duration;

use meson_core::ids::RunId;

use super::reachability::Outage;
use crate::cluster::Cluster;
use crate::foundation::layout::ShardKey;

/// A pool that an attempt may use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PoolOption {
    /// Empty: the pool has no region.
    pub(crate) region: String,
    pub(crate) name: String,
}

impl PoolOption {
    /// Returns its name for users. They usually name regions and not pools.
    fn label(&self) -> String {
        if self.region.is_empty() {
            format!("pool {}", self.name)
        } else {
            format!("region {}", self.region)
        }
    }
}

/// The pools that an attempt may use, in order of preference, and the one that it uses now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Route {
    pools: Vec<PoolOption>,
    current: usize,
    /// The `pool` and the regions of the step.
    stated: (String, Vec<String>),
}

/// The reaction of an attempt to an outage of its pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Decision {
    Stay,
    /// Decide again after this time.
    DecideAfter(Duration),
    /// Move to the pool with this index.
    MoveTo(usize),
}

impl Cluster {
    /// Returns the pools for a step that names `pool` or `regions`. If it names neither, uses the
    /// pool in the home region of the run, or else the default pool. Regions without an open pool are
    /// left out.
    pub(crate) fn route(&self, run: &RunId, pool: &str, regions: &[String]) -> Route {
        let option = |name: String| PoolOption {
            region: self.region_of(&name),
            name,
        };
        let route = |pools| Route {
            stated: (pool.to_owned(), regions.to_vec()),
            ..Route::new(pools)
        };
        if !pool.is_empty() {
            return route(vec![option(pool.to_owned())]);
        }
        let shard = self.shard_of(&ShardKey::run(run));
        let home = self.home_of(shard);
        let wanted = match regions {
            [] => home.as_slice(),
            regions => regions,
        };
        let mut pools = Vec::new();
        for region in wanted {
            let found = self
                .open_pools()
                .into_iter()
                .find(|it| it.region == *region);
            pools.extend(found.map(|it| option(it.name)));
        }
        if pools.is_empty() {
            pools.push(option(self.default_pool()));
        }
        route(pools)
    }

    /// Returns the route for an attempt whose pool was closed, or why it has none, with a remedy.
    pub(crate) fn reroute(&self, run: &RunId, former: &Route) -> Result<Route, String> {
        let (pool, regions) = &former.stated;
        let route = self.route(run, pool, regions);
        let problem = self
            .closed_pool(route.pool())
            .or_else(|| self.missing_pool(regions));
        problem.map_or(Ok(route), Err)
    }
}

impl Route {
    /// Creates a route that starts at the first of `pools`, which must not be empty.
    fn new(pools: Vec<PoolOption>) -> Self {
        Self {
            pools,
            current: 0,
            stated: Default::default(),
        }
    }

    /// Sets the current pool. It is added if it is missing, because the configuration may have changed.
    /// Does nothing if `pool` is empty.
    pub(crate) fn set_pool(&mut self, pool: &str) {
        if pool.is_empty() {
            return;
        }
        let known = self.pools.iter().position(|option| option.name == pool);
        self.current = known.unwrap_or_else(|| {
            self.pools.push(PoolOption {
                region: String::new(),
                name: pool.to_owned(),
            });
            self.pools.len() - 1
        });
    }

    pub(crate) fn pools(&self) -> &[PoolOption] {
        &self.pools
    }

    /// Returns the name of the current pool.
    pub(crate) fn pool(&self) -> &str {
        self.pools
            .get(self.current)
            .map_or("", |option| option.name.as_str())
    }

    pub(crate) fn has_choice(&self) -> bool {
        self.pools.len() > 1
    }

    /// Decides whether the attempt moves. `outages` has an entry for each pool.
    ///
    /// An attempt that is not `wanted` any more has no reason to move, but it must not wait for an
    /// unreachable pool forever. So it "moves" to its current pool, which reports the outage to the
    /// run.
    pub(crate) fn decide(
        &self,
        outages: &[Option<Outage>],
        failover: Duration,
        wanted: bool,
    ) -> Decision {
        let Some(outage) = outages.get(self.current).copied().flatten() else {
            return Decision::Stay;
        };
        match self.next(outages).or((!wanted).then_some(self.current)) {
            Some(next) if outage.duration >= failover => Decision::MoveTo(next),
            Some(_) => Decision::DecideAfter(failover - outage.duration),
            None => Decision::Stay,
        }
    }

    /// Returns the first other pool that is reachable.
    fn next(&self, outages: &[Option<Outage>]) -> Option<usize> {
        let is_reachable = |index: &usize| matches!(outages.get(*index), Some(None));
        (0..self.pools.len()).find(|index| *index != self.current && is_reachable(index))
    }

    /// Describes the outage of the current pool, for the history of the run.
    pub(crate) fn reason(&self, outages: &[Option<Outage>]) -> String {
        let outage = outages.get(self.current).copied().flatten();
        let label = self.pools.get(self.current).map(PoolOption::label);
        let label = label.unwrap_or_default();
        match outage {
            None => format!("{label} was unreachable"),
            Some(outage) => format!(
                "{label} was unreachable for {}: {}",
                seconds(outage.duration),
                outage.cause.text()
            ),
        }
    }

    /// Explains the outage of the current pool and its consequences. `None`: the pool is reachable.
    /// `launched`: the attempt may already be running there.
    pub(crate) fn explain(
        &self,
        outages: &[Option<Outage>],
        failover: Duration,
        launched: bool,
    ) -> Option<String> {
        let outage = outages.get(self.current).copied().flatten()?;
        let problem = format!(
            "pool {} has been unreachable for {} ({})",
            self.pool(),
            seconds(outage.duration),
            outage.cause.text()
        );
        let next = match self.next(outages).and_then(|next| self.pools.get(next)) {
            None if self.has_choice() => {
                "the step's other pools are unreachable too, and it waits".to_owned()
            }
            None => "the step can use no other pool, and waits".to_owned(),
            Some(next) => {
                let next = next.label();
                let left = failover.saturating_sub(outage.duration);
                match (launched, left.is_zero()) {
                    (false, true) => format!("the step moves to {next} now"),
                    (false, false) => format!("the step moves to {next} in {}", seconds(left)),
                    (true, true) => {
                        format!("unless the pool comes back, a new attempt starts in {next}")
                    }
                    (true, false) => format!(
                        "in {} the attempt counts as unreachable, and a new attempt can start in {next}",
                        seconds(left)
                    ),
                }
            }
        };
        Some(format!("{problem}; {next}"))
    }
}

/// Formats a duration in whole seconds, rounded up, so that a remaining time is never shown as 0.
fn seconds(duration: Duration) -> String {
    format!("{} s", duration.as_millis().div_ceil(1_000))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pools::reachability::Cause;

    const FAILOVER: Duration = Duration::from_secs(30);

    /// A route over `eu`, `us` and `ap`, with the current pool `pool`.
    fn route(pool: &str) -> Route {
        let option = |region: &str| PoolOption {
            region: region.to_owned(),
            name: format!("mesos-{region}"),
        };
        let mut route = Route::new(["eu", "us", "ap"].map(option).to_vec());
        route.set_pool(pool);
        route
    }

    fn default_route() -> Route {
        Route::new(vec![PoolOption {
            region: String::new(),
            name: "default".to_owned(),
        }])
    }

    fn outage(seconds: u64) -> Option<Outage> {
        Some(Outage {
            duration: Duration::from_secs(seconds),
            cause: Cause::NoBroker,
        })
    }

    #[test]
    fn attempt_stays_in_a_reachable_pool() {
        for pool in ["", "mesos-eu", "mesos-us"] {
            assert_eq!(
                route(pool).decide(&[None, None, None], FAILOVER, true),
                Decision::Stay,
                "even if its first choice is reachable again: {pool}"
            );
        }
    }

    #[test]
    fn attempt_moves_when_the_failover_time_is_over() {
        let route = route("");
        assert_eq!(
            route.decide(&[outage(29), None, None], FAILOVER, true),
            Decision::DecideAfter(Duration::from_secs(1))
        );
        assert_eq!(
            route.decide(&[outage(30), None, None], FAILOVER, true),
            Decision::MoveTo(1)
        );
    }

    #[test]
    fn attempt_moves_to_reachable_pools_only() {
        let route = route("");
        assert_eq!(
            route.decide(&[outage(99), outage(1), None], FAILOVER, true),
            Decision::MoveTo(2)
        );
        assert_eq!(
            route.decide(&[outage(99), outage(1), outage(50)], FAILOVER, true),
            Decision::Stay
        );
    }

    #[test]
    fn attempt_can_move_back() {
        let mut route = route("mesos-us");
        assert_eq!(route.pool(), "mesos-us");
        assert_eq!(
            route.decide(&[None, outage(31), None], FAILOVER, true),
            Decision::MoveTo(0)
        );
        route.set_pool("mesos-eu");
        assert_eq!(route.pool(), "mesos-eu");
    }

    #[test]
    fn attempt_with_one_pool_waits() {
        let route = default_route();
        assert!(!route.has_choice());
        assert_eq!(
            route.decide(&[outage(9_999)], FAILOVER, true),
            Decision::Stay
        );
        assert_eq!(
            route.explain(&[outage(42)], FAILOVER, false).unwrap(),
            "pool default has been unreachable for 42 s (no coordinator with its broker can be \
             reached); the step can use no other pool, and waits"
        );
    }

    #[test]
    fn unwanted_attempt_does_not_wait_forever() {
        let route = default_route();
        assert_eq!(
            route.decide(&[outage(29)], FAILOVER, false),
            Decision::DecideAfter(Duration::from_secs(1))
        );
        assert_eq!(
            route.decide(&[outage(30)], FAILOVER, false),
            Decision::MoveTo(0)
        );
        assert_eq!(route.decide(&[None], FAILOVER, false), Decision::Stay);
    }

    #[test]
    fn pool_that_left_the_configuration_is_added() {
        let route = route("mesos-old");
        assert_eq!((route.pool(), route.pools().len()), ("mesos-old", 4));
    }

    #[test]
    fn explanation_names_the_outage_and_the_next_pool() {
        let (waiting, launched) = (false, true);
        for (outages, is_launched, expected) in [
            (
                [outage(12), None, None],
                waiting,
                "the step moves to region us in 18 s",
            ),
            (
                [outage(42), None, None],
                waiting,
                "the step moves to region us now",
            ),
            (
                [outage(42), outage(1), outage(2)],
                waiting,
                "other pools are unreachable too",
            ),
            (
                [outage(12), None, None],
                launched,
                "in 18 s the attempt counts as unreachable",
            ),
            (
                [outage(42), outage(9), None],
                launched,
                "a new attempt starts in region ap",
            ),
        ] {
            let text = route("").explain(&outages, FAILOVER, is_launched).unwrap();
            assert!(
                text.starts_with("pool mesos-eu has been unreachable for"),
                "{text}"
            );
            assert!(text.contains(expected), "{text}");
        }
        assert_eq!(
            route("").explain(&[None, None, None], FAILOVER, waiting),
            None
        );
        let reason = route("").reason(&[outage(31), None, None]);
        assert!(
            reason.starts_with("region eu was unreachable for 31 s: no coordinator"),
            "{reason}"
        );
    }
}
