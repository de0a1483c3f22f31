//! Figures about alerts and those who are told.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use rollout_core::Alert;

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct PostLabels {
    alertmanager: String,
    /// "ok" or "error".
    result: &'static str,
}

#[derive(Clone, Debug, Hash, PartialEq, Eq, EncodeLabelSet)]
struct ToAlertmanager {
    alertmanager: String,
}

/// Figures about alerts. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Figures {
    posts: Family<PostLabels, Counter>,
    up: Family<ToAlertmanager, Gauge>,
    firing: Gauge,
}

impl Figures {
    /// Adds the figures to those that are shown.
    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register("alert_posts", "Posts of alerts by Alertmanager and result", self.posts.clone());
        let help = "1 if an Alertmanager took the last post of alerts, 0 if it did not, by Alertmanager";
        registry.register("alertmanager_up", help, self.up.clone());
        registry.register("alerts_firing", "Alerts that last, as the leader tells them", self.firing.clone());
    }

    pub(super) fn posted(&self, alertmanager: &str, taken: bool) {
        let result = if taken { "ok" } else { "error" };
        self.posts.get_or_create(&PostLabels { alertmanager: alertmanager.to_owned(), result }).inc();
        self.up.get_or_create(&ToAlertmanager { alertmanager: alertmanager.to_owned() }).set(i64::from(taken));
    }

    /// Removes the state of an Alertmanager that is no longer told.
    pub(super) fn forget(&self, alertmanager: &str) {
        self.up.remove(&ToAlertmanager { alertmanager: alertmanager.to_owned() });
    }

    pub(super) fn set_firing(&self, alerts: &[Alert]) {
        let firing = alerts.iter().filter(|alert| alert.until.is_none()).count();
        self.firing.set(i64::try_from(firing).unwrap_or(i64::MAX));
    }
}
