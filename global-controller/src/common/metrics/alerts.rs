//! Metrics for alerts and their receivers.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use rollout_core::Alert;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct PostLabels {
    alertmanager: String,
    /// "ok" or "error".
    result: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct AlertmanagerLabels {
    alertmanager: String,
}

/// Alert delivery metrics. Clones share the same values.
#[derive(Clone, Debug, Default)]
pub struct AlertMetrics {
    posts: Family<PostLabels, Counter>,
    up: Family<AlertmanagerLabels, Gauge>,
    firing: Gauge,
    alerts: FiringAlerts,
}

/// One series for each firing alert of a rollout, from which the chart's rules alert without an Alertmanager.
#[derive(Clone, Debug, Default)]
struct FiringAlerts(Arc<Mutex<Vec<SeriesLabels>>>);

impl Collector for FiringAlerts {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), std::fmt::Error> {
        let help = "1 for each firing alert of a rollout, with the labels of the alert";
        let mut metric = encoder.encode_descriptor("alert", help, None, MetricType::Gauge)?;
        for labels in self.0.lock().iter() {
            ConstGauge::new(1_i64).encode(metric.encode_family(labels)?)?;
        }
        Ok(())
    }
}

/// The names and the escaped values of a series' labels.
pub(super) type SeriesLabels = Vec<(String, String)>;

/// Converts the labels of an alert. A scrape sets `namespace` to the controller's, and a rule sets `alertname`, so those two
/// get other names.
pub(super) fn to_series_labels(mut labels: BTreeMap<String, String>) -> SeriesLabels {
    for (name, exported) in [("alertname", "alert"), ("namespace", "rollout_namespace")] {
        // A rollout's own label of that name must not pass for it.
        labels.remove(exported);
        if let Some(value) = labels.remove(name) {
            labels.insert(exported.to_owned(), value);
        }
    }
    let escape = |value: String| value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    labels.into_iter().map(|(name, value)| (name, escape(value))).collect()
}

impl AlertMetrics {
    /// Registers the metrics.
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("alert_posts", "Alert posts by Alertmanager and result", self.posts.clone());
        let help = "1 if the Alertmanager accepted the last post, 0 otherwise";
        registry.register("alertmanager_up", help, self.up.clone());
        registry.register("alerts_firing", "Number of firing alerts that the leader is sending", self.firing.clone());
        registry.register_collector(Box::new(self.alerts.clone()));
    }

    /// Exports zeros for an Alertmanager, because `increase` misses the first post otherwise.
    pub(crate) fn add_alertmanager(&self, alertmanager: &str) {
        for result in ["ok", "error"] {
            drop(self.posts.get_or_create(&PostLabels { alertmanager: alertmanager.to_owned(), result }));
        }
    }

    pub(crate) fn record_post(&self, alertmanager: &str, accepted: bool) {
        let result = if accepted { "ok" } else { "error" };
        self.posts.get_or_create(&PostLabels { alertmanager: alertmanager.to_owned(), result }).inc();
        self.up.get_or_create(&AlertmanagerLabels { alertmanager: alertmanager.to_owned() }).set(i64::from(accepted));
    }

    /// Removes the `up` series of an Alertmanager that no longer receives alerts.
    pub(crate) fn remove_alertmanager(&self, alertmanager: &str) {
        self.up.remove(&AlertmanagerLabels { alertmanager: alertmanager.to_owned() });
    }

    pub(crate) fn set_firing(&self, alerts: &[Alert]) {
        let firing: Vec<&Alert> = alerts.iter().filter(|alert| alert.until.is_none()).collect();
        self.firing.set(i64::try_from(firing.len()).unwrap_or(i64::MAX));
        let of_rollouts = firing.into_iter().filter(|alert| alert.labels.contains_key("rollout"));
        *self.alerts.0.lock() = of_rollouts.map(|alert| to_series_labels(alert.labels.clone())).collect();
    }
}
