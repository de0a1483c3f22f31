use crds::ObjectRef;
use serde_json::json;

use super::*;

const UPDATE: Expectation<'_> = Expectation { is_unconfirmed: true, is_rollback: false, before: None };
const ROLLBACK: Expectation<'_> = Expectation { is_rollback: true, ..UPDATE };

fn source(tag: &str) -> Value {
    json!({"repoURL": "a", "targetRevision": tag})
}

/// Returns a synced and healthy Application at v2, whose last sync was that of `tag`.
fn application(tag: &str, phase: &str) -> Value {
    let deployment =
        json!({"group": "apps", "kind": "Deployment", "namespace": "shop", "name": "web", "status": "Synced"});
    json!({"kind": "Application",
        "spec": {"source": source("v2"), "destination": {"name": "east"}, "syncPolicy": {"automated": {}}},
        "status": {"sync": {"status": "Synced", "revision": "v2", "comparedTo": {"source": source("v2")}},
                   "health": {"status": "Healthy"}, "resources": [deployment], "reconciledAt": "2027-01-01T10:00:01Z",
                   "operationState": {"phase": phase, "finishedAt": "2027-01-01T10:00:00Z",
                                      "syncResult": {"revision": tag, "source": source(tag)}}}})
}

fn with_resource(mut app: Value, group: &str, kind: &str, fields: &Value) -> Value {
    let mut resource = json!({"group": group, "kind": kind, "namespace": "shop", "name": "extra", "status": "Synced"});
    resource.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    if resource["status"] == "OutOfSync" {
        app["status"]["sync"]["status"] = "OutOfSync".into();
    }
    app["status"]["resources"].as_array_mut().unwrap().push(resource);
    app
}

fn with_hook(mut app: Value, phase: &str) -> Value {
    app["status"]["operationState"]["syncResult"]["resources"] =
        json!([{"group": "batch", "kind": "Job", "name": "smoke", "hookType": "PostSync", "hookPhase": phase}]);
    app
}

fn record(app: &Value) -> UnreadyObject {
    let faults = list_faults(app).into_iter().filter(|fault| fault.is_comparable).map(|fault| fault.text);
    UnreadyObject::new(&ObjectRef::default(), String::new(), &faults.collect::<Vec<_>>())
}

fn is_ready(app: &Value, expected: Expectation<'_>) -> bool {
    assess(app, expected).readiness == Readiness::Ready
}

#[test]
fn rule_19_only_a_succeeded_sync_of_the_revision_confirms_an_update() {
    for phase in ["Succeeded", "Running", "Terminating", "Failed", "Error"] {
        assert_eq!(is_ready(&application("v2", phase), UPDATE), phase == "Succeeded", "{phase}");
        assert!(!is_ready(&application("v1", phase), UPDATE), "{phase}");
    }
    for request in
        [json!({"dryRun": true}), json!({"syncStrategy": {"apply": {}}}), json!({"resources": [{"kind": "Service"}]})]
    {
        let mut app = application("v2", "Succeeded");
        app["status"]["operationState"]["operation"]["sync"] = request;
        assert!(!is_ready(&app, UPDATE), "{app}");
    }
    assert!(
        is_ready(&application("v1", "Succeeded"), Expectation::default()),
        "a confirmed update needs no more syncs"
    );
}

#[test]
fn rule_19_failed_hook_fails_an_update_but_not_a_synced_rollback() {
    let app = with_hook(application("v2", "Failed"), "Failed");
    assert_eq!(assess(&app, UPDATE).readiness, Readiness::Failed("sync failed: PostSync hook Job smoke failed".into()));
    assert!(is_ready(&app, ROLLBACK));
    assert!(!is_ready(&with_resource(app, "", "ConfigMap", &json!({"status": "OutOfSync"})), ROLLBACK));
}

#[test]
fn rule_19_rollback_waits_for_a_sync_without_the_rejected_parameter() {
    let mut app = application("v2", "Succeeded");
    app["status"]["operationState"]["syncResult"]["source"]["helm"] = json!({"valuesObject": {"tag": "bad"}});
    assert!(!is_ready(&app, ROLLBACK));
}

#[test]
fn rule_19_self_heal_does_not_interrupt_readiness() {
    let mut app = application("v2", "Running");
    app["status"]["operationState"]["operation"]["sync"] = json!({"autoHealAttemptsCount": 1, "resources": [{}]});
    assert!(is_ready(&app, UPDATE));
}

#[test]
fn rule_19_sync_of_another_source_is_terminated() {
    let phase_after = |app: &Value, expected| {
        find_next_operation(app, expected).map(|next| next["status"]["operationState"]["phase"].clone())
    };
    let blocked = application("v3", "Running");
    let migrating = with_hook(blocked.clone(), "Running");
    assert!(is_behind(&blocked));
    for (app, expected) in [(&blocked, UPDATE), (&blocked, ROLLBACK), (&migrating, ROLLBACK)] {
        assert_eq!(phase_after(app, expected), Some(json!("Terminating")));
    }
    assert_eq!(phase_after(&migrating, UPDATE), None);
    assert!(matches!(assess(&migrating, UPDATE).readiness, Readiness::Held(_)));
    assert_eq!(phase_after(&blocked, Expectation::default()), None);
    assert_eq!(phase_after(&application("v2", "Running"), ROLLBACK), None);
    assert_eq!(phase_after(&application("v3", "Terminating"), ROLLBACK), None);
}

#[test]
fn rule_19_agent_requests_one_sync_that_argo_cd_would_skip() {
    let mut app = find_next_operation(&application("v1", "Failed"), UPDATE).unwrap();
    assert_eq!(app["operation"]["sync"], json!({"prune": false, "revision": "v2", "source": source("v2")}));
    assert_eq!(find_next_operation(&app, UPDATE), None);
    let operation = app.as_object_mut().unwrap().remove("operation");
    app["status"]["operationState"] =
        json!({"phase": "Succeeded", "operation": operation, "syncResult": {"revision": "spelled differently"}});
    assert_eq!(find_next_operation(&app, UPDATE), None);
    assert!(is_ready(&app, UPDATE));

    assert_eq!(find_next_operation(&application("v2", "Failed"), UPDATE), None, "the revision has had its sync");
    let mut unresolved = application("v1", "Succeeded");
    unresolved["status"]["sync"]["status"] = "Unknown".into();
    assert_eq!(find_next_operation(&unresolved, UPDATE), None);
    let mut emptied = application("v1", "Succeeded");
    emptied["spec"]["syncPolicy"]["automated"]["prune"] = true.into();
    emptied["status"]["resources"][0]["requiresPruning"] = true.into();
    assert_eq!(find_next_operation(&emptied, UPDATE), None, "Argo CD does not prune everything without allowEmpty");
}

#[test]
fn rule_19_commit_that_changes_no_object_needs_no_further_sync() {
    let mut app = application("v2", "Succeeded");
    app["status"]["sync"]["revision"] = "a later commit".into();
    assert!(is_ready(&app, UPDATE));
    assert_eq!(find_next_operation(&app, UPDATE), None);
}

#[test]
fn rule_19_sync_that_never_began_needs_no_rollback_and_does_not_fail_a_retry() {
    let cancel = |tag| {
        let mut app = application(tag, "Failed");
        app["status"]["operationState"]["message"] = "Operation terminated".into();
        app
    };
    assert!(is_ready(&cancel("v3"), ROLLBACK));
    assert_eq!(find_next_operation(&cancel("v3"), ROLLBACK), None);
    assert!(find_next_operation(&cancel("v2"), UPDATE).is_some());
}

#[test]
fn rule_19_hydrated_revision_must_be_the_synced_one() {
    for (phase, commit, expected) in [("Hydrated", "v2", true), ("Hydrated", "v3", false), ("Hydrating", "", false)] {
        let mut app = application("v2", "Succeeded");
        app["spec"]["sourceHydrator"] = json!({"syncSource": {"targetBranch": "v2"}});
        app["status"]["sourceHydrator"]["currentOperation"] = json!({"phase": phase, "hydratedSHA": commit});
        assert_eq!(is_ready(&app, UPDATE), expected, "{phase} {commit}");
    }
}

#[test]
fn rule_19_unpruned_object_blocks_only_the_rollback_of_the_workload_that_added_it() {
    let extra = json!({"status": "OutOfSync", "requiresPruning": true});
    let config = with_resource(application("v2", "Succeeded"), "", "ConfigMap", &extra);
    assert!(is_ready(&config, UPDATE) && is_ready(&config, ROLLBACK));
    let worker = with_resource(application("v2", "Succeeded"), "apps", "Deployment", &extra);
    assert!(is_ready(&worker, UPDATE) && !is_ready(&worker, ROLLBACK));
    assert!(is_ready(&worker, Expectation { before: Some(&record(&worker)), ..ROLLBACK }));
}

#[test]
fn rule_86_old_fault_of_another_object_is_excused() {
    let degraded = json!({"health": {"status": "Degraded"}});
    let mut app = with_resource(application("v2", "Succeeded"), "batch", "CronJob", &degraded);
    app["status"]["health"]["status"] = "Degraded".into();
    assert_eq!(
        assess(&app, UPDATE).readiness,
        Readiness::Failed("health is Degraded: CronJob shop/extra is Degraded".into())
    );
    let before = record(&app);
    let expected = Expectation { before: Some(&before), ..UPDATE };
    assert_eq!(assess(&app, expected).excused.as_deref(), Some("CronJob shop/extra is Degraded"));
    assert!(!is_ready(&with_resource(app.clone(), "cert-manager.io", "Certificate", &degraded), expected));
    app["status"]["resources"][0]["health"] = degraded["health"].clone();
    assert!(!is_ready(&app, Expectation { before: Some(&record(&app)), ..UPDATE }), "a workload needs its pods");
}

#[test]
fn rule_86_old_fault_that_hides_the_workloads_is_excused_only_if_the_agent_sees_them() {
    let mut app = application("v2", "Succeeded");
    app["status"]["health"] = json!({"status": "Degraded", "message": "Caused by batch/CronJob:shop/report"});
    let before = record(&app);
    let expected = Expectation { before: Some(&before), ..UPDATE };
    assert!(!is_ready(&app, expected));
    app["spec"]["destination"]["name"] = "in-cluster".into();
    let excused = Some("CronJob shop/report is Degraded".to_owned());
    assert_eq!(assess(&app, expected), Verdict { readiness: Readiness::Ready, excused, hides_workloads: true });
    for (group, kind, is_excused) in [("", "Service", true), ("argoproj.io", "Rollout", false), ("batch", "Job", false)]
    {
        assert_eq!(is_ready(&with_resource(app.clone(), group, kind, &json!({})), expected), is_excused, "{kind}");
    }
}

#[test]
fn rule_86_old_difference_is_excused_once_argo_cd_has_compared_after_the_sync() {
    let mut app = with_resource(application("v2", "Succeeded"), "", "Service", &json!({"status": "OutOfSync"}));
    let before = record(&app);
    let expected = Expectation { before: Some(&before), ..UPDATE };
    assert!(is_ready(&app, expected) && !is_ready(&app, UPDATE));
    app["status"]["reconciledAt"] = "2027-01-01T09:59:58Z".into();
    assert!(!is_ready(&app, expected));
}
