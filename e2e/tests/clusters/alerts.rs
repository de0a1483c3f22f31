//! Alerts sent through real Alertmanagers to a real webhook. Each is delivered once, regardless of leader changes.

use crate::common::decision_log::DecisionLog;
use crate::common::receiver::Receiver;
use crate::common::{
    CANARY, V2, apply, assert_only_rolled_back, checkout_states, controllers, eventually, rollout, start_fleet,
    stop_fleet, wait_for_phase, wait_for_run,
};
use crds::Phase;
use e2e::alertmanager::{ActiveAlert, Alertmanager};
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};

const MEMBERS: [&str; 2] = [CANARY, "prod-us-west"];
/// An image with a 2% error rate.
const FAILING_IMAGE: &str = "registry.example.com/checkout:v3-e20";

fn checkout(image: &str, canary: &str) -> String {
    let targets = format!("targetClusters: [{}]\n  analysis: {{interval: 5}}", MEMBERS.join(", "));
    rollout("checkout", &targets, image, &format!("{{maxConcurrency: 2, canary: {{{canary}, soak: 10}}}}"))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_29_leader_crash_before_rollback_rolls_back_and_alerts_once() {
    let dir = TestDir::new("alerts").unwrap();
    let receiver = Receiver::start().await;
    let options = Options::new(dir.path().join("playground"), 2, 3)
        .named(&MEMBERS)
        .with_prometheus()
        .with_alertmanagers(2, &[receiver.alerts_url()]);
    let playground = start_fleet(Options { faults: true, ..options }).await;
    let [first, second] = playground.alertmanagers() else { panic!("expected two Alertmanagers") };
    failed_gate_alerts_once(&playground, &receiver).await;
    restarted_alertmanager_receives_alert(&playground, &receiver, second).await;
    new_leader_resends_active_alerts(&playground, &receiver, first).await;
    new_leader_resolves_ended_alerts(&playground, &receiver).await;
    pending_approval_alerts(&playground, &receiver, first).await;
    unreachable_members_alert(&playground, &receiver, first).await;
    stop_fleet(playground).await;
}

/// The second Alertmanager is down during this step.
async fn failed_gate_alerts_once(playground: &Playground, receiver: &Receiver) {
    let first = playground.alertmanagers()[0].url();
    playground.stop_part("alertmanager-2").await.unwrap();
    let before = checkout_states(playground).await;
    apply(playground, &checkout(FAILING_IMAGE, "steps: [{setWeight: 10, pause: 15}]")).await;
    wait_for_phase(playground, "checkout", Phase::Verifying).await;
    // No decision is made while measurements pass, so the next decision is the canary's rollback.
    controllers::arm_fault(playground, "decide");
    restart_after_crash(playground).await;
    let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
    assert_eq!((status.run, status.counts.rolled_back), (1, 1));
    let log = DecisionLog::load(playground, "checkout", 1).await.unwrap();
    let started = log.reasons.iter().filter(|reason| *reason == "RollbackStarted").count();
    assert_eq!(started, 1, "{:?}", log.reasons);
    assert_only_rolled_back(playground, &before, CANARY).await;
    let alert = receiver.wait_for_alert(first, "firing", ("RolloutRolledBack", 1)).await;
    assert_eq!((alert.labels["severity"].as_str(), alert.labels["hub"].as_str()), ("warning", "playground"));
    let summary = "Rollout checkout was rolled back (Deployment shop/checkout)";
    assert_eq!(alert.annotations["summary"], summary);
    assert!(alert.annotations["description"].contains("success-rate failed on cluster prod-us-east (9"), "{alert:?}");
}

async fn restarted_alertmanager_receives_alert(playground: &Playground, receiver: &Receiver, second: &Alertmanager) {
    let leader = controllers::leader(playground).await;
    let metrics = playground.metrics(&leader).await.unwrap();
    let down_metric = format!("clusterrollout_controller_alertmanager_up{{alertmanager=\"{}\"}} 0", second.url());
    assert!(metrics.contains(&down_metric), "{metrics}");
    playground.start_part("alertmanager-2").await.unwrap();
    receiver.wait_for_alert(second.url(), "firing", ("RolloutRolledBack", 1)).await;
}

async fn new_leader_resends_active_alerts(playground: &Playground, receiver: &Receiver, first: &Alertmanager) {
    let before = single_alert(first, "RolloutRolledBack").await.unwrap();
    let leader = controllers::leader(playground).await;
    playground.kill_part(&leader).await.unwrap();
    let last_update = single_alert(first, "RolloutRolledBack").await.unwrap().updated_at;
    eventually("the new leader to resend the alert", || async {
        let found = single_alert(first, "RolloutRolledBack").await?;
        Ok(if found.updated_at > last_update { Ok(()) } else { Err(format!("{found:?}")) })
    })
    .await;
    playground.start_part(&leader).await.unwrap();
    let after = single_alert(first, "RolloutRolledBack").await.unwrap();
    assert_eq!((after.fingerprint, after.starts_at), (before.fingerprint, before.starts_at));
    for alertmanager in playground.alertmanagers() {
        assert_eq!(receiver.count(alertmanager.url(), "firing", ("RolloutRolledBack", 1)), 1, "{}", alertmanager.url());
        assert_eq!(
            receiver.count(alertmanager.url(), "resolved", ("RolloutRolledBack", 1)),
            0,
            "{}",
            alertmanager.url()
        );
    }
}

/// The leader crashes between the decision that resolves the alerts and sending the first assignment.
async fn new_leader_resolves_ended_alerts(playground: &Playground, receiver: &Receiver) {
    controllers::arm_fault(playground, "notify");
    apply(playground, &checkout(V2, "steps: [{setWeight: 10, pause: 15}]")).await;
    restart_after_crash(playground).await;
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    for alertmanager in playground.alertmanagers() {
        receiver.wait_for_alert(alertmanager.url(), "resolved", ("RolloutRolledBack", 1)).await;
        wait_for_no_alerts(alertmanager).await;
    }
    for alertmanager in playground.alertmanagers() {
        for status in ["firing", "resolved"] {
            assert_eq!(
                receiver.count(alertmanager.url(), status, ("RolloutRolledBack", 1)),
                1,
                "{status} by {}",
                alertmanager.url()
            );
        }
    }
}

async fn pending_approval_alerts(playground: &Playground, receiver: &Receiver, first: &Alertmanager) {
    let image = "registry.example.com/checkout:v4";
    apply(playground, &checkout(image, "steps: [{setWeight: 10, approval: Required}]")).await;
    let waiting = receiver.wait_for_alert(first.url(), "firing", ("RolloutApprovalWaiting", 3)).await;
    assert_eq!((waiting.labels["step"].as_str(), waiting.labels["severity"].as_str()), ("1", "info"));
    playground.plugin().ok(&["approve", "checkout", "--step", "1"]).await.unwrap();
    receiver.wait_for_alert(first.url(), "resolved", ("RolloutApprovalWaiting", 3)).await;
    wait_for_run(playground, "checkout", 3, Phase::Succeeded).await;
}

async fn unreachable_members_alert(playground: &Playground, receiver: &Receiver, first: &Alertmanager) {
    playground.kill_part(&format!("{CANARY}/agent")).await.unwrap();
    apply(playground, &checkout("registry.example.com/checkout:v5", "steps: [{setWeight: 10, pause: 15}]")).await;
    let unreachable = receiver.wait_for_alert(first.url(), "firing", ("RolloutMembersUnreachable", 4)).await;
    assert!(unreachable.annotations["description"].contains(CANARY), "{unreachable:?}");
    playground.start_part(&format!("{CANARY}/agent")).await.unwrap();
    receiver.wait_for_alert(first.url(), "resolved", ("RolloutMembersUnreachable", 4)).await;
    wait_for_phase(playground, "checkout", Phase::Succeeded).await;
    wait_for_no_alerts(first).await;
}

/// Waits until the injected fault has crashed a controller, then restarts it.
async fn restart_after_crash(playground: &Playground) {
    let ids = controllers::ids(playground);
    let fault = playground.fault_file();
    let crashed_id = eventually("the leader to crash", || async {
        let mut stopped_ids = Vec::new();
        for id in &ids {
            stopped_ids.extend(playground.pid(id)?.is_none().then(|| id.clone()));
        }
        Ok(if fault.exists() {
            Err("fault not triggered yet".to_owned())
        } else {
            stopped_ids.pop().ok_or_else(|| "all controllers are running".to_owned())
        })
    });
    playground.start_part(&crashed_id.await).await.unwrap();
}

/// Returns the alert with this name. Fails unless there is exactly one.
async fn single_alert(alertmanager: &Alertmanager, name: &str) -> anyhow::Result<ActiveAlert> {
    let found: Vec<_> =
        alertmanager.alerts().await?.into_iter().filter(|alert| alert.labels["alertname"] == name).collect();
    let count = found.len();
    let [alert] = found.try_into().map_err(|_| anyhow::anyhow!("found {count} alerts named {name}"))?;
    Ok(alert)
}

async fn wait_for_no_alerts(alertmanager: &Alertmanager) {
    eventually("all alerts to resolve", || async {
        let remaining = alertmanager.alerts().await?;
        Ok(if remaining.is_empty() { Ok(()) } else { Err(format!("{remaining:?}")) })
    })
    .await;
}
