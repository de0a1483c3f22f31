//! Tracks which alerts were delivered to one receiver and which are due. No I/O: the time is an argument.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use rollout_core::{Alert, TimeDelta, Timestamp};
use tokio::time::Instant;

use super::AlertBatch;

/// How long a resolved alert is resent, in case Alertmanager restarted before it sent the notification. Prometheus does
/// the same.
const RESOLVED_RETENTION: TimeDelta = TimeDelta::from_mins(15);

type Labels = BTreeMap<String, String>;

/// The alerts delivered to one receiver, with at most one entry per current alert.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    delivered: HashMap<Labels, Receipt>,
}

#[derive(Debug)]
struct Receipt {
    since: Timestamp,
    until: Option<Timestamp>,
    delivered_at: Instant,
}

impl Outbox {
    /// Returns the alerts to send now: those not yet delivered in their current state, and those due for a resend.
    pub fn due_alerts<'a>(&self, batch: &'a AlertBatch, now: Instant, wall_time: Timestamp) -> Vec<&'a Alert> {
        let is_due = |alert: &&Alert| self.due_at(alert, batch.resend, wall_time, now).is_some_and(|at| at <= now);
        batch.alerts.iter().filter(is_due).collect()
    }

    /// Returns when the next alert is due, or `None` if there is nothing to resend.
    pub fn next_due_at(&self, batch: &AlertBatch, now: Instant, wall_time: Timestamp) -> Option<Instant> {
        batch.alerts.iter().filter_map(|alert| self.due_at(alert, batch.resend, wall_time, now)).min()
    }

    /// Returns when an alert is due, or `None` if it does not need to be sent again.
    fn due_at(&self, alert: &Alert, resend: Duration, wall_time: Timestamp, now: Instant) -> Option<Instant> {
        match self.delivered.get(&alert.labels) {
            Some(delivered) if (delivered.since, delivered.until) == (alert.since, alert.until) => {
                let should_resend = alert.until.is_none_or(|until| until + RESOLVED_RETENTION > wall_time);
                should_resend.then(|| delivered.delivered_at + resend)
            }
            _ => Some(now),
        }
    }

    /// Records that the alerts were delivered.
    pub fn mark_delivered(&mut self, alerts: &[&Alert], delivered_at: Instant) {
        for alert in alerts {
            self.delivered
                .insert(alert.labels.clone(), Receipt { since: alert.since, until: alert.until, delivered_at });
        }
    }

    /// Drops the entries of alerts that are not in the batch.
    pub fn retain_current(&mut self, batch: &AlertBatch) {
        let labels: BTreeSet<&Labels> = batch.alerts.iter().map(|alert| &alert.labels).collect();
        self.delivered.retain(|delivered, _| labels.contains(delivered));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rollout_core::{AlertKind, Severity};

    const RESEND: Duration = Duration::from_secs(30);

    fn batch(until: Option<Timestamp>) -> AlertBatch {
        let summary = String::new();
        let description = String::new();
        let labels = [("alertname".to_owned(), "a".to_owned())].into();
        let alert = Alert {
            kind: AlertKind::Held,
            severity: Severity::Warning,
            labels,
            summary,
            description,
            since: Timestamp::from_secs(1),
            until,
        };
        AlertBatch { alerts: vec![alert], external_url: None, resend: RESEND }
    }

    #[test]
    fn firing_alert_is_sent_immediately_and_resent() {
        let mut outbox = Outbox::default();
        let now = Instant::now();
        let firing = batch(None);
        let due = outbox.due_alerts(&firing, now, Timestamp::from_secs(2));
        assert_eq!(due.len(), 1);
        outbox.mark_delivered(&due, now);
        assert!(outbox.due_alerts(&firing, now, Timestamp::from_secs(2)).is_empty());
        assert_eq!(outbox.next_due_at(&firing, now, Timestamp::from_secs(2)), Some(now + RESEND));
        assert_eq!(outbox.due_alerts(&firing, now + RESEND, Timestamp::from_secs(32)).len(), 1);
        // The alert fires again with a new start time.
        let mut refired = batch(None);
        refired.alerts.iter_mut().for_each(|alert| alert.since = Timestamp::from_secs(5));
        assert_eq!(outbox.due_alerts(&refired, now, Timestamp::from_secs(5)).len(), 1);
    }

    #[test]
    fn resolved_alert_is_retried_until_delivered_then_resent_for_a_while() {
        let mut outbox = Outbox::default();
        let now = Instant::now();
        let resolved = batch(Some(Timestamp::from_secs(3)));
        outbox.mark_delivered(&batch(None).alerts.iter().collect::<Vec<_>>(), now);
        let late = Timestamp::from_secs(3) + RESOLVED_RETENTION;
        assert_eq!(outbox.due_alerts(&resolved, now, late).len(), 1, "an undelivered alert stays due indefinitely");
        outbox.mark_delivered(&outbox.due_alerts(&resolved, now, Timestamp::from_secs(4)).clone(), now);
        assert_eq!(outbox.due_alerts(&resolved, now + RESEND, late - TimeDelta::from_millis(1)).len(), 1);
        assert!(outbox.due_alerts(&resolved, now + RESEND, late).is_empty());
        assert_eq!(outbox.next_due_at(&resolved, now, late), None);
    }

    #[test]
    fn alerts_missing_from_batch_are_dropped() {
        let mut outbox = Outbox::default();
        let now = Instant::now();
        outbox.mark_delivered(&batch(None).alerts.iter().collect::<Vec<_>>(), now);
        outbox.retain_current(&AlertBatch::default());
        assert_eq!(outbox.due_alerts(&batch(None), now, Timestamp::from_secs(2)).len(), 1);
    }
}
