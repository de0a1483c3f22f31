//! The alert that `check --notify` sends. It is not stored, and Alertmanager resolves it by itself.

use std::time::Duration;

use rollout_core::{Alert, AlertKind, Severity, TEST_ALERT_NAME, namespace_label};
use server_client::Secrets;

use super::AlertBatch;
use super::endpoint::Endpoint;
use super::wire::PostableAlert;
use crate::config::{AlertsConfig, ReceiverConfig};
use crate::status::test_message::TestMessage;

/// A quarter of the time for which the alert fires. Six minutes outlast Alertmanager's default `group_interval`.
const RESEND: Duration = Duration::from_secs(90);

/// Posts a test with the labels of a hold that hurts no users. The error is the reason why it was not accepted.
pub(crate) async fn send_test_alert(
    test: &TestMessage,
    alertmanager: &ReceiverConfig,
    config: &AlertsConfig,
    secrets: Secrets,
) -> Result<(), String> {
    let severity = Severity::Warning;
    let mut labels = test.labels.to_prometheus(&[
        ("alertname", TEST_ALERT_NAME),
        ("severity", severity.as_str()),
        ("rollout", test.rollout.as_str()),
        ("uid", test.uid.as_str()),
        ("namespace", &namespace_label(&test.namespaces)),
        // Alertmanager would not notify again for a test with the labels of the previous one.
        ("test", &test.at.as_millis().to_string()),
    ]);
    labels.extend(config.labels.clone());
    let alert = Alert {
        kind: AlertKind::Held,
        severity,
        labels,
        summary: test.summary(),
        description: test.text.clone(),
        since: test.at,
        until: None,
    };
    let batch = AlertBatch { alerts: Vec::new(), external_url: config.external_url.clone(), resend: RESEND };
    let body = serde_json::to_vec(&[PostableAlert::new(&alert, &batch, test.at)]).map_err(|error| error.to_string())?;
    Endpoint::new(alertmanager, secrets).post(body).await
}
