//! Tests of what the rollout itself, and what is found beside an object, changes in its judgement.

use crds::Manifest;
use serde_json::json;

use super::super::suspension::BY_OTHERS;
use super::*;

/// The readiness of a live object (YAML on one line) whose manifest has only this specification.
fn judged(manifest: &str, live: &str, checks: &[HealthCheckExpr]) -> Readiness {
    let value: Value = crds::yaml::from_str(live).unwrap();
    let mut wanted = json!({"apiVersion": value["apiVersion"], "kind": value["kind"], "metadata": {"namespace": "shop", "name": "a"}});
    wanted["spec"] = crds::yaml::from_str(manifest).unwrap();
    let target = WantedObject::of(&Manifest(wanted));
    let live = Live { readiness: readiness::readiness(&value), value, is_partial: false };
    let mut lives = Lives(vec![(target.object.clone(), Some(live))]);
    by_rollout(checks, &[target], &mut lives);
    lives.0.remove(0).1.unwrap().readiness
}

#[test]
fn what_a_manifest_suspends_is_as_it_is_to_be_and_what_others_suspend_has_not_arrived() {
    let queued = "{apiVersion: batch/v1, kind: Job, spec: {suspend: true}, status: {conditions: [{type: Suspended, status: 'True'}]}}";
    let complete = "{apiVersion: batch/v1, kind: Job, spec: {suspend: true}, status: {conditions: [{type: Complete, status: 'True'}]}}";
    // Its controller doesn't even write which generation it has seen.
    let release = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: {generation: 2}, spec: {suspend: true}, \
                   status: {observedGeneration: -1}}";
    let runs = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, spec: {}, status: {}}";
    let paused = "{apiVersion: apps/v1, kind: Deployment, metadata: {generation: 1}, spec: {paused: true, selector: {}, template: {}}, \
                  status: {observedGeneration: 1}}";
    let cluster = "{apiVersion: cluster.x-k8s.io/v1beta1, kind: Cluster, metadata: {generation: 3}, spec: {paused: true}, \
                   status: {observedGeneration: 2}}";
    let by_others = || Readiness::InProgress(BY_OTHERS.to_owned());
    for (manifest, live, expected) in [
        ("{suspend: true}", queued, Readiness::Unchecked),
        ("{}", queued, by_others()),
        ("{suspend: false}", queued, by_others()),
        ("{suspend: true}", complete, Readiness::Ready),
        ("{suspend: true}", release, Readiness::Unchecked),
        ("{}", release, by_others()),
        ("{suspend: true}", runs, Readiness::InProgress("its controller has not said yet how it is".to_owned())),
        ("{paused: true}", paused, Readiness::Unchecked),
        ("{}", paused, Readiness::InProgress("0 of 1 pods updated, 0 available; the Deployment is paused".to_owned())),
        ("{paused: true}", cluster, Readiness::Unchecked),
        ("{}", cluster, by_others()),
    ] {
        assert_eq!(judged(manifest, live, &[]), expected, "{manifest} {live}");
    }
}

#[test]
fn a_health_check_repeats_what_the_object_says_of_itself() {
    let checks: Vec<HealthCheckExpr> = crds::yaml::from_str(
        "[{apiVersion: bitnami.com/v1alpha1, kind: SealedSecret, \
         failed: \"status.conditions.exists(e, e.type == 'Synced' && e.status == 'False')\", current: 'true'}]",
    )
    .unwrap();
    let secret = "{apiVersion: bitnami.com/v1alpha1, kind: SealedSecret, status: {conditions: [\
                  {type: Seen, status: 'True', message: fine, lastTransitionTime: '2026-01-02T00:00:00Z'}, \
                  {type: Synced, status: 'False', message: no key could decrypt secret (password)}]}}";
    let expected = "it has failed, as healthCheckExprs say: no key could decrypt secret (password)";
    assert_eq!(judged("{}", secret, &checks), Readiness::Failed(expected.to_owned()));
}

#[test]
fn a_claim_names_the_storage_class_that_is_missing() {
    let class = |mode: &str| StorageClass { volume_binding_mode: Some(mode.to_owned()), ..StorageClass::default() };
    let missing = Readiness::InProgress("it is not bound: there is no storage class 'gp3-typo'".to_owned());
    assert_eq!(by_class("gp3-typo", None), Some(missing));
    assert_eq!(by_class("fast", Some(&class("WaitForFirstConsumer"))), Some(Readiness::Ready));
    assert_eq!(by_class("fast", Some(&class("Immediate"))), None);
}

#[test]
fn pods_are_looked_for_by_selectors_of_pods_alone() {
    let of = |spec: Value| selector(&json!({"spec": spec})).is_some();
    assert!(of(json!({"selector": {"matchLabels": {"app": "web"}}})));
    assert!(!of(json!({"selector": {"app": "web"}})), "a Service");
    assert!(!of(json!({})));
}

#[test]
fn the_last_change_of_an_object_is_none_of_its_status() {
    let entry = |minute: u8, subresource: &str| json!({"time": format!("2026-01-01T00:{minute:02}:00Z"), "subresource": subresource});
    let object = json!({"metadata": {"managedFields": [entry(1, ""), entry(3, ""), entry(5, "status")]}});
    assert_eq!(written_at(&object, false), "2026-01-01T00:03:00Z".parse().ok());
    assert_eq!(written_at(&object, true), "2026-01-01T00:05:00Z".parse().ok());
    assert_eq!(written_at(&json!({}), true), None);
}

#[test]
fn a_cause_is_not_said_twice() {
    let waits = Readiness::InProgress("its load balancer has no address".to_owned());
    let with = waits.because("SyncLoadBalancerFailed: no quota");
    assert_eq!(with.message(), Some("its load balancer has no address; SyncLoadBalancerFailed: no quota"));
    assert_eq!(with.clone().because("no quota"), with);
}
