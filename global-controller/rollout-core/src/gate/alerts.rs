//! The rules of an alert gate, and the alerts received from Alertmanager that they apply to.

use std::collections::BTreeMap;

use persistent_map::Map;
use serde::{Deserialize, Serialize};

use crate::common::{MemberName, TimeDelta, Timestamp};

/// Received alerts by fingerprint.
pub type ReceivedAlerts = Map<ReceivedAlert>;

/// The key prefix of a [`ReceivedAlerts`] entry that records the loss of firing alerts. The entry has only the alerts'
/// `namespace` label, if they had one. Its `starts_at` is the latest start of a lost alert.
/// Fingerprints are hexadecimal, so a sender cannot use the prefix.
pub const LOST_ALERTS_PREFIX: &str = "lost-";

/// An alert as last received from Alertmanager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReceivedAlert {
    /// The identifying labels.
    pub labels: BTreeMap<String, String>,
    /// The time at which the alert started firing.
    pub starts_at: Timestamp,
    /// The time at which the alert was resolved, or `None` while it fires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Timestamp>,
    /// The time at which the alert was last received.
    pub received_at: Timestamp,
}

impl ReceivedAlert {
    /// The label that contains the namespace that an alert is about.
    pub const NAMESPACE: &str = "namespace";

    pub(crate) fn name(&self) -> &str {
        self.labels.get("alertname").map_or("", String::as_str)
    }

    pub(crate) fn is_firing(&self) -> bool {
        self.ended_at.is_none()
    }

    /// Returns the namespace that the alert is about, if any.
    pub fn namespace(&self) -> Option<&str> {
        self.labels.get(Self::NAMESPACE).map(String::as_str)
    }
}

/// Selects the alerts that fail a gate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AlertRule {
    /// The labels that an alert must have.
    pub labels: BTreeMap<String, String>,
    /// The namespaces whose alerts apply in addition to those of the release. `*` stands for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<String>,
    /// The label that contains the member name.
    pub cluster_label: String,
    /// An always-firing alert that proves that alerting works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchdog: Option<WatchdogRule>,
}

/// An always-firing alert that proves that alerting works.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WatchdogRule {
    /// The watchdog's `alertname` label.
    pub alertname: String,
    /// The seconds without a notification after which the watchdog counts as missing.
    pub timeout_seconds: u32,
}

/// A watchdog that is overdue for some members, so that their alerts could be missed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MissingWatchdog {
    pub rule: WatchdogRule,
    pub members: Vec<MemberName>,
}

impl WatchdogRule {
    pub(crate) fn expires_at(&self, alert: &ReceivedAlert) -> Timestamp {
        alert.received_at + TimeDelta::from_secs(self.timeout_seconds.into())
    }
}

impl AlertRule {
    /// Checks the watchdog of each member. A member without its own uses the one that has no member label.
    pub(crate) fn missing_watchdog<'m>(
        &self,
        members: impl Iterator<Item = &'m MemberName>,
        alerts: &ReceivedAlerts,
        now: Timestamp,
    ) -> Option<MissingWatchdog> {
        let watchdog = self.watchdog.as_ref()?;
        let watchdogs_for = |member: Option<&MemberName>| -> Vec<&ReceivedAlert> {
            let is_for_member = |alert: &&ReceivedAlert| {
                alert.labels.get(&self.cluster_label).map(String::as_str) == member.map(MemberName::as_str)
            };
            alerts.values().filter(|alert| alert.name() == watchdog.alertname).filter(is_for_member).collect()
        };
        let fleet_watchdogs = watchdogs_for(None);
        let is_overdue = |member: &&MemberName| {
            let member_watchdogs = watchdogs_for(Some(member));
            let watchdogs = if member_watchdogs.is_empty() { &fleet_watchdogs } else { &member_watchdogs };
            !watchdogs.iter().any(|alert| alert.is_firing() && watchdog.expires_at(alert) > now)
        };
        let members: Vec<MemberName> = members.filter(is_overdue).cloned().collect();
        (!members.is_empty()).then(|| MissingWatchdog { rule: watchdog.clone(), members })
    }
}
