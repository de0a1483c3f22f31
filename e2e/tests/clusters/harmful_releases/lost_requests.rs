//! Releases that lose requests without a 5xx status, or while their update is still in progress.

use crds::Phase;
use e2e::playground::{ALL_MEMBERS, Rule};
use serde_json::json;

use super::service::{MEMBERS, Service};
use super::{HANG, OUTAGE, RELEASES, assert_awaits_retry, pod_canary_steps};
use crate::common::EAST;

const REDIRECTS: Rule = Rule { redirect_permille: Some(1000.0), ..Rule::NONE };

#[test]
#[ignore = "make test-long"]
fn rule_82_release_in_which_most_requests_hang_is_rolled_back() {
    RELEASES.run(async |playground| {
        // The pods answer 15 of their 50 requests per second, and count no others.
        let hang = Rule { rps: Some(15.0), ..Rule::NONE };
        assert_hang_is_rolled_back(&Service::create_with_history(playground, "partial-hang").await, hang).await;
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_82_release_that_answers_nothing_is_rolled_back_without_a_quarantine() {
    RELEASES.run(async |playground| {
        assert_hang_is_rolled_back(&Service::create_with_history(playground, "total-hang").await, HANG).await;
    });
}

async fn assert_hang_is_rolled_back(service: &Service<'_>, hang: Rule) {
    service.set_traffic(ALL_MEMBERS, Some("v2"), hang);
    service.release("v2", &MEMBERS, json!([{"setWeight": 33, "pause": "5m"}])).await;
    service.wait_for_phase(Phase::RolledBack, 5).await;
    assert_awaits_retry(service).await;
    assert_eq!(service.count_changes().await, [2, 0, 0]);
}

#[test]
#[ignore = "make test-long"]
fn rule_23_failing_pods_are_rolled_back_before_a_slow_update_is_complete() {
    RELEASES.run(async |playground| {
        // The update replaces a pod every 45s, and would take six minutes.
        let service = Service::create_edited(playground, "slow-update", |deployment| {
            deployment["spec"]["replicas"] = json!(8);
            deployment["spec"]["minReadySeconds"] = json!(45);
            deployment["spec"]["strategy"] = json!({"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}});
        })
        .await;
        let pods = service.pods(EAST).await;
        let old_pods = pods.list_uids().await;
        service.set_traffic(ALL_MEMBERS, Some("v2"), OUTAGE);
        service.release("v2", &MEMBERS, json!([{"setWeight": 33, "pause": "5m"}])).await;

        let ended = service.wait_for_phase(Phase::RolledBack, 6).await;
        let kept = pods.list_uids().await.intersection(&old_pods).count();
        assert!(kept >= 5, "only {kept} old pods are left, so the rollback began after three minutes: {ended:#?}");
        service.assert_tags(["v1"; 3]).await;
        assert_eq!(service.count_changes().await, [2, 0, 0]);
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_82_release_that_redirects_every_request_is_stopped_on_one_pod() {
    RELEASES.run(async |playground| {
        let service = Service::create(playground, "redirect-loop").await;
        let pods = service.pods(EAST).await;
        let old_pods = pods.list_uids().await;
        service.set_traffic(ALL_MEMBERS, Some("v2"), REDIRECTS);
        service.release("v2", &MEMBERS, pod_canary_steps()).await;

        service.wait_for_phase(Phase::RolledBack, 3).await;
        assert_eq!(pods.list_uids().await, old_pods, "only the canary pod is removed");
        service.assert_tags(["v1"; 3]).await;
        assert_eq!(service.count_changes().await[1..], [0, 0]);
    });
}

#[test]
#[ignore = "make test-long"]
fn rule_82_service_that_has_always_redirected_passes() {
    RELEASES.run(async |playground| {
        playground.set_traffic_rule(&format!("{ALL_MEMBERS}/short-links"), REDIRECTS).unwrap();
        let service = Service::create(playground, "short-links").await;
        let steps = json!([{"setWeight": 10, "pods": 1, "pause": 60}, {"setWeight": 10, "pause": 60}]);
        service.release("v2", &MEMBERS, steps).await;

        service.wait_for_phase(Phase::Succeeded, 5).await;
        service.assert_tags(["v2"; 3]).await;
    });
}
