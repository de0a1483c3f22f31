//! Tests of sending alerts to a real Alertmanager.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use e2e::alertmanager::{ActiveAlert, Alertmanager, AlertmanagerSetup};
use e2e::assets::{Assets, Tool};
use e2e::harness::{TestDir, wait_for};
use e2e::progress::Progress;
use global_controller::status::alerts::{AlertBatch, AlertMetrics, Receiver};
use global_controller::{Credentials, Headers, ReceiverConfig, Server, ServerTls};
use rollout_core::{Alert, AlertKind, Severity, TimeDelta, Timestamp};
use server_client::Secrets;
use tokio::sync::watch;

const TIMEOUT: Duration = Duration::from_mins(1);
const RESEND_INTERVAL: Duration = Duration::from_secs(1);

async fn start_alertmanager(dir: &Path) -> Alertmanager {
    let assets = Assets::ensure(&[Tool::Alertmanager], &Progress::stderr()).await.unwrap();
    let setup = AlertmanagerSetup { name: "alertmanager", dir: &dir.join("alertmanager"), logs: dir };
    let alertmanager = Alertmanager::prepare(&assets, &setup).unwrap();
    alertmanager.part().start().await.unwrap();
    alertmanager
}

fn receiver(alertmanager: &Alertmanager) -> Receiver {
    e2e::install_crypto_provider();
    let server = Server {
        address: alertmanager.url().to_owned(),
        tls: ServerTls::default(),
        credentials: Credentials::None,
        headers: Headers::default(),
    };
    let config = ReceiverConfig { server, timeout: Duration::from_secs(5) };
    Receiver::new(&config, Secrets::none(), AlertMetrics::default())
}

fn now() -> Timestamp {
    Timestamp::from_millis(jiff::Timestamp::now().as_millisecond())
}

fn alert(rollout: &str, since: Timestamp, until: Option<Timestamp>) -> Alert {
    let labels = [("alertname", "RolloutHeld"), ("rollout", rollout), ("severity", "warning")];
    Alert {
        kind: AlertKind::Held,
        severity: Severity::Warning,
        labels: labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        summary: format!("Rollout {rollout} is on hold"),
        description: "details".to_owned(),
        since,
        until,
    }
}

fn batch(alerts: Vec<Alert>) -> Arc<AlertBatch> {
    Arc::new(AlertBatch {
        alerts,
        external_url: Some("http://rollouts.example.com".to_owned()),
        resend: RESEND_INTERVAL,
    })
}

async fn wait_for_rollouts(alertmanager: &Alertmanager, expected: &[&str]) -> Vec<ActiveAlert> {
    let description = format!("alerts of {expected:?}");
    let wait = wait_for(&description, TIMEOUT, || async {
        let mut alerts = alertmanager.alerts().await?;
        alerts.sort_by(|left, right| left.labels["rollout"].cmp(&right.labels["rollout"]));
        let rollouts: Vec<_> = alerts.iter().map(|alert| alert.labels["rollout"].as_str()).collect();
        Ok(if rollouts == expected { Ok(alerts) } else { Err(format!("{alerts:?}")) })
    });
    wait.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn alerts_are_repeated_resolved_and_resent_after_an_outage() {
    let dir = TestDir::new("notify").unwrap();
    let alertmanager = start_alertmanager(dir.path()).await;
    let started = now() - TimeDelta::from_secs(60);
    let (sender, batches) = watch::channel(batch(vec![alert("a", started, None)]));
    let notifier = tokio::spawn(receiver(&alertmanager).run(batches));
    let first = wait_for_rollouts(&alertmanager, &["a"]).await.remove(0);
    assert_eq!(first.annotations["summary"], "Rollout a is on hold");
    assert_eq!(first.annotations["description"], "details");
    let repeated = wait_for("the alert to be resent", TIMEOUT, || async {
        let alert = alertmanager.alerts().await?.remove(0);
        Ok(if alert.updated_at > first.updated_at { Ok(alert) } else { Err(format!("{alert:?}")) })
    });
    let repeated = repeated.await.unwrap();
    assert_eq!((&repeated.fingerprint, &repeated.starts_at), (&first.fingerprint, &first.starts_at));

    alertmanager.part().stop().await;
    sender.send_replace(batch(vec![
        alert("a", started, Some(now())),
        alert("b", started, None),
        alert("c", started, None),
    ]));
    alertmanager.part().start().await.unwrap();
    wait_for_rollouts(&alertmanager, &["b", "c"]).await;
    sender.send_replace(batch(vec![alert("b", started, Some(now())), alert("c", started, None)]));
    wait_for_rollouts(&alertmanager, &["c"]).await;

    // Without a notifier, the alert expires on its own.
    notifier.abort();
    wait_for_rollouts(&alertmanager, &[]).await;
    alertmanager.part().stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_alert_set_is_sent_in_several_requests() {
    let dir = TestDir::new("many").unwrap();
    let alertmanager = start_alertmanager(dir.path()).await;
    let started = now() - TimeDelta::from_secs(1);
    let names: Vec<String> = (0..700).map(|number| format!("rollout-{number:03}")).collect();
    let (_sender, batches) = watch::channel(batch(names.iter().map(|name| alert(name, started, None)).collect()));
    let notifier = tokio::spawn(receiver(&alertmanager).run(batches));
    wait_for_rollouts(&alertmanager, &names.iter().map(String::as_str).collect::<Vec<_>>()).await;
    notifier.abort();
    alertmanager.part().stop().await;
}
