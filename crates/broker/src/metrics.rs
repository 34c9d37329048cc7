//! Prometheus metrics of brokers, by pool.

use std::sync::atomic::AtomicI64;

use meson_core::units::Duration;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use crate::stats::{ReleaseReason, Stats, Status, Timing};

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Pool {
    pool: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PoolAndReason {
    pool: String,
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PoolAndAgent {
    pool: String,
    agent: String,
}

type Counters = Family<Pool, Counter>;
type Gauges = Family<Pool, Gauge<i64, AtomicI64>>;
type Histograms = Family<Pool, Histogram, fn() -> Histogram>;

/// Name and help of a metric, and the function that reads its value.
type Metric<S, V> = (&'static str, &'static str, fn(&S) -> V);

/// The metrics in [`BrokerMetrics::counters`].
const COUNTERS: [Metric<Stats, u64>; 5] = [
    ("launches", "Tasks launched", |s| s.launched),
    ("reconcile_rounds", "RECONCILE calls", |s| s.reconciliations),
    (
        "orphans_killed",
        "Tasks killed because no run needed them",
        |s| s.orphans_killed,
    ),
    ("updates_repeated", "Duplicate final status updates", |s| {
        s.repeated_updates
    }),
    (
        "brakes",
        "Times that the circuit breaker paused launches",
        |s| s.breaker_opened,
    ),
];

/// The metrics in [`BrokerMetrics::gauges`].
const GAUGES: [Metric<Status, usize>; 8] = [
    (
        "connected",
        "Whether there is a session with the resource manager",
        |s| s.connected.into(),
    ),
    ("queued", "Requests without a place", |s| s.queued),
    ("live", "Tasks that have not ended", |s| s.live),
    ("starting", "Launched tasks that do not run yet", |s| {
        s.starting
    }),
    ("agents", "Agents seen in this session", |s| s.agents),
    (
        "updates_unacknowledged",
        "Status updates that are not stored yet",
        |s| s.unacknowledged,
    ),
    ("questions", "Tasks that are being reconciled", |s| {
        s.reconciling
    }),
    (
        "brake",
        "Whether the circuit breaker has paused launches",
        |s| s.paused.into(),
    ),
];

/// Name and help of each counter in [`OfferCounters`], in the order of its fields.
const OFFER_COUNTERS: [(&str, &str); 7] = [
    ("offers_received", "Offers received"),
    ("offers_used", "Offers accepted"),
    (
        "offers_rescinded",
        "Offers withdrawn by the resource manager",
    ),
    ("revives", "REVIVE calls"),
    ("suppressions", "SUPPRESS calls"),
    ("constraint_updates", "UPDATE_FRAMEWORK calls"),
    ("inverse_offers", "Inverse offers accepted"),
];

/// The metrics of all brokers on this coordinator. Cheap to clone.
#[derive(Clone, Debug)]
pub struct BrokerMetrics {
    counters: [Counters; COUNTERS.len()],
    gauges: [Gauges; GAUGES.len()],
    offers: [Counters; OFFER_COUNTERS.len()],
    released: Family<PoolAndReason, Counter>,
    set_aside: Family<PoolAndAgent, Gauge<i64, AtomicI64>>,
    capacity_held: Histograms,
    request_to_launch: Histograms,
    capacity_to_launch: Histograms,
    launch_to_running: Histograms,
}

/// Counters of one pool, for resource managers that make offers.
#[derive(Clone, Debug, Default)]
pub(crate) struct OfferCounters {
    pub(crate) received: Counter,
    pub(crate) used: Counter,
    pub(crate) rescinded: Counter,
    pub(crate) revives: Counter,
    pub(crate) suppressions: Counter,
    pub(crate) constraint_updates: Counter,
    pub(crate) inverse_offers: Counter,
}

impl BrokerMetrics {
    /// Registers the metrics, all at zero.
    pub fn new(registry: &mut Registry) -> Self {
        let times = || Histograms::new_with_constructor(seconds as fn() -> Histogram);
        let metrics = Self {
            counters: Default::default(),
            gauges: Default::default(),
            offers: Default::default(),
            released: Family::default(),
            set_aside: Family::default(),
            capacity_held: times(),
            request_to_launch: times(),
            capacity_to_launch: times(),
            launch_to_running: times(),
        };
        let name = |name: &str| format!("broker_{name}");
        for ((short, help, _), counters) in COUNTERS.iter().zip(&metrics.counters) {
            registry.register(name(short), *help, counters.clone());
        }
        for ((short, help), counters) in OFFER_COUNTERS.iter().zip(&metrics.offers) {
            registry.register(name(short), *help, counters.clone());
        }
        for ((short, help, _), gauges) in GAUGES.iter().zip(&metrics.gauges) {
            registry.register(name(short), *help, gauges.clone());
        }
        registry.register(
            name("agent_set_aside"),
            "1 for each agent that is set aside because launches fail there",
            metrics.set_aside.clone(),
        );
        registry.register(
            name("offers_declined"),
            "Capacity of agents that was released, by reason",
            metrics.released.clone(),
        );
        for (short, help, times) in [
            (
                "offer_held_seconds",
                "Time from an offer to its use or release",
                &metrics.capacity_held,
            ),
            (
                "request_to_launch_seconds",
                "Time from a request to its launch",
                &metrics.request_to_launch,
            ),
            (
                "offer_to_launch_seconds",
                "Time from an offer to a launch on it",
                &metrics.capacity_to_launch,
            ),
            (
                "launch_to_running_seconds",
                "Time from a launch to RUNNING",
                &metrics.launch_to_running,
            ),
        ] {
            registry.register(name(short), help, times.clone());
        }
        metrics
    }

    /// Returns the metrics of one pool. They start at zero, as the broker's own counts do.
    pub(crate) fn pool(&self, pool: &str) -> PoolMetrics {
        PoolMetrics {
            pool: pool.to_owned(),
            metrics: self.clone(),
            exported: Stats::default(),
            set_aside: Vec::new(),
        }
    }

    pub(crate) fn offers(&self, pool: &str) -> OfferCounters {
        let label = Pool {
            pool: pool.to_owned(),
        };
        let [
            received,
            used,
            rescinded,
            revives,
            suppressions,
            constraint_updates,
            inverse_offers,
        ] = self
            .offers
            .each_ref()
            .map(|counters| Counter::clone(&counters.get_or_create(&label)));
        OfferCounters {
            received,
            used,
            rescinded,
            revives,
            suppressions,
            constraint_updates,
            inverse_offers,
        }
    }
}

fn seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 20))
}

/// The metrics of one broker.
#[derive(Debug)]
pub(crate) struct PoolMetrics {
    pool: String,
    metrics: BrokerMetrics,
    exported: Stats,
    set_aside: Vec<PoolAndAgent>,
}

impl PoolMetrics {
    fn label(&self) -> Pool {
        Pool {
            pool: self.pool.clone(),
        }
    }

    /// Exports the changes since the last call.
    pub(crate) fn export(&mut self, stats: &Stats, status: &Status) {
        let label = self.label();
        for ((_, _, read), gauges) in GAUGES.iter().zip(&self.metrics.gauges) {
            let value = i64::try_from(read(status)).unwrap_or(i64::MAX);
            gauges.get_or_create(&label).set(value);
        }
        if *stats == self.exported {
            return;
        }
        for ((_, _, read), counters) in COUNTERS.iter().zip(&self.metrics.counters) {
            let more = read(stats).saturating_sub(read(&self.exported));
            counters.get_or_create(&label).inc_by(more);
        }
        for reason in ReleaseReason::ALL {
            let count = |stats: &Stats| stats.released.get(&reason).copied().unwrap_or(0);
            let more = count(stats).saturating_sub(count(&self.exported));
            let label = PoolAndReason {
                pool: self.pool.clone(),
                reason: reason.name(),
            };
            self.metrics.released.get_or_create(&label).inc_by(more);
        }
        self.exported = stats.clone();
    }

    pub(crate) fn mark_agent(&mut self, agent: String, is_set_aside: bool) {
        let label = PoolAndAgent {
            pool: self.pool.clone(),
            agent,
        };
        if is_set_aside {
            self.metrics.set_aside.get_or_create(&label).set(1);
            self.set_aside.push(label);
        } else {
            self.metrics.set_aside.remove(&label);
            self.set_aside.retain(|it| *it != label);
        }
    }

    pub(crate) fn observe(&self, timing: Timing) {
        let (times, Duration(ms)) = match timing {
            Timing::CapacityHeld(time) => (&self.metrics.capacity_held, time),
            Timing::RequestToLaunch(time) => (&self.metrics.request_to_launch, time),
            Timing::CapacityToLaunch(time) => (&self.metrics.capacity_to_launch, time),
            Timing::LaunchToRunning(time) => (&self.metrics.launch_to_running, time),
        };
        times.get_or_create(&self.label()).observe(ms as f64 / 1e3);
    }
}

impl Drop for PoolMetrics {
    /// Sets the gauges to zero: the broker has ended, or runs on another coordinator now.
    fn drop(&mut self) {
        let label = self.label();
        for agent in &self.set_aside {
            self.metrics.set_aside.remove(agent);
        }
        for gauges in &self.metrics.gauges {
            gauges.get_or_create(&label).set(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use meson_core::matching::Shortage;
    use prometheus_client::encoding::text::encode;

    use super::*;

    #[test]
    fn metrics_export_counts_and_times_by_pool_and_reason() {
        let mut registry = Registry::with_prefix("meson");
        let metrics = BrokerMetrics::new(&mut registry);
        let mut pool = metrics.pool("default");
        let mut stats = Stats {
            launched: 5,
            reconciliations: 4,
            ..Stats::default()
        };
        stats.count_release(ReleaseReason::Busy(Shortage::Mem));
        stats.count_release(ReleaseReason::Busy(Shortage::Mem));
        stats.count_release(ReleaseReason::TooSmall(Shortage::Gpus));
        let status = Status {
            unacknowledged: 7,
            ..Status::default()
        };
        pool.export(&stats, &status);
        stats.launched += 1;
        pool.export(&stats, &status);
        pool.observe(Timing::CapacityToLaunch(Duration(12)));
        pool.observe(Timing::LaunchToRunning(Duration(250)));
        pool.mark_agent("a1".to_owned(), true);
        let offers = metrics.offers("default");
        offers.received.inc_by(6);
        offers.used.inc_by(2);
        offers.revives.inc_by(3);
        offers.suppressions.inc();
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        for line in [
            "meson_broker_launches_total{pool=\"default\"} 6",
            "meson_broker_offers_received_total{pool=\"default\"} 6",
            "meson_broker_offers_used_total{pool=\"default\"} 2",
            "meson_broker_offers_declined_total{pool=\"default\",reason=\"mem\"} 2",
            "meson_broker_offers_declined_total{pool=\"default\",reason=\"gpus_total\"} 1",
            "meson_broker_offers_declined_total{pool=\"default\",reason=\"where\"} 0",
            "meson_broker_agent_set_aside{pool=\"default\",agent=\"a1\"} 1",
            "meson_broker_revives_total{pool=\"default\"} 3",
            "meson_broker_suppressions_total{pool=\"default\"} 1",
            "meson_broker_reconcile_rounds_total{pool=\"default\"} 4",
            "meson_broker_updates_unacknowledged{pool=\"default\"} 7",
            "meson_broker_offer_to_launch_seconds_count{pool=\"default\"} 1",
            "meson_broker_launch_to_running_seconds_sum{pool=\"default\"} 0.25",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
