//! The set of alerts to send, updated incrementally per rollout.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use rollout_core::{Alert, AlertKind, Severity, Timestamp, alerts};

use crate::cache::Caches;
use crate::cache::bus::DirtySet;
use crate::common::clock;

/// Maximum number of firing alerts to send. More would be unreadable, so beyond this limit only the most severe are
/// sent, plus one that counts the rest.
const MAX_FIRING: usize = 1_000;
/// Maximum number of resolved alerts to send, most recent first.
const MAX_RESOLVED: usize = 4_000;
/// Name of the alert that summarizes omitted alerts.
const OMITTED_ALERT_NAME: &str = "RolloutAlertsOmitted";

/// The current alerts of all rollouts.
#[derive(Debug, Default)]
pub(super) struct AlertCache {
    /// Alerts by rollout UID. Rollouts without alerts have no entry.
    rollouts: BTreeMap<String, Vec<Alert>>,
    /// Alerts of rollouts whose records were deleted and can no longer record the resolution.
    deleted_rollout_alerts: Vec<Alert>,
}

impl AlertCache {
    /// Recomputes the alerts of changed rollouts. With `refresh`, also recomputes all rollouts that have alerts,
    /// because their text may have changed. Returns true if the alerts may have changed.
    pub fn update(&mut self, caches: &Caches, dirty: &DirtySet, refresh: bool) -> bool {
        let mut uids: BTreeSet<String> = dirty.rollouts.clone();
        if dirty.everything {
            uids.extend(caches.mirror.read().rollout_uids().cloned());
        }
        if dirty.everything || refresh {
            uids.extend(self.rollouts.keys().cloned());
        }
        let now = clock::now();
        let has_no_alerts =
            |uid: &String| caches.mirror.read().rollout(uid).map(|stored| stored.state.header.alerts.is_empty());
        let mut alerting = Vec::new();
        let mut deleted_uids = Vec::new();
        let mut changed = false;
        for uid in uids {
            match has_no_alerts(&uid) {
                Some(false) => alerting.push(uid),
                Some(true) => changed |= self.rollouts.remove(&uid).is_some(),
                None => deleted_uids.push(uid),
            }
        }
        for uid in deleted_uids {
            changed |= self.resolve_deleted(&uid, now);
        }
        if alerting.is_empty() {
            return changed;
        }
        let members = caches.member_facts();
        for uid in alerting {
            let alerting = caches.catch_panic(&uid, || {
                let snapshot = caches.snapshot(&uid, &members);
                snapshot.is_validated.then(|| alerts(&snapshot.state, &snapshot.inputs))
            });
            // The previous alerts stay while the spec is waiting for validation.
            if let Some(alerting) = alerting.unwrap_or(Some(Vec::new())) {
                self.rollouts.insert(uid, alerting);
            }
        }
        true
    }

    /// Resolves the alerts of a rollout whose records were deleted. Returns true if it had any.
    fn resolve_deleted(&mut self, uid: &str, now: Timestamp) -> bool {
        let Some(removed) = self.rollouts.remove(uid) else { return false };
        self.deleted_rollout_alerts
            .extend(removed.into_iter().map(|alert| Alert { until: alert.until.or(Some(now)), ..alert }));
        let surplus = self.deleted_rollout_alerts.len().saturating_sub(MAX_FIRING);
        self.deleted_rollout_alerts.drain(..surplus);
        true
    }

    /// Returns the alerts to send, including `extra_alerts`, with `labels` added to each. Firing alerts come first, by
    /// severity, then resolved alerts, most recent first.
    pub fn alerts(&self, extra_alerts: &[Alert], labels: &BTreeMap<String, String>) -> Vec<Alert> {
        let all = self.rollouts.values().flatten().chain(&self.deleted_rollout_alerts).chain(extra_alerts);
        let (mut firing, mut resolved): (Vec<&Alert>, Vec<&Alert>) = all.partition(|alert| alert.until.is_none());
        firing.sort_by_key(|alert| (alert.severity, alert.since));
        resolved.sort_by_key(|alert| Reverse(alert.until));
        resolved.truncate(MAX_RESOLVED);
        let omitted = firing.len().saturating_sub(MAX_FIRING);
        firing.truncate(MAX_FIRING);
        let since = firing.iter().map(|alert| alert.since).min().unwrap_or_default();
        let omitted = (omitted > 0).then(|| omitted_alerts_summary(omitted, since));
        let batch = firing.into_iter().chain(resolved).cloned().chain(omitted);
        // A rollout whose records were lost and rebuilt raises the same alerts again, and a receiver treats each pair as one.
        let mut seen_labels = BTreeSet::new();
        let batch = batch.filter(|alert| seen_labels.insert(alert.labels.clone()));
        batch
            .map(|mut alert| {
                alert.labels.extend(labels.clone());
                alert
            })
            .collect()
    }
}

/// Returns the alert that summarizes omitted alerts. It expires once it is no longer resent.
fn omitted_alerts_summary(omitted: usize, since: Timestamp) -> Alert {
    let labels = [("alertname", OMITTED_ALERT_NAME), ("severity", Severity::Warning.as_str())];
    Alert {
        kind: AlertKind::Held,
        severity: Severity::Warning,
        labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        summary: "Too many rollout alerts to send individually".to_owned(),
        description: format!("{omitted} alerts were omitted; only the {MAX_FIRING} most severe are sent."),
        since,
        until: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alert(kind: AlertKind, number: usize, until: Option<Timestamp>) -> Alert {
        let labels = [("alertname".to_owned(), kind.name().to_owned()), ("rollout".to_owned(), format!("r{number}"))];
        let summary = String::new();
        let description = String::new();
        let severity = if kind == AlertKind::ApprovalWaiting { Severity::Info } else { Severity::Warning };
        Alert { kind, severity, labels: labels.into(), summary, description, since: Timestamp::from_millis(1), until }
    }

    #[test]
    fn alerts_get_configured_labels_and_resolved_come_last() {
        let alerts = vec![alert(AlertKind::Held, 1, Some(Timestamp::from_millis(5))), alert(AlertKind::Held, 2, None)];
        let cache = AlertCache { rollouts: [("u".to_owned(), alerts)].into(), deleted_rollout_alerts: Vec::new() };
        let batch = cache.alerts(&[], &[("hub".to_owned(), "eu".to_owned())].into());
        let names: Vec<_> =
            batch.iter().map(|alert| (alert.labels["rollout"].as_str(), alert.labels["hub"].as_str())).collect();
        assert_eq!(names, [("r2", "eu"), ("r1", "eu")]);
    }

    #[test]
    fn overflow_keeps_most_severe_and_adds_summary() {
        let mut alerts: Vec<Alert> =
            (0..MAX_FIRING + 7).map(|number| alert(AlertKind::ApprovalWaiting, number, None)).collect();
        alerts.push(alert(AlertKind::GateFailed, 9_999, None));
        let cache = AlertCache { rollouts: [("u".to_owned(), alerts)].into(), deleted_rollout_alerts: Vec::new() };
        let batch = cache.alerts(&[], &BTreeMap::new());
        assert_eq!(batch.len(), MAX_FIRING + 1);
        assert_eq!(batch[0].kind, AlertKind::GateFailed);
        let last = batch.last().unwrap();
        assert_eq!(last.labels["alertname"], OMITTED_ALERT_NAME);
        assert!(last.description.starts_with("8 alerts were omitted"), "{}", last.description);
    }

    #[test]
    fn duplicate_labels_prefer_firing_then_most_recent() {
        let firing = alert(AlertKind::Held, 1, None);
        let resolved = alert(AlertKind::RolledBack, 1, Some(Timestamp::from_millis(9)));
        let deleted = vec![
            alert(AlertKind::Held, 1, Some(Timestamp::from_millis(5))),
            alert(AlertKind::RolledBack, 1, Some(Timestamp::from_millis(3))),
        ];
        let cache =
            AlertCache { rollouts: [("u".to_owned(), vec![resolved, firing])].into(), deleted_rollout_alerts: deleted };
        let until: Vec<_> = cache.alerts(&[], &BTreeMap::new()).iter().map(|alert| alert.until).collect();
        assert_eq!(until, [None, Some(Timestamp::from_millis(9))]);
    }

    #[test]
    fn alerts_of_deleted_rollout_are_resolved() {
        let alerts =
            vec![alert(AlertKind::Held, 1, None), alert(AlertKind::RolledBack, 1, Some(Timestamp::from_millis(3)))];
        let mut cache = AlertCache { rollouts: [("u".to_owned(), alerts)].into(), deleted_rollout_alerts: Vec::new() };
        cache.resolve_deleted("u", Timestamp::from_millis(9));
        let until: Vec<_> = cache.alerts(&[], &BTreeMap::new()).iter().map(|alert| alert.until).collect();
        assert_eq!(until, [Some(Timestamp::from_millis(9)), Some(Timestamp::from_millis(3))]);
    }
}
