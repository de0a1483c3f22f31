//! Alert gates, with a real Alertmanager that the controllers read. `tests/alert_replicas.rs` adds real Prometheus replicas.
//!
//! The watchdog is an alert that always fires. If it stops arriving, alert delivery is broken, and the gate holds the
//! run instead of passing it.

use crate::common::{
    CANARY, V2, V3, apply, assert_contains_all, assert_only_rolled_back, checkout_states, members_with, rollout,
    start_fleet, stop_fleet, wait_for_describe, wait_for_phase, wait_for_reason, wait_for_status,
};
use crds::Phase;
use e2e::alertmanager::Alertmanager;
use e2e::harness::TestDir;
use e2e::node::Isolation;
use e2e::playground::{Options, Playground};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

const MEMBERS: [&str; 2] = [CANARY, "prod-us-west"];

fn checkout(image: &str, pause: u32) -> String {
    let analysis = "{alerts: {match: {severity: critical}, watchdog: {silentSeconds: 600}}}";
    let targets = format!("targetClusters: [{}]\n  analysis: {analysis}", MEMBERS.join(", "));
    let strategy = format!("{{maxConcurrency: 2, canary: {{steps: [{{setWeight: 10, pause: {pause}}}], soak: 6}}}}");
    rollout("checkout", &targets, image, &strategy)
}

/// Posts an alert as Prometheus would. It fires for `ends_in`.
async fn fire(alertmanager: &Alertmanager, name: &str, cluster: Option<&str>, ends_in: SignedDuration) {
    let mut labels = json!({"alertname": name, "severity": "critical"});
    if let Some(cluster) = cluster {
        labels["cluster"] = json!(cluster);
    }
    let now = Timestamp::now();
    let ends = (now + ends_in).to_string();
    alertmanager.post(&json!([{"labels": labels, "startsAt": now.to_string(), "endsAt": ends}])).await.unwrap();
}

/// Fires the Watchdog alert, which has no cluster and only proves that alert delivery works.
async fn fire_watchdog(alertmanager: &Alertmanager) {
    fire(alertmanager, "Watchdog", None, SignedDuration::from_hours(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_27_and_29_firing_alert_rolls_back_and_missing_watchdog_holds() {
    let dir = TestDir::new("alert-gates").unwrap();
    // This test also covers `Isolation::Machine`, which is unrelated but saves starting another fleet.
    let options = Options::new(dir.path(), 2, 3).named(&MEMBERS).with_alertmanagers(1, &[]);
    let playground = start_fleet(Options { isolation: Isolation::Machine, ..options }).await;
    let alertmanager = &playground.alertmanagers()[0];
    missing_watchdog_holds(&playground, alertmanager).await;
    alert_rolls_back_canary(&playground, alertmanager).await;
    older_alerts_hold_until_they_resolve(&playground, alertmanager).await;
    alertmanager_outage_holds(&playground, alertmanager).await;
    stop_fleet(playground).await;
}

async fn missing_watchdog_holds(playground: &Playground, alertmanager: &Alertmanager) {
    apply(playground, &checkout(V2, 10)).await;
    let held = wait_for_reason(playground, "checkout", "SourceUnreachable").await;
    assert_eq!((held.phase, held.step, held.counts.assigned), (Some(Phase::Holding), 1, 0));
    let message = held.waiting_on.unwrap().message;
    assert_contains_all(
        &message,
        &["alert Watchdog was not received from cluster prod-us-east for 10m, so other alerts may be missed"],
    );
    fire_watchdog(alertmanager).await;
    let done = wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    assert_eq!((done.counts.healthy, done.counts.failed), (2, 0));
}

async fn alert_rolls_back_canary(playground: &Playground, alertmanager: &Alertmanager) {
    let before = checkout_states(playground).await;
    apply(playground, &checkout(V3, 60)).await;
    wait_for_phase(playground, "checkout", Phase::Verifying).await;
    // An alert on a member that is not updated yet must not count.
    fire(alertmanager, "Latency", Some("prod-us-west"), SignedDuration::from_hours(1)).await;
    fire(alertmanager, "Errors", Some(CANARY), SignedDuration::from_hours(1)).await;
    let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    assert_eq!((status.counts.rolled_back, status.counts.not_started), (1, 1));
    assert_only_rolled_back(playground, &before, CANARY).await;
    wait_for_describe(playground, "checkout", &["RollbackStarted", "1 alert fired (Errors on cluster prod-us-east)"])
        .await;
}

/// Both earlier alerts are still firing, but they started before this run.
async fn older_alerts_hold_until_they_resolve(playground: &Playground, alertmanager: &Alertmanager) {
    apply(playground, &checkout("registry.example.com/checkout:v4", 5)).await;
    wait_for_reason(playground, "checkout", "GateInconclusive").await;
    fire(alertmanager, "Latency", Some("prod-us-west"), SignedDuration::ZERO).await;
    fire(alertmanager, "Errors", Some(CANARY), SignedDuration::ZERO).await;
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
}

async fn alertmanager_outage_holds(playground: &Playground, alertmanager: &Alertmanager) {
    let image = "registry.example.com/checkout:v5";
    apply(playground, &checkout(image, 15)).await;
    wait_for_status(playground, "checkout", "to update the canary", |status| {
        status.run == 4 && status.counts.assigned > 0
    })
    .await;
    playground.kill_part("alertmanager-1").await.unwrap();
    let held = wait_for_reason(playground, "checkout", "GateNoData").await;
    assert_eq!((held.phase, held.step), (Some(Phase::Holding), 1));
    assert_contains_all(
        &held.waiting_on.unwrap().message,
        &["cannot read the alerts of Alertmanager", alertmanager.url()],
    );
    assert_eq!(members_with(playground, image).await, [CANARY]);
    playground.start_part("alertmanager-1").await.unwrap();
    fire_watchdog(alertmanager).await;
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
}
