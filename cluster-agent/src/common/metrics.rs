//! The agent's Prometheus metrics.

#[cfg(test)]
mod reference_test;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use mtls::Identity;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ReconcileLabels {
    intent: &'static str,
    result: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct OutcomeLabels {
    result: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct AcceptLabels {
    source: &'static str,
}

/// The metrics of this process.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    reconciles: Family<ReconcileLabels, Histogram, fn() -> Histogram>,
    applies: Family<OutcomeLabels, Counter>,
    reports: Family<OutcomeLabels, Counter>,
    accepted: Family<AcceptLabels, Counter>,
    member_queries: Family<OutcomeLabels, Counter>,
    /// The number of open assignment streams: one for an agent, or one per member for a remote agent.
    pub stream_connected: Gauge,
    /// The number of Leases held: one for an agent, or one per member for a remote agent.
    pub lease_held: Gauge,
    /// The number of assignments rejected because of a stale fence.
    pub fences_rejected: Counter,
    /// The number of fences of withdrawn assignments that were dropped to stay within the limit.
    pub fences_dropped: Counter,
    /// The number of enqueues that were dropped because the work queue was full.
    pub enqueues_dropped: Counter,
    /// The TLS identity that holds the client certificate for the hub, and the gauge for the remaining fraction of that
    /// certificate's lifetime.
    certificate: (OnceLock<Arc<Identity>>, Gauge<f64, AtomicU64>),
}

/// Increments a gauge for as long as the guard exists.
#[derive(Debug)]
pub struct GaugeGuard(Gauge);

impl GaugeGuard {
    /// Increments the gauge.
    pub fn new(gauge: &Gauge) -> Self {
        gauge.inc();
        Self(gauge.clone())
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Creates a duration histogram from 1ms (a read) to 32s (the longest timeout).
fn duration_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.001, 2.0, 16))
}

/// Creates counters that start at zero, because `increase` misses the first event of a series that starts at 1.
fn zeros<L: Clone + Eq + std::hash::Hash>(labels: impl IntoIterator<Item = L>) -> Family<L, Counter> {
    let family = Family::<L, Counter>::default();
    for labels in labels {
        drop(family.get_or_create(&labels));
    }
    family
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("clusterrollout_agent");
        let reconciles =
            Family::<ReconcileLabels, Histogram>::new_with_constructor(duration_histogram as fn() -> Histogram);
        let outcome = |result| OutcomeLabels { result };
        let applies = zeros(["applied", "repaired", "reverted", "conflict", "rejected", "failed"].map(outcome));
        let reports = zeros(["sent", "failed", "rejected", "dropped"].map(outcome));
        let accepted = zeros(["webhook", "list", "stream"].map(|source| AcceptLabels { source }));
        let member_queries = zeros(["sent", "failed", "dropped"].map(outcome));
        let stream_connected = Gauge::default();
        let lease_held = Gauge::default();
        let fences_rejected = Counter::default();
        let fences_dropped = Counter::default();
        let enqueues_dropped = Counter::default();
        let certificate = (OnceLock::new(), Gauge::<f64, AtomicU64>::default());
        let help =
            "Remaining fraction of the lifetime of the client certificate for the hub, which is renewed at one third";
        registry.register("certificate_remaining_ratio", help, certificate.1.clone());
        let help = "Duration of an assignment reconcile, by intent and result";
        registry.register_with_unit("reconcile_duration", help, Unit::Seconds, reconciles.clone());
        registry.register("applies", "Number of writes to workloads, by result", applies.clone());
        registry.register("reports", "Number of reports to the hub, by result", reports.clone());
        let help = "Number of assignments accepted, including duplicates, by source";
        registry.register("assignments_accepted", help, accepted.clone());
        let help = "Number of Prometheus query batches run for the hub, by delivery result";
        registry.register("member_queries", help, member_queries.clone());
        let help = "Number of open assignment streams: 1 for an agent, or 1 per member for a remote agent";
        registry.register("stream_connected", help, stream_connected.clone());
        let help = "Number of Leases held by this process: 1 for an agent, or 1 per member for a remote agent";
        registry.register("lease_held", help, lease_held.clone());
        registry.register(
            "fences_rejected",
            "Number of assignments rejected because of a stale fence",
            fences_rejected.clone(),
        );
        registry.register(
            "fences_dropped",
            "Number of fences dropped to stay within the storage limit",
            fences_dropped.clone(),
        );
        registry.register(
            "enqueues_dropped",
            "Number of assignments not enqueued because the work queue was full",
            enqueues_dropped.clone(),
        );
        Self {
            registry,
            reconciles,
            applies,
            reports,
            accepted,
            member_queries,
            stream_connected,
            lease_held,
            fences_rejected,
            fences_dropped,
            enqueues_dropped,
            certificate,
        }
    }
}

impl Metrics {
    /// Records a reconcile.
    pub fn record_reconcile(&self, intent: &'static str, result: &'static str, duration: Duration) {
        self.reconciles.get_or_create(&ReconcileLabels { intent, result }).observe(duration.as_secs_f64());
    }

    /// Records a write to a workload. The result is "applied", "repaired", "reverted", "conflict", "rejected" or
    /// "failed".
    pub fn record_apply(&self, result: &'static str) {
        self.applies.get_or_create(&OutcomeLabels { result }).inc();
    }

    /// Records reports. The result is "sent", "failed", "rejected" or "dropped".
    pub fn record_reports(&self, result: &'static str, count: usize) {
        self.reports.get_or_create(&OutcomeLabels { result }).inc_by(count as u64);
    }

    /// Records a stored assignment. The source is "webhook", "list" (the start of a stream) or "stream".
    pub fn record_accepted(&self, source: &'static str) {
        self.accepted.get_or_create(&AcceptLabels { source }).inc();
    }

    /// Records a member query. The result is "sent", "failed" or "dropped".
    pub fn record_member_query(&self, result: &'static str) {
        self.member_queries.get_or_create(&OutcomeLabels { result }).inc();
    }

    /// Exports the remaining lifetime of the certificate in `identity`.
    pub fn watch_certificate(&self, identity: &Arc<Identity>) {
        // A process has only one identity.
        let _ = self.certificate.0.set(Arc::clone(identity));
    }

    /// Encodes the metrics in the `OpenMetrics` text format.
    pub fn encode(&self) -> Result<String, std::fmt::Error> {
        if let Some(credentials) = self.certificate.0.get().and_then(|identity| identity.credentials()) {
            self.certificate.1.set(credentials.remaining_fraction(SystemTime::now()));
        }
        let mut text = String::new();
        encode(&mut text, &self.registry)?;
        Ok(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hub::accept::Source;

    #[test]
    fn metrics_have_expected_names() {
        let metrics = Metrics::default();
        metrics.record_reconcile("Apply", "ok", Duration::from_millis(5));
        metrics.record_apply("applied");
        metrics.record_reports("sent", 2);
        metrics.record_accepted(Source::Webhook.as_str());
        metrics.record_member_query("sent");
        metrics.lease_held.set(1);
        let text = metrics.encode().unwrap();
        for line in [
            "clusterrollout_agent_reconcile_duration_seconds_count{intent=\"Apply\",result=\"ok\"} 1",
            "clusterrollout_agent_applies_total{result=\"applied\"} 1",
            "clusterrollout_agent_reports_total{result=\"sent\"} 2",
            "clusterrollout_agent_assignments_accepted_total{source=\"webhook\"} 1",
            "clusterrollout_agent_member_queries_total{result=\"sent\"} 1",
            "clusterrollout_agent_lease_held 1",
            "clusterrollout_agent_stream_connected 0",
            "clusterrollout_agent_fences_rejected_total 0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} not found in\n{text}");
        }
    }
}
