//! The rules of an alert gate, and the readings of Alertmanager that they apply to (rule 27).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::common::{TimeDelta, Timestamp};

/// How long a watchdog is remembered after its end. Until then, its member does not fall back to the fleet's watchdog.
const WATCHDOG_MEMORY: TimeDelta = TimeDelta::from_hours(1);

/// The queries of a rollout, each with the namespaces whose alerts can concern it. `None` stands for all.
pub type AlertQueries = BTreeMap<AlertQuery, Option<BTreeSet<String>>>;
/// The latest reading for each query of a rollout.
pub type AlertReadings = BTreeMap<AlertQuery, AlertReading>;

/// What a gate asks Alertmanager. The result may include other alerts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AlertQuery {
    /// The alerts that have these labels.
    Matching(BTreeMap<String, String>),
    /// The alerts with this `alertname`.
    Watchdog(String),
}

/// An alert that Alertmanager has listed. It may be silenced or inhibited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FiringAlert {
    /// The identifying labels.
    pub labels: BTreeMap<String, String>,
    /// The time at which the alert started firing.
    pub starts_at: Timestamp,
    /// The time at which Alertmanager last received the alert.
    pub updated_at: Timestamp,
    /// The time at which the alert expires, unless Alertmanager receives it again.
    pub ends_at: Timestamp,
}

impl FiringAlert {
    /// The label that contains the namespace that an alert is about.
    pub const NAMESPACE: &str = "namespace";

    pub(crate) fn name(&self) -> &str {
        self.labels.get("alertname").map_or("", String::as_str)
    }

    /// Returns the namespace that the alert is about, if any.
    pub fn namespace(&self) -> Option<&str> {
        self.labels.get(Self::NAMESPACE).map(String::as_str)
    }
}

/// What one Alertmanager has answered to a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertmanagerAnswer {
    /// The Alertmanager's address.
    pub address: String,
    /// The name that it shares with the replicas that receive the same alerts.
    pub ha_group: Option<String>,
    /// The listed alerts.
    pub alerts: Vec<FiringAlert>,
    /// Why the list may lack alerts that fire.
    pub problem: Option<AlertmanagerProblem>,
}

/// Why the answer of an Alertmanager may lack alerts that fire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlertmanagerProblem {
    /// A request has failed, for this reason.
    Failed(String),
    /// The response is over the size limit.
    TooLarge {
        /// The limit.
        mebibytes: usize,
    },
    /// The Alertmanager has just started. It keeps alerts only in memory, so it lacks them until Prometheus resends.
    WarmingUp {
        /// The time from which its answers count.
        until: Timestamp,
    },
}

/// The answers of all Alertmanagers to a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlertReading {
    /// The time at which the read began.
    pub at: Timestamp,
    /// The alerts, ordered by their labels. A watchdog may have ended.
    pub alerts: Arc<Vec<FiringAlert>>,
    /// The address and the problem of an Alertmanager that no replica stands in for.
    pub problem: Option<(String, AlertmanagerProblem)>,
}

impl AlertReading {
    /// Returns the union of the answers to a read that began `at` a time. `previous` is the reading before it.
    pub fn merge(query: &AlertQuery, at: Timestamp, answers: Vec<AlertmanagerAnswer>, previous: Option<&Self>) -> Self {
        let problem = find_uncovered_problem(&answers);
        let mut union: BTreeMap<BTreeMap<String, String>, FiringAlert> = BTreeMap::new();
        for alert in answers.into_iter().flat_map(|answer| answer.alerts) {
            let known = union.entry(alert.labels.clone()).or_insert_with(|| alert.clone());
            // A start in the future would fail updates that have not begun.
            known.starts_at = known.starts_at.min(alert.starts_at).min(alert.updated_at);
            known.updated_at = known.updated_at.max(alert.updated_at);
            known.ends_at = known.ends_at.max(alert.ends_at);
        }
        for old in previous.iter().flat_map(|previous| previous.alerts.iter()) {
            if let Some(listed) = union.get_mut(&old.labels) {
                // If an alert has fired since noon and Alertmanager restarts at one o'clock, the first Prometheus replica
                // to resend it may claim a later start. The alert is still older than an update at half past twelve.
                listed.starts_at = listed.starts_at.min(old.starts_at);
            } else if problem.is_some() && old.ends_at > at {
                // Only a complete reading shows that an alert has ended early.
                union.insert(old.labels.clone(), old.clone());
            } else if matches!(query, AlertQuery::Watchdog(_)) && at - WATCHDOG_MEMORY < old.ends_at {
                union.insert(old.labels.clone(), FiringAlert { ends_at: old.ends_at.min(at), ..old.clone() });
            }
        }
        Self { at, alerts: Arc::new(union.into_values().collect()), problem }
    }
}

/// Returns the first problem of an Alertmanager whose group has no complete answer. Prometheus sends each alert to all
/// replicas of a group, whereas separate Alertmanagers may have different alerts.
fn find_uncovered_problem(answers: &[AlertmanagerAnswer]) -> Option<(String, AlertmanagerProblem)> {
    let is_covered = |group: &String| {
        answers.iter().any(|replica| replica.ha_group.as_ref() == Some(group) && replica.problem.is_none())
    };
    let mut uncovered = answers.iter().filter(|answer| !answer.ha_group.as_ref().is_some_and(is_covered));
    uncovered.find_map(|answer| Some((answer.address.clone(), answer.problem.clone()?)))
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
    /// The seconds after which the watchdog counts as missing, unless Alertmanager has received it again.
    pub timeout_seconds: u32,
}

impl WatchdogRule {
    pub(crate) fn query(&self) -> AlertQuery {
        AlertQuery::Watchdog(self.alertname.clone())
    }

    pub(crate) fn expires_at(&self, alert: &FiringAlert) -> Timestamp {
        alert.ends_at.min(alert.updated_at + TimeDelta::from_secs(self.timeout_seconds.into()))
    }
}

impl AlertRule {
    pub(crate) fn query(&self) -> AlertQuery {
        AlertQuery::Matching(self.labels.clone())
    }

    /// Returns the query for the matching alerts, and that for the watchdog.
    pub(crate) fn queries(&self) -> impl Iterator<Item = AlertQuery> {
        [self.query()].into_iter().chain(self.watchdog.as_ref().map(WatchdogRule::query))
    }
}
