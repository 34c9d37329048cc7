//! Metrics in the text format of Prometheus. The API adds its own metrics to the same registry.

use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex, PoisonError};

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use meson_broker::BrokerMetrics;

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
    pub store_up: Gauge<i64, AtomicI64>,
    pub notifications_sent: Counter,
    pub notifications_given_up: Counter,
    pub spans_sent: Counter,
    pub spans_dropped: Counter,
    /// Passed to the brokers of this coordinator.
    pub(crate) broker: BrokerMetrics,
    registry: Arc<Mutex<Registry>>,
}

impl Metrics {
    #[must_use]
    pub fn new() -> Self {
        let mut registry = Registry::with_prefix("meson");
        let seconds = || Histogram::new(exponential_buckets(0.000_05, 1.5, 30));
        let metrics = Self {
            transitions: Counter::default(),
            proposals: Counter::default(),
            proposals_failed: Counter::default(),
            events_per_proposal: Histogram::new(exponential_buckets(1.0, 2.0, 14)),
            commit_seconds: seconds(),
            step_overhead_seconds: seconds(),
            active_runs: Gauge::default(),
            active_steps: Gauge::default(),
            waiting_steps: Gauge::default(),
            load: Gauge::default(),
            max_load: Gauge::default(),
            runs_refused: Counter::default(),
            attempts_spilled: Counter::default(),
            restarts: Family::default(),
            crashes: Counter::default(),
            job_crashes: Family::default(),
            jobs_failed: Gauge::default(),
            certificates: Family::default(),
            runs_submitted: Counter::default(),
            runs_ended: Counter::default(),
            runs_stuck: Gauge::default(),
            runs_deleted: Counter::default(),
            blobs_deleted: Counter::default(),
            copies_missing: Gauge::default(),
            copies_lost: Gauge::default(),
            store_up: Gauge::default(),
            notifications_sent: Counter::default(),
            notifications_given_up: Counter::default(),
            spans_sent: Counter::default(),
            spans_dropped: Counter::default(),
            broker: BrokerMetrics::new(&mut registry),
            registry: Arc::default(),
        };
        let m = &metrics;
        registry.register(
            "transitions",
            "Committed events of runs",
            m.transitions.clone(),
        );
        registry.register(
            "proposals",
            "Proposals of runs' actors",
            m.proposals.clone(),
        );
        registry.register(
            "proposals_failed",
            "Proposals of runs' actors that were not committed",
            m.proposals_failed.clone(),
        );
        registry.register(
            "events_per_proposal",
            "Events per proposal",
            m.events_per_proposal.clone(),
        );
        registry.register(
            "commit_seconds",
            "Time from a proposal to its commit",
            m.commit_seconds.clone(),
        );
        registry.register(
            "step_overhead_seconds",
            "Time from the end of a step to the request for resources of the next step",
            m.step_overhead_seconds.clone(),
        );
        registry.register(
            "active_runs",
            "Runs with an actor on this coordinator",
            m.active_runs.clone(),
        );
        registry.register(
            "active_steps",
            "Attempts with an actor on this coordinator",
            m.active_steps.clone(),
        );
        registry.register(
            "waiting_steps",
            "Attempts that wait for resources",
            m.waiting_steps.clone(),
        );
        registry.register(
            "attempts_spilled",
            "Attempts that moved to another region because their pool was unreachable",
            m.attempts_spilled.clone(),
        );
        registry.register("actor_restarts", "Restarted actors", m.restarts.clone());
        registry.register("actor_crashes", "Crashed actors", m.crashes.clone());
        registry.register(
            "job_crashes",
            "Crashes of background jobs",
            m.job_crashes.clone(),
        );
        registry.register(
            "jobs_failed",
            "Background jobs that do not run because they crashed too often",
            m.jobs_failed.clone(),
        );
        registry.register(
            "certificate_expires_in_seconds",
            "Time until a certificate of this coordinator expires",
            m.certificates.clone(),
        );
        registry.register("runs_submitted", "Submitted runs", m.runs_submitted.clone());
        registry.register(
            "load",
            "Runs and attempts in the memory of this coordinator",
            m.load.clone(),
        );
        registry.register(
            "max_load",
            "Load from which this coordinator refuses new runs",
            m.max_load.clone(),
        );
        registry.register(
            "runs_refused",
            "Submissions and retries that were refused because of the load or a full disk",
            m.runs_refused.clone(),
        );
        registry.register("runs_ended", "Ended runs", m.runs_ended.clone());
        registry.register(
            "runs_stuck",
            "Runs that stopped because their actor keeps crashing; each needs an operator",
            m.runs_stuck.clone(),
        );
        registry.register(
            "runs_deleted",
            "Runs deleted on request or after their retention time",
            m.runs_deleted.clone(),
        );
        registry.register(
            "blobs_deleted",
            "Blobs deleted because no run or artifact refers to them",
            m.blobs_deleted.clone(),
        );
        registry.register(
            "copies_missing",
            "Objects in the shards led here whose files lack a second copy or cannot be read. An unfinished count adds 1",
            m.copies_missing.clone(),
        );
        registry.register(
            "copies_lost",
            "Artifacts, aliases, workflows and active runs in the shards led here with a file that no store has",
            m.copies_lost.clone(),
        );
        registry.register(
            "store_up",
            "0 if the last check of the store of artifacts and logs has failed, otherwise 1",
            m.store_up.clone(),
        );
        registry.register(
            "notifications_sent",
            "Notifications about runs that their targets accepted",
            m.notifications_sent.clone(),
        );
        registry.register(
            "notifications_given_up",
            "Notifications about runs that their targets did not accept for a day",
            m.notifications_given_up.clone(),
        );
        registry.register(
            "spans_sent",
            "Spans of traces that the collector accepted",
            m.spans_sent.clone(),
        );
        registry.register(
            "spans_dropped",
            "Spans of traces that were dropped, because the collector was too slow or refused them",
            m.spans_dropped.clone(),
        );
        *metrics
            .registry
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = registry;
        metrics
    }

    /// Adds metrics of another component to the registry.
    pub fn register(&self, add: impl FnOnce(&mut Registry)) {
        add(&mut self.registry.lock().unwrap_or_else(PoisonError::into_inner));
    }

    pub(crate) fn restarted(&self, actor: &'static str) {
        self.restarts.get_or_create(&ActorLabel { actor }).inc();
    }

    /// Returns all metrics in the text format of OpenMetrics 1.0.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        let registry = self.registry.lock().unwrap_or_else(PoisonError::into_inner);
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
