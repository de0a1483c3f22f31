//! The README's example, which configures no analysis, with a good and a bad release. One member is agentless.

use std::time::Duration;

use crds::{ClusterScopeRolloutStatus, Phase, Verdict, WorkloadKind};
use e2e::harness::wait_for;
use e2e::playground::{Playground, Rule, samples};
use serde_json::{Value, json};

use crate::common::pods::Pods;
use crate::common::{
    EAST, V1, V2, WEST, apply, assert_contains_all, assert_only_rolled_back, checkout_states, delete_and_withdraw,
    eventually, kubectl_on, member_kubectl, members_with, shared, status, wait_for_describe, wait_for_phase,
    wait_for_reason, wait_for_status, wait_minutes_for_phase,
};

/// Returns the README's rollout with another image. Only the pauses are shorter.
pub fn readme_example(image: &str) -> String {
    let readme = std::fs::read_to_string(e2e::repository().join("README.md")).unwrap();
    let (example, _) = readme.split_once("```yaml\n").unwrap().1.split_once("```").unwrap();
    let mut rollout: Value = crds::yaml::from_str(example).unwrap();
    rollout["spec"]["workload"]["images"]["app"] = json!(image);
    for step in rollout["spec"]["rolloutStrategy"]["canary"]["steps"].as_array_mut().unwrap() {
        step["pause"] = json!(15);
    }
    rollout.to_string()
}

/// Like [`readme_example`], without the pod canary.
pub fn whole_cluster_example(image: &str) -> String {
    let mut rollout: Value = serde_json::from_str(&readme_example(image)).unwrap();
    let steps = rollout["spec"]["rolloutStrategy"]["canary"]["steps"].as_array_mut().unwrap();
    steps.retain(|step| step["pods"].is_null());
    rollout.to_string()
}

/// Waits until `checkout` has served enough requests for a baseline on all members.
pub async fn wait_for_baseline(playground: &Playground) {
    let prometheus = playground.prometheus().unwrap();
    eventually("enough requests for a baseline", || async {
        let query = r#"sum by (cluster) (increase(http_requests_total{workload="checkout"}[10m])) > 1000"#;
        let members = prometheus.query(query).await?.len();
        Ok(if members == playground.member_names().len() {
            Ok(())
        } else {
            Err(format!("{members} members have them"))
        })
    })
    .await;
}

#[test]
fn good_release_reaches_every_member() {
    shared::HALF_AGENTLESS.run(async |playground| {
        let image = "registry.example.com/checkout:v2";
        apply(playground, &readme_example(image)).await;
        // Each step gets its own timeout, because the gate may extend any pause to collect more requests.
        for step in 2..=4 {
            wait_for_status(playground, "checkout", &format!("to reach step {step}"), |status| {
                status.step >= step || status.phase == Some(Phase::Succeeded)
            })
            .await;
        }
        wait_for_phase(playground, "checkout", Phase::Succeeded).await;
        assert_eq!(members_with(playground, image).await, [EAST, WEST]);
        wait_for_describe(playground, "checkout", &["GatePassed", "success-rate passed on cluster"]).await;
    });
}

#[test]
fn bad_release_is_rolled_back_on_an_agentless_canary() {
    shared::HALF_AGENTLESS.run(async |playground| {
        let before = checkout_states(playground).await;
        let pods = Pods::of_workload(playground, EAST, "checkout").await;
        let uids = pods.list_uids().await;
        // The pods of this image are ready, but fail 5% of their requests.
        apply(playground, &readme_example("registry.example.com/checkout:v3-e50")).await;
        let status = wait_for_phase(playground, "checkout", Phase::RolledBack).await;
        assert_eq!(status.gate.unwrap().verdict, Some(Verdict::Fail));
        assert_eq!(members_with(playground, V1).await, [EAST, WEST]);
        assert_eq!(pods.list_uids().await, uids, "only the canary pod is removed");
        assert_eq!(checkout_states(playground).await[1], before[1], "the other member is not changed");
    });
}

/// Each release is compared with a baseline that the one before must not have replaced.
#[test]
#[ignore = "make test-long"]
fn rule_82_releases_that_refuse_users_or_are_slow_are_rolled_back() {
    shared::HALF_AGENTLESS.run(async |playground| {
        let before = checkout_states(playground).await;
        wait_for_baseline(playground).await;
        apply(playground, &whole_cluster_example("registry.example.com/checkout:v2-c1000")).await;
        let refused = wait_for_phase(playground, "checkout", Phase::RolledBack).await.gate.unwrap();
        assert_contains_all(&refused.message, &["success-rate failed", "got client errors"]);
        assert_only_rolled_back(playground, &before, EAST).await;

        let slow = "registry.example.com/checkout:v3-l200";
        let mut rollout: Value = serde_json::from_str(&whole_cluster_example(slow)).unwrap();
        // A warm-up may last ten intervals, and at least two minutes.
        rollout["spec"]["analysis"] = json!({"interval": 5});
        apply(playground, &rollout.to_string()).await;
        let has_verdict = |status: &ClusterScopeRolloutStatus, text: &str| {
            status.gate.as_ref().is_some_and(|gate| gate.message.contains(text))
        };
        wait_for_status(playground, "checkout", "to be slow", |status| has_verdict(status, "may be a warm-up")).await;
        playground.kill_part("controller-1").await.unwrap();
        playground.start_part("controller-1").await.unwrap();
        wait_for("the rollback", Duration::from_mins(5), || async {
            let status = status(playground, "checkout").await?;
            let is_done = status.phase == Some(Phase::RolledBack) && has_verdict(&status, "mean-duration failed");
            Ok(if is_done { Ok(()) } else { Err(format!("{:?}", status.gate)) })
        })
        .await
        .unwrap();
        assert_eq!(members_with(playground, slow).await, [""; 0]);
        let history = playground.plugin().ok(&["history", "checkout", "--run", "2"]).await.unwrap();
        let durations = history.lines().find(|line| line.starts_with("Metric mean-duration")).unwrap();
        assert_contains_all(durations, &[", baseline 20ms"]);
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_82_missing_metrics_hold_and_dropped_traffic_rolls_back() {
    shared::HALF_AGENTLESS.run(async |playground| {
        missing_metrics_hold_until_resumed(playground).await;
        dropped_traffic_rolls_back(playground).await;
    });
}

async fn missing_metrics_hold_until_resumed(playground: &Playground) {
    // Only pods with the label `app` get simulated traffic.
    let worker = samples::workload(WorkloadKind::Deployment, "worker", "v1").replace("app: worker", "role: worker");
    for member in [EAST, WEST] {
        member_kubectl(playground, member).apply_unvalidated(&worker).await.unwrap();
        kubectl_on(playground, member, &["-n", "shop", "rollout", "status", "deployment/worker"]).await;
    }
    apply(playground, &whole_cluster_example(V2).replace("checkout", "worker")).await;
    wait_for_reason(playground, "worker", "NoRequestMetrics").await;
    assert_worker_tags(playground, ["v1", "v1"]).await;

    playground.plugin().ok(&["resume", "worker", "--reason", "v2 adds metrics"]).await.unwrap();
    // The revision adds no metrics after all, so it gets no further than the canary.
    wait_for_reason(playground, "worker", "GateNoData").await;
    assert_worker_tags(playground, ["v2", "v1"]).await;
    delete_and_withdraw(playground, "worker").await;
    for member in [EAST, WEST] {
        kubectl_on(playground, member, &["-n", "shop", "delete", "deployment/worker"]).await;
    }
}

async fn assert_worker_tags(playground: &Playground, tags: [&str; 2]) {
    let get = ["-n", "shop", "get", "deployment/worker", "-o=jsonpath={.spec.template.spec.containers[0].image}"];
    for (member, tag) in [EAST, WEST].into_iter().zip(tags) {
        assert_eq!(kubectl_on(playground, member, &get).await, samples::image("worker", tag), "{member}");
    }
}

async fn dropped_traffic_rolls_back(playground: &Playground) {
    wait_for_baseline(playground).await;
    let before = checkout_states(playground).await;
    playground.set_traffic_rule("*/checkout:v2", Rule { rps: Some(0.0), ..Rule::NONE }).unwrap();
    let mut rollout: Value = serde_json::from_str(&whole_cluster_example(V2)).unwrap();
    // The delay excludes the last requests of the old pods.
    rollout["spec"]["analysis"] = json!({"interval": 5, "initialDelay": "10s"});
    apply(playground, &rollout.to_string()).await;
    // The drop must last three minutes.
    wait_minutes_for_phase(playground, "checkout", Phase::RolledBack, 5).await;
    assert_eq!(wait_for_reason(playground, "checkout", "RetryRequired").await.quarantined_revisions, []);
    assert_only_rolled_back(playground, &before, EAST).await;
}
