//! The Prometheus metrics of the controller.

pub(crate) mod alerts;
mod memory;
pub(crate) mod notifications;
pub(crate) mod queries;
#[cfg(test)]
mod reference_test;
pub(crate) mod rollouts;
mod store;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use kube::Resource;
use mtls::{Identity, RejectionCounters, RejectionReason};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

use self::store::StoreMetrics;
pub use alerts::AlertMetrics;
use memory::MemoryMetrics;
use notifications::NotificationMetrics;
pub use queries::QueryMetrics;
pub(crate) use rollouts::RolloutMetrics;

/// The labels for a reconcile phase and its result.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct PhaseLabels {
    /// The phase, such as "decide", "commit", "publish" or "webhook".
    pub phase: &'static str,
    /// "ok", or the kind of failure.
    pub result: &'static str,
}

/// The label that identifies a member.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct MemberLabels {
    member: String,
}

impl MemberLabels {
    pub fn new(member: &str) -> Self {
        Self { member: member.to_owned() }
    }
}

/// The label that identifies a CA Secret.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct SecretLabels {
    pub secret: &'static str,
}

/// The labels that identify a hub object.
#[derive(Clone, Debug, Hash, PartialEq, Eq, PartialOrd, Ord, EncodeLabelSet)]
pub(crate) struct ObjectLabels {
    pub kind: String,
    pub name: String,
}

impl ObjectLabels {
    pub fn new<K: Resource<DynamicType = ()>>(name: &str) -> Self {
        Self { kind: K::kind(&()).into_owned(), name: name.to_owned() }
    }
}

/// The labels for a rejected request.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
pub(crate) struct ResponseLabels {
    pub listener: &'static str,
    pub status: u16,
}

/// The labels for rejected connections and request bodies.
#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct RejectionLabels {
    listener: &'static str,
    reason: &'static str,
}

/// Counts of rejected connections and request bodies, by listener.
#[derive(Clone, Debug, Default)]
pub(crate) struct ListenerRejections {
    pub agents: Arc<RejectionCounters>,
    pub dashboard: Arc<RejectionCounters>,
    pub operations: Arc<RejectionCounters>,
}

impl Collector for ListenerRejections {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let help = "Rejected connections and request bodies, by listener and reason";
        let mut metric = encoder.encode_descriptor("rejected", help, None, MetricType::Counter)?;
        let listeners = [("agents", &self.agents), ("dashboard", &self.dashboard), ("operations", &self.operations)];
        for (listener, rejections) in listeners {
            for reason in RejectionReason::ALL {
                let labels = RejectionLabels { listener, reason: reason.as_str() };
                ConstCounter::new(rejections.get(reason)).encode(metric.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

/// The metrics of this process.
pub(crate) struct Metrics {
    registry: Registry,
    reconcile: Family<PhaseLabels, Histogram, fn() -> Histogram>,
    /// Decisions that violated an invariant or panicked. Each indicates a controller bug.
    pub invariant_violations: Counter,
    /// Failed lists and watches of the hub.
    pub hub_watch_failures: Counter,
    /// 1 for each hub object that is unreadable or makes the controller panic.
    pub hub_objects_unreadable: Family<ObjectLabels, Gauge>,
    /// 1 for each CA Secret that is missing or damaged and has not been restored.
    pub ca_secret_unusable: Family<SecretLabels, Gauge>,
    /// Times that this replica restored a CA Secret from memory.
    pub ca_secret_restores: Family<SecretLabels, Counter>,
    /// Failed configuration reloads.
    pub config_reload_failures: Counter,
    /// Events dropped because the queue was full.
    pub events_dropped: Counter,
    /// Agent reports written to the store.
    pub reports: Counter,
    /// Epoch changes because the store was new, restored or rewound.
    pub recoveries: Counter,
    /// Rollouts that are on hold because they disappeared from the hub.
    pub rollouts_missing: Gauge,
    /// Rollouts that are waiting for their turn in the decision loop.
    pub queue_depth: Gauge,
    /// Reports and uploads rejected for an implausible epoch.
    pub epochs_rejected: Family<MemberLabels, Counter>,
    /// Times that a member reported an assignment that the store never issued.
    pub members_ahead: Family<MemberLabels, Counter>,
    /// Rejected requests.
    pub requests_rejected: Family<ResponseLabels, Counter>,
    /// Rejected connections and request bodies.
    pub rejections: ListenerRejections,
    /// Open agent streams.
    pub streams: Gauge,
    /// 1 while this replica is the leader.
    pub leading: Gauge,
    /// How far the median replica clock is ahead of this replica's, in milliseconds.
    pub clock_offset_millis: Gauge,
    /// Queries to Prometheus servers.
    pub queries: QueryMetrics,
    /// The number of faults that the latest consistency check found.
    pub consistency_faults: Gauge,
    /// Memory usage and limit.
    pub memory: MemoryMetrics,
    /// Whether the store can be read and written.
    pub store: StoreMetrics,
    /// Alert delivery.
    pub alerts: AlertMetrics,
    /// Notification delivery.
    pub notifications: NotificationMetrics,
    /// Rollout status.
    pub rollouts: RolloutMetrics,
    /// This replica's certificate, and the gauge for the remaining fraction of its lifetime.
    certificate: (OnceLock<Arc<Identity>>, Gauge<f64, AtomicU64>),
}

/// Returns a duration histogram from 0.5ms (a typical decision) to 16s (above every timeout).
fn duration_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.0005, 2.0, 16))
}

impl Metrics {
    pub fn new() -> Self {
        let mut root = Registry::default();
        let registry = root.sub_registry_with_prefix("clusterrollout_controller");
        let reconcile = Family::<PhaseLabels, Histogram>::new_with_constructor(duration_histogram as fn() -> Histogram);
        let metrics = Self {
            reconcile: reconcile.clone(),
            invariant_violations: Counter::default(),
            hub_watch_failures: Counter::default(),
            hub_objects_unreadable: Family::default(),
            ca_secret_unusable: Family::default(),
            ca_secret_restores: Family::default(),
            config_reload_failures: Counter::default(),
            events_dropped: Counter::default(),
            reports: Counter::default(),
            recoveries: Counter::default(),
            rollouts_missing: Gauge::default(),
            queue_depth: Gauge::default(),
            epochs_rejected: Family::default(),
            members_ahead: Family::default(),
            requests_rejected: Family::default(),
            rejections: ListenerRejections::default(),
            streams: Gauge::default(),
            leading: Gauge::default(),
            clock_offset_millis: Gauge::default(),
            queries: QueryMetrics::default(),
            consistency_faults: Gauge::default(),
            memory: MemoryMetrics::default(),
            store: StoreMetrics::default(),
            alerts: AlertMetrics::default(),
            notifications: NotificationMetrics::default(),
            rollouts: RolloutMetrics::default(),
            certificate: Default::default(),
            registry: Registry::default(),
        };
        let help = "Duration of one reconcile by phase and result";
        registry.register_with_unit("reconcile_duration", help, Unit::Seconds, reconcile);
        let counters = [
            ("invariant_violations", "Decisions that violated an invariant or panicked", &metrics.invariant_violations),
            ("hub_watch_failures", "Failed lists and watches of the hub", &metrics.hub_watch_failures),
            ("config_reload_failures", "Failed configuration reloads", &metrics.config_reload_failures),
            ("events_dropped", "Events dropped because the queue was full", &metrics.events_dropped),
            ("reports", "Agent reports written to the store", &metrics.reports),
            ("store_recoveries", "Epoch changes because the store was new, restored or rewound", &metrics.recoveries),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, counter.clone());
        }
        let help = "Rollouts that are on hold because they disappeared from the hub";
        registry.register("rollouts_missing", help, metrics.rollouts_missing.clone());
        registry.register("queue_depth", "Rollouts that are waiting for a decision", metrics.queue_depth.clone());
        let help = "1 for each hub object that is unreadable or makes the controller panic";
        registry.register("hub_objects_unreadable", help, metrics.hub_objects_unreadable.clone());
        let help = "Member reports and uploads rejected for an implausible epoch";
        registry.register("epochs_rejected", help, metrics.epochs_rejected.clone());
        let help = "Times that a member reported an assignment that the store never issued, which blocks new assignments to it";
        registry.register("members_ahead", help, metrics.members_ahead.clone());
        let help = "Rejected requests, by listener and HTTP status";
        registry.register("requests_rejected", help, metrics.requests_rejected.clone());
        registry.register_collector(Box::new(metrics.rejections.clone()));
        registry.register("streams", "Open agent assignment streams", metrics.streams.clone());
        registry.register(
            "clock_offset_milliseconds",
            "How far the median replica clock is ahead of this replica's clock",
            metrics.clock_offset_millis.clone(),
        );
        registry.register("leading", "1 while this replica is the leader", metrics.leading.clone());
        let help = "Remaining fraction of this replica's certificate lifetime; renewal starts at one third";
        registry.register("certificate_remaining_ratio", help, metrics.certificate.1.clone());
        let help = "1 for each CA Secret that is missing or damaged and has not been restored";
        registry.register("ca_secret_unusable", help, metrics.ca_secret_unusable.clone());
        let help = "Times that this replica restored a CA Secret from memory";
        registry.register("ca_secret_restores", help, metrics.ca_secret_restores.clone());
        metrics.memory.register(registry);
        metrics.store.register(registry);
        metrics.queries.register(registry);
        metrics.alerts.register(registry);
        metrics.notifications.register(registry);
        // These use the product prefix, so the names do not depend on which binary exports them.
        let registry = root.sub_registry_with_prefix("clusterrollout");
        let help = "Faults found by the latest check at /debug/consistency; 0 before the first check";
        registry.register("consistency_faults", help, metrics.consistency_faults.clone());
        metrics.rollouts.register(registry);
        Self { registry: root, ..metrics }
    }

    /// Records the duration of a phase that began at `started`.
    pub fn observe(&self, phase: &'static str, result: &'static str, started: std::time::Instant) {
        self.reconcile.get_or_create(&PhaseLabels { phase, result }).observe(started.elapsed().as_secs_f64());
    }

    /// Exports the remaining lifetime of a certificate.
    pub fn watch_certificate(&self, identity: &Arc<Identity>) {
        // The process has only one certificate.
        let _ = self.certificate.0.set(Arc::clone(identity));
    }

    /// Encodes the metrics in the text exposition format.
    pub fn encode(&self) -> Result<String, std::fmt::Error> {
        if let Some(credentials) = self.certificate.0.get().and_then(|identity| identity.credentials()) {
            self.certificate.1.set(credentials.remaining_fraction(SystemTime::now()));
        }
        self.memory.refresh();
        let mut text = String::new();
        encode(&mut text, &self.registry)?;
        Ok(text)
    }
}
