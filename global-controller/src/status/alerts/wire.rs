//! The alert format of Alertmanager's API v2.

use std::collections::BTreeMap;

use rollout_core::{Alert, TimeDelta, Timestamp};
use serde::Serialize;

use super::AlertBatch;

/// An alert that is not resent expires after this many resend intervals. Three resends may be lost, and a leader change
/// takes less than one interval.
const EXPIRY_INTERVALS: u32 = 4;

/// One alert of `POST /api/v2/alerts`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PostableAlert<'a> {
    labels: &'a BTreeMap<String, String>,
    annotations: BTreeMap<&'static str, &'a str>,
    starts_at: String,
    ends_at: String,
    #[serde(rename = "generatorURL", skip_serializing_if = "Option::is_none")]
    generator_url: Option<&'a str>,
}

impl<'a> PostableAlert<'a> {
    pub fn new(alert: &'a Alert, batch: &'a AlertBatch, now: Timestamp) -> Self {
        let expires = now.max(alert.since) + TimeDelta::from_duration(batch.resend * EXPIRY_INTERVALS);
        let texts = [("summary", alert.summary.as_str()), ("description", alert.description.as_str())];
        Self {
            labels: &alert.labels,
            annotations: texts.into_iter().filter(|(_, text)| !text.is_empty()).collect(),
            starts_at: format_timestamp(alert.since),
            ends_at: format_timestamp(alert.until.unwrap_or(expires)),
            generator_url: batch.external_url.as_deref(),
        }
    }
}

/// Formats a timestamp with millisecond precision, so that an alert shorter than a second has distinct start and end
/// times.
fn format_timestamp(at: Timestamp) -> String {
    jiff::Timestamp::from_millisecond(at.as_millis()).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use rollout_core::{AlertKind, Severity};

    #[test]
    fn firing_alert_expires_and_resolved_alert_has_end_time() {
        let alert = |until| Alert {
            kind: AlertKind::Held,
            severity: Severity::Warning,
            labels: [("alertname".to_owned(), "RolloutHeld".to_owned())].into(),
            summary: "Rollout checkout is on hold".to_owned(),
            description: String::new(),
            since: Timestamp::from_millis(1_767_323_045_678),
            until,
        };
        let batch = AlertBatch {
            external_url: Some("https://r".to_owned()),
            resend: Duration::from_secs(30),
            ..AlertBatch::default()
        };
        let json = |alert: &Alert| {
            serde_json::to_value(PostableAlert::new(alert, &batch, Timestamp::from_secs(1_767_323_100))).unwrap()
        };
        let expected = serde_json::json!({
            "labels": {"alertname": "RolloutHeld"},
            "annotations": {"summary": "Rollout checkout is on hold"},
            "startsAt": "2026-01-02T03:04:05.678Z",
            "endsAt": "2026-01-02T03:07:00Z",
            "generatorURL": "https://r",
        });
        assert_eq!(json(&alert(None)), expected);
        assert_eq!(json(&alert(Some(Timestamp::from_secs(1_767_323_099))))["endsAt"], "2026-01-02T03:04:59Z");
    }
}
