use serde_json::json;

use super::*;

fn application(destination: &str, kind: &str, health: &Value) -> Value {
    let group = if kind == "Application" { "argoproj.io" } else { "apps" };
    json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "spec": {"destination": {"name": destination}},
           "status": {"resources": [{"kind": "Service"}, {"group": group, "kind": kind, "health": health}]}})
}

#[test]
fn rule_85_only_local_workloads_and_counting_health_messages_show_progress() {
    let progressing = |message| json!({"status": "Progressing", "message": message});
    for (destination, kind, health, expected) in [
        ("in-cluster", "StatefulSet", Value::Null, Visibility::Pods),
        ("in-cluster", "Application", Value::Null, Visibility::Nothing),
        ("east", "Deployment", Value::Null, Visibility::Nothing),
        ("east", "Deployment", progressing("1 out of 3 new replicas have been updated..."), Visibility::Counts),
        ("east", "StatefulSet", progressing("Waiting for 1 pods to be ready..."), Visibility::Nothing),
        ("east", "StatefulSet", json!({"status": "Healthy"}), Visibility::Pods),
    ] {
        assert_eq!(
            find_visibility(&application(destination, kind, &health), &[]),
            expected,
            "{destination} {kind} {health}"
        );
    }
    for (spec, id, expected) in [
        (json!({}), "shop_web_apps_Deployment", Visibility::Pods),
        (json!({"kubeConfig": {}}), "shop_web_apps_Deployment", Visibility::Nothing),
        (json!({}), "shop_web_helm.toolkit.fluxcd.io_HelmRelease", Visibility::Nothing),
    ] {
        let object = json!({"spec": spec, "status": {"inventory": {"entries": [{"id": id}]}}});
        assert_eq!(find_visibility(&object, &[]), expected, "{object}");
    }
}

#[test]
fn rule_86_application_is_behind_until_it_has_synced_its_revision() {
    for (status, synced, phase, is_behind) in [
        ("Synced", "v2", "Succeeded", false),
        ("OutOfSync", "v1", "Succeeded", false),
        ("OutOfSync", "v2", "Succeeded", true),
        ("OutOfSync", "v1", "Running", true),
        ("Unknown", "v1", "Succeeded", true),
    ] {
        let mut app = application("east", "Deployment", &Value::Null);
        app["status"]["sync"] = json!({"status": status, "revision": "v1"});
        app["status"]["operationState"] = json!({"phase": phase, "syncResult": {"revision": synced}});
        assert_eq!(PendingSync::of(&app, flux::Artifact::Attempted, &[]).unwrap().is_behind, is_behind, "{app}");
    }
}

#[test]
fn rule_86_helm_release_is_behind_while_helm_rolls_it_back() {
    let failure = |kind| {
        json!({"type": kind, "status": "False", "reason": "UpgradeFailed", "observedGeneration": 1,
               "message": "timeout waiting for: [DaemonSet/shop/probe status: 'InProgress']"})
    };
    for (action, is_behind) in [("Running 'rollback' action", true), ("Running 'upgrade' action", false)] {
        let reconciling = json!({"type": "Reconciling", "status": "True", "message": action, "observedGeneration": 1});
        let conditions = [reconciling, failure("Ready"), failure("Released")];
        let status = json!({"lastAttemptedRevision": "2.0.0", "conditions": conditions});
        let release = json!({"kind": "HelmRelease", "metadata": {"generation": 1}, "status": status});
        assert_eq!(flux::is_behind(&release, flux::Artifact::Attempted), is_behind, "{action}");
        assert!(flux::has_failed_workload(&release));
    }
}

#[test]
fn rule_86_kustomization_is_behind_until_it_checks_the_health_of_its_revision() {
    for (kind, status, reason, message, generation, is_behind) in [
        ("Healthy", "Unknown", "Progressing", "Running health checks for revision v1@sha", 2, false),
        ("Healthy", "Unknown", "Progressing", "Running health checks for revision v2@sha", 2, true),
        ("Healthy", "False", "HealthCheckFailed", "", 2, true),
        ("Ready", "False", "HealthCheckFailed", "", 2, false),
        ("Ready", "False", "HealthCheckFailed", "", 1, true),
        ("Ready", "False", "BuildFailed", "", 2, true),
    ] {
        let condition = json!({"type": kind, "status": status, "reason": reason, "message": message, "observedGeneration": generation});
        let object = json!({"metadata": {"generation": 2},
                            "status": {"lastAttemptedRevision": "v1@sha", "conditions": [condition]}});
        assert_eq!(flux::is_behind(&object, flux::Artifact::Attempted), is_behind, "{object}");
        assert!(flux::is_behind(&object, flux::Artifact::Pending));
    }
}

#[test]
fn rule_86_application_that_has_just_scaled_has_no_fault() {
    for (health, age, has_fault) in [("Progressing", 5, false), ("Progressing", 600, true), ("Degraded", 5, true)] {
        let mut app = application("east", "Deployment", &Value::Null);
        let since = Timestamp::from_second(now().0.as_second() - age).unwrap();
        app["status"]["sync"] = json!({"status": "Synced"});
        app["status"]["health"] = json!({"status": health, "lastTransitionTime": since.to_string()});
        assert_eq!(
            PendingSync::of(&app, flux::Artifact::Attempted, &[]).unwrap().has_lasting_fault,
            has_fault,
            "{app}"
        );
    }
}

#[test]
fn rule_86_failed_job_is_not_a_wait_for_pods() {
    for (kind, expected) in [("Deployment", SyncState::Degraded), ("Job", SyncState::Other)] {
        let message = format!("failed early due to stalled resources: [{kind}/shop/web status: 'Failed']");
        for reason in ["UpgradeFailed", "HealthCheckFailed"] {
            let conditions = ["Ready", "Released"]
                .map(|name| json!({"type": name, "status": "False", "reason": reason, "message": message}));
            assert_eq!(read_flux_state(&json!({"status": {"conditions": conditions}})), expected, "{kind} {reason}");
        }
    }
}

#[test]
fn rule_86_nested_release_counts_only_if_the_update_changed_it_or_its_parent_waits() {
    let source = json!({"kind": "GitRepository", "status": {"artifact": {"lastUpdateTime": "2026"}}});
    for (parent_ready, changed_at, was_healthy, is_unrelated) in [
        ("True", "2025", false, true),
        ("True", "2027", false, false),
        ("True", "2027", true, true),
        ("False", "2025", true, false),
    ] {
        let parent = json!({"kind": "Kustomization", "spec": {"sourceRef": {"kind": "GitRepository"}},
            "status": {"conditions": [{"type": "Ready", "status": parent_ready}],
                       "inventory": {"entries": [{"id": "shop_web_helm.toolkit.fluxcd.io_HelmRelease"}]}}});
        let release = json!({"kind": "HelmRelease", "metadata": {"namespace": "shop", "name": "web"},
            "status": {"conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": changed_at}]}});
        assert_eq!(flux::is_unrelated_release(&release, &source, &[parent], was_healthy), is_unrelated, "{release}");
    }
}
