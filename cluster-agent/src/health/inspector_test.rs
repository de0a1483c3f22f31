//! Tests how rollout settings and related objects affect readiness.

use crds::Manifest;
use serde_json::json;

use super::*;
use crate::health::suspension::SUSPENDED_EXTERNALLY;

/// Returns the readiness of a live object (inline YAML) whose manifest has only this spec.
fn assess(manifest: &str, live: &str, checks: &[HealthCheckExpr]) -> Readiness {
    let value: Value = crds::yaml::from_str(live).unwrap();
    let mut desired = json!({"apiVersion": value["apiVersion"], "kind": value["kind"], "metadata": {"namespace": "shop", "name": "a"}});
    desired["spec"] = crds::yaml::from_str(manifest).unwrap();
    let desired = Manifest(desired);
    let readiness = readiness::readiness(&value);
    let live = LiveObject::new(value, readiness);
    let mut live_objects = LiveObjects(vec![(desired.object(), Some(live))]);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(apply_readiness_overrides("web", checks, |_| Some(desired.0.clone()), &mut live_objects));
    live_objects.0.remove(0).1.unwrap().readiness
}

#[test]
fn suspension_is_accepted_only_if_set_by_manifest() {
    let queued = "{apiVersion: batch/v1, kind: Job, spec: {suspend: true}, status: {conditions: [{type: Suspended, status: 'True'}]}}";
    let complete = "{apiVersion: batch/v1, kind: Job, spec: {suspend: true}, status: {conditions: [{type: Complete, status: 'True'}]}}";
    // The controller does not even update `observedGeneration`.
    let release = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: {generation: 2}, spec: {suspend: true}, \
                   status: {observedGeneration: -1}}";
    let running = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, spec: {}, status: {}}";
    let paused = "{apiVersion: apps/v1, kind: Deployment, metadata: {generation: 1}, spec: {paused: true, selector: {}, template: {}}, \
                  status: {observedGeneration: 1}}";
    let cluster = "{apiVersion: cluster.x-k8s.io/v1beta1, kind: Cluster, metadata: {generation: 3}, spec: {paused: true}, \
                   status: {observedGeneration: 2}}";
    let by_others = || Readiness::InProgress(SUSPENDED_EXTERNALLY.to_owned());
    for (manifest, live, expected) in [
        ("{suspend: true}", queued, Readiness::Unchecked),
        ("{}", queued, by_others()),
        ("{suspend: false}", queued, by_others()),
        ("{suspend: true}", complete, Readiness::Ready),
        ("{suspend: true}", release, Readiness::Unchecked),
        ("{}", release, by_others()),
        ("{suspend: true}", running, Readiness::InProgress("the controller has not reported a status yet".to_owned())),
        ("{paused: true}", paused, Readiness::Unchecked),
        ("{}", paused, Readiness::InProgress("0 of 1 pods updated, 0 available; the Deployment is paused".to_owned())),
        ("{paused: true}", cluster, Readiness::Unchecked),
        ("{}", cluster, by_others()),
    ] {
        assert_eq!(assess(manifest, live, &[]), expected, "{manifest} {live}");
    }
}

#[test]
fn health_check_includes_object_message() {
    let checks: Vec<HealthCheckExpr> = crds::yaml::from_str(
        "[{apiVersion: bitnami.com/v1alpha1, kind: SealedSecret, \
         failed: \"status.conditions.exists(e, e.type == 'Synced' && e.status == 'False')\", current: 'true'}]",
    )
    .unwrap();
    let secret = "{apiVersion: bitnami.com/v1alpha1, kind: SealedSecret, status: {conditions: [\
                  {type: Seen, status: 'True', message: fine, lastTransitionTime: '2026-01-02T00:00:00Z'}, \
                  {type: Synced, status: 'False', message: no key could decrypt secret (password)}]}}";
    let expected = "healthCheckExprs reports failure: no key could decrypt secret (password)";
    assert_eq!(assess("{}", secret, &checks), Readiness::Failed(expected.to_owned()));
}

#[test]
fn pvc_reports_missing_storage_class() {
    let class = |mode: &str| StorageClass { volume_binding_mode: Some(mode.to_owned()), ..StorageClass::default() };
    let missing = Readiness::InProgress("not bound: storage class 'gp3-typo' not found".to_owned());
    assert_eq!(readiness_from_storage_class("gp3-typo", None), Some(missing));
    assert_eq!(readiness_from_storage_class("fast", Some(&class("WaitForFirstConsumer"))), Some(Readiness::Ready));
    assert_eq!(readiness_from_storage_class("fast", Some(&class("Immediate"))), None);
}

#[test]
fn only_label_selectors_select_pods() {
    let has_selector = |spec: Value| pod_selector(&json!({"spec": spec})).is_some();
    assert!(has_selector(json!({"selector": {"matchLabels": {"app": "web"}}})));
    assert!(!has_selector(json!({"selector": {"app": "web"}})), "a Service");
    assert!(!has_selector(json!({})));
}

#[test]
fn last_write_time_can_exclude_status() {
    let entry = |minute: u8, subresource: &str| json!({"time": format!("2026-01-01T00:{minute:02}:00Z"), "subresource": subresource});
    let object = json!({"metadata": {"managedFields": [entry(1, ""), entry(3, ""), entry(5, "status")]}});
    assert_eq!(last_change_time(&object), "2026-01-01T00:03:00Z".parse().ok());
    assert_eq!(last_write_time(&object), "2026-01-01T00:05:00Z".parse().ok());
    assert_eq!(last_write_time(&json!({})), None);
}

#[test]
fn cause_is_not_repeated() {
    let waiting = Readiness::InProgress("load balancer has no address".to_owned());
    let with_cause = waiting.with_cause("SyncLoadBalancerFailed: no quota");
    assert_eq!(with_cause.message(), Some("load balancer has no address; SyncLoadBalancerFailed: no quota"));
    assert_eq!(with_cause.clone().with_cause("no quota"), with_cause);
}

#[test]
fn rule_19_new_custom_resource_waits_for_its_first_status() {
    let recent = now().0.to_string();
    let old = "2020-01-01T00:00:00Z";
    for (api_version, created, passes) in
        [("example.com/v1", recent.as_str(), false), ("example.com/v1", old, true), ("batch/v1", recent.as_str(), true)]
    {
        let object = json!({"apiVersion": api_version, "metadata": {"creationTimestamp": created}});
        assert_eq!(wait_for_controller(&object, Readiness::Unchecked).is_ready_or_unchecked(), passes, "{object}");
    }
}

#[test]
fn rule_19_health_check_does_not_pass_on_conditions_from_before_the_change() {
    let checks: Vec<HealthCheckExpr> =
        crds::yaml::from_str("[{apiVersion: example.com/v1, kind: Widget, current: 'true'}]").unwrap();
    for (changed, passes) in [("2999-01-01T00:00:00Z", false), ("2020-01-01T00:00:00Z", true)] {
        let object = json!({
            "apiVersion": "example.com/v1", "kind": "Widget",
            "metadata": {"generation": 2, "managedFields": [{"time": changed}]},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        assert_eq!(assess("{}", &object.to_string(), &checks).is_ready_or_unchecked(), passes, "{changed}");
    }
}

#[tokio::test]
async fn argo_rollout_is_ready_only_after_observing_its_workload_ref() {
    for (observed, is_ready) in [("1", false), ("2", true)] {
        let metadata = json!({"namespace": "shop", "name": "web", "generation": 2});
        let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata});
        let rollout = json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout", "metadata": metadata,
                             "spec": {"workloadRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}},
                             "status": {"phase": "Healthy", "workloadObservedGeneration": observed}});
        let mut live_objects = LiveObjects::default();
        for value in [rollout, deployment] {
            let object = Manifest(value.clone()).object();
            live_objects.insert(&object, Some(LiveObject::new(value, Readiness::Ready)));
        }
        apply_readiness_overrides("web", &[], |_| None, &mut live_objects).await;
        assert_eq!(live_objects.0.remove(0).1.unwrap().readiness.is_ready_or_unchecked(), is_ready);
    }
}
