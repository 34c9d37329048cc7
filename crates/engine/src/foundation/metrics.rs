//! Metrics in the text format of Prometheus. The API adds its own metrics to the same registry.

use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex};

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Metric, Registry};

use meson_broker::BrokerMetrics;

use super::lock;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ActorLabel {
    /// `guardian`, `workflow`, `step` or `broker`.
    pub actor: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct CertificateLabel {
    /// `node`, `authority`, `http` or `pool NAME`.
    pub certificate: String,
}

/// The engine's metrics. Cheap to clone; all clones share the same counters.
#[derive(Clone)]
pub struct Metrics {
    pub transitions: Counter,
    pub proposals: Counter,
    pub proposals_failed: Counter,
    pub events_per_proposal: Histogram,
    pub commit_seconds: Histogram,
    pub step_overhead_seconds: Histogram,
    pub active_runs: Gauge<i64, AtomicI64>,
    pub active_steps: Gauge<i64, AtomicI64>,
    pub waiting_steps: Gauge<i64, AtomicI64>,
    pub load: Gauge<i64, AtomicI64>,
    pub max_load: Gauge<i64, AtomicI64>,
    pub runs_refused: Counter,
    pub attempts_spilled: Counter,
    pub restarts: Family<ActorLabel, Counter>,
    pub crashes: Counter,
    pub job_crashes: Family<[(&'static str, String); 1], Counter>,
    pub jobs_failed: Gauge<i64, AtomicI64>,
    pub certificates: Family<CertificateLabel, Gauge<i64, AtomicI64>>,
    pub runs_submitted: Counter,
    pub runs_ended: Counter,
    pub runs_stuck: Gauge<i64, AtomicI64>,
    pub runs_deleted: Counter,
    pub blobs_deleted: Counter,
    pub copies_missing: Gauge<i64, AtomicI64>,
    pub copies_lost: Gauge<i64, AtomicI64>,
    pub backup_lacking: Gauge<i64, AtomicI64>,
    pub store_up: Gauge<i64, AtomicI64>,
    pub notifications_sent: Counter,
    pub notifications_given_up: Counter,
    pub spans_sent: Counter,
    pub spans_dropped: Counter,
    /// Passed to the brokers of this coordinator.
    pub(crate) broker: BrokerMetrics,
    registry: Arc<Mutex<Registry>>,
}

/// Creates metrics and registers them. The text lists them in the order of these calls.
struct Registrar(Registry);

impl Registrar {
    fn metric<M: Metric + Clone + Default>(&mut self, name: &str, help: &str) -> M {
        let metric = M::default();
        self.0.register(name, help, metric.clone());
        metric
    }

    fn histogram(
        &mut self,
        name: &str,
        help: &str,
        buckets: impl Iterator<Item = f64>,
    ) -> Histogram {
        let histogram = Histogram::new(buckets);
        self.0.register(name, help, histogram.clone());
        histogram
    }
}

impl Metrics {
    #[must_use]
    pub fn new() -> Self {
        let mut all = Registrar(Registry::with_prefix("meson"));
        let seconds = || exponential_buckets(0.000_05, 1.5, 30);
        Self {
            broker: BrokerMetrics::new(&mut all.0),
            transitions: all.metric("transitions", "Committed events of runs"),
            proposals: all.metric("proposals", "Proposals of runs' actors"),
            proposals_failed: all.metric(
                "proposals_failed",
                "Proposals of runs' actors that were not committed",
            ),
            events_per_proposal: all.histogram(
                "events_per_proposal",
                "Events per proposal",
                exponential_buckets(1.0, 2.0, 14),
            ),
            commit_seconds: all.histogram(
                "commit_seconds",
                "Time from a proposal to its commit",
                seconds(),
            ),
            step_overhead_seconds: all.histogram(
                "step_overhead_seconds",
                "Time from the end of a step to the request for resources of the next step",
                seconds(),
            ),
            active_runs: all.metric("active_runs", "Runs with an actor on this coordinator"),
            active_steps: all.metric("active_steps", "Attempts with an actor on this coordinator"),
            waiting_steps: all.metric("waiting_steps", "Attempts that wait for resources"),
            attempts_spilled: all.metric(
                "attempts_spilled",
                "Attempts that moved to another region because their pool was unreachable",
            ),
            restarts: all.metric("actor_restarts", "Restarted actors"),
            crashes: all.metric("actor_crashes", "Crashed actors"),
            job_crashes: all.metric("job_crashes", "Crashes of background jobs"),
            jobs_failed: all.metric(
                "jobs_failed",
                "Background jobs that do not run because they crashed too often",
            ),
            certificates: all.metric(
                "certificate_expires_in_seconds",
                "Time until a certificate of this coordinator expires",
            ),
            runs_submitted: all.metric("runs_submitted", "Submitted runs"),
            load: all.metric(
                "load",
                "Runs and attempts in the memory of this coordinator",
            ),
            max_load: all.metric(
                "max_load",
                "Load from which this coordinator refuses new runs",
            ),
            runs_refused: all.metric(
                "runs_refused",
                "Submissions and retries that were refused because of the load or a full disk",
            ),
            runs_ended: all.metric("runs_ended", "Ended runs"),
            runs_stuck: all.metric(
                "runs_stuck",
                "Runs that stopped because their actor keeps crashing; each needs an operator",
            ),
            runs_deleted: all.metric(
                "runs_deleted",
                "Runs deleted on request or after their retention time",
            ),
            blobs_deleted: all.metric(
                "blobs_deleted",
                "Blobs deleted because no run or artifact refers to them",
            ),
            copies_missing: all.metric(
                "copies_missing",
                "Objects in the shards led here whose files lack a second copy or cannot be read. An unfinished count adds 1",
            ),
            copies_lost: all.metric(
                "copies_lost",
                "Artifacts, aliases, workflows and active runs in the shards led here with a file that no store has",
            ),
            backup_lacking: all.metric(
                "backup_lacking",
                "1 if the newest backup in the stores is older than two intervals, or lacks shards",
            ),
            store_up: all.metric(
                "store_up",
                "0 if the last check of the store of artifacts and logs has failed, otherwise 1",
            ),
            notifications_sent: all.metric(
                "notifications_sent",
                "Notifications about runs that their targets accepted",
            ),
            notifications_given_up: all.metric(
                "notifications_given_up",
                "Notifications about runs that their targets did not accept for a day",
            ),
            spans_sent: all.metric("spans_sent", "Spans of traces that the collector accepted"),
            spans_dropped: all.metric(
                "spans_dropped",
                "Spans of traces that were dropped, because the collector was too slow or refused them",
            ),
            registry: Arc::new(Mutex::new(all.0)),
        }
    }

    /// Adds metrics of another component to the registry.
    pub fn register(&self, add: impl FnOnce(&mut Registry)) {
        add(&mut lock(&self.registry));
    }

    pub(crate) fn restarted(&self, actor: &'static str) {
        self.restarts.get_or_create(&ActorLabel { actor }).inc();
    }

    /// Returns all metrics in the text format of OpenMetrics 1.0.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        let registry = lock(&self.registry);
        // Writing to a string cannot fail. If a metric fails to encode, the others are still returned.
        if let Err(error) = encode(&mut text, &registry) {
            tracing::error!(%error, "cannot encode metrics");
        }
        text
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_contains_counters_and_histograms() {
        let metrics = Metrics::new();
        metrics.clone().transitions.inc_by(3);
        metrics.restarted("step");
        metrics.step_overhead_seconds.observe(0.0004);
        let text = metrics.text();
        assert!(text.contains("meson_transitions_total 3"), "{text}");
        assert!(
            text.contains("meson_actor_restarts_total{actor=\"step\"} 1"),
            "{text}"
        );
        assert!(
            text.contains("meson_step_overhead_seconds_count 1"),
            "{text}"
        );
    }
}
