use PodState::{Crashing, Disrupted, Evicted, Unready};
use serde_json::json;

use super::*;
use crate::cluster::workload::fixtures::{DEPLOYMENT, fixture};
use crate::health::readiness::readiness;
use crate::testing::fake_api_server::fake_api_server;

/// Returns a time relative to now. The workload became healthy at -1000.
fn at(seconds: i64) -> Timestamp {
    Timestamp::from_second(now().0.as_second() + seconds).unwrap()
}

/// Returns a running pod whose container started at `started`, and whose `Ready` condition changed at `changed`.
fn pod(node: &str, started: i64, ready: &str, changed: i64) -> Value {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "checkout-1a", "uid": "r1"});
    let state = json!({"running": {"startedAt": at(started)}});
    json!({
        "metadata": {"name": "checkout-1a-x", "generateName": "checkout-1a-", "creationTimestamp": at(started),
                     "labels": {"pod-template-hash": "1a"}, "ownerReferences": [owner]},
        "spec": {"nodeName": node, "containers": []},
        "status": {"phase": "Running",
                   "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": at(changed)}],
                   "containerStatuses": [{"name": "app", "image": "", "imageID": "", "ready": ready == "True",
                                          "restartCount": 0, "state": state}]},
    })
}

fn with(mut object: Value, pointer: &str, field: &str, value: Value) -> Value {
    object.pointer_mut(pointer).unwrap()[field] = value;
    object
}

fn starting() -> Value {
    pod("up", -20, "False", -25)
}

fn waiting(reason: &str) -> Value {
    with(starting(), "/status/containerStatuses/0", "state", json!({"waiting": {"reason": reason}}))
}

fn evicted(seconds: i64) -> Value {
    let failed = with(pod("up", -2000, "False", seconds), "/status", "phase", json!("Failed"));
    with(failed, "/status", "reason", json!("Evicted"))
}

async fn classify(objects: &[Value], pods: Vec<Value>, evicted_pod: &str) -> Option<PodState> {
    let event = json!({"metadata": {}, "involvedObject": {"name": evicted_pod}, "lastTimestamp": at(-5)});
    let client = fake_api_server(move |request| {
        let node = |status: &str, since: i64| {
            let ready = json!({"type": "Ready", "status": status, "lastTransitionTime": at(since)});
            json!({"metadata": {}, "status": {"conditions": [ready]}})
        };
        let body = match request.uri().split('?').next().and_then(|path| path.rsplit('/').next()) {
            Some("pods") => json!({"metadata": {}, "items": pods}),
            Some("events") => json!({"metadata": {}, "items": [event]}),
            Some("checkout") => deployment(),
            Some("healthy") => fixture(DEPLOYMENT, &[]),
            Some("up") => node("True", -9000),
            Some("rebooted") => node("True", -2),
            _ => node("Unknown", -30),
        };
        (200, body.to_string().into())
    });
    let live = |value: &Value| LiveObject::new(value.clone(), readiness(value));
    let objects: Vec<LiveObject> = objects.iter().map(live).collect();
    let may_read = |target: &AssignedWorkload| target.namespace == "shop";
    PodClassifier { client: &client, healthy_at: at(-1000) }.classify_objects(objects.iter().collect(), may_read).await
}

fn deployment() -> Value {
    fixture(DEPLOYMENT, &[("availableReplicas: 3", "availableReplicas: 2")])
}

#[tokio::test]
async fn rule_28_pods_distinguish_a_disruption_from_a_failure() {
    let pending = with(starting(), "", "status", json!({"phase": "Pending"}));
    let oom = json!({"terminated": {"exitCode": 137, "reason": "OOMKilled"}});
    let pull_after_crash = with(waiting("ErrImagePull"), "/status/containerStatuses/0", "lastState", oom.clone());
    let rows = [
        ("no pod can be created", vec![], Disrupted),
        ("waiting for a node", vec![pending.clone(), starting()], Disrupted),
        ("drained", vec![with(waiting("Error"), "/metadata", "deletionTimestamp", json!(at(9)))], Disrupted),
        ("lost node", vec![pod("down", -2000, "False", -30)], Disrupted),
        ("rebooted node", vec![pod("rebooted", -2000, "False", -30)], Disrupted),
        ("another owner's pod", vec![with(waiting("Error"), "/metadata", "ownerReferences", json!([]))], Disrupted),
        ("old eviction", vec![evicted(-500), starting()], Disrupted),
        ("replaced eviction", vec![evicted(-30), pod("up", -20, "True", -10), starting()], Disrupted),
        ("new eviction", vec![evicted(-30), starting()], Evicted),
        ("probe of an old pod", vec![pod("up", -2000, "False", -2000)], Unready),
        ("probe of a new pod", vec![pod("down", -2000, "False", -30), pod("up", -50, "False", -5)], Unready),
        ("crash in a scale-up", vec![pending, waiting("CrashLoopBackOff")], Crashing),
        ("throttled pulls", vec![waiting("ErrImagePull"), waiting("ImagePullBackOff")], Disrupted),
        ("pull after a crash", vec![pull_after_crash], Crashing),
        ("missing Secret", vec![waiting("CreateContainerConfigError")], Crashing),
        ("liveness", vec![with(starting(), "/status/containerStatuses/0", "restartCount", json!(1))], Crashing),
        ("restarted", vec![with(starting(), "/status/containerStatuses/0", "lastState", oom)], Crashing),
    ];
    for (case, pods, expected) in rows {
        assert_eq!(classify(&[deployment()], pods, "checkout-1a-api-y").await, Some(expected), "{case}");
    }
    assert_eq!(classify(&[deployment()], vec![starting()], "checkout-1a-y").await, Some(Evicted), "only an Event");
}

#[tokio::test]
async fn rule_28_other_kinds_are_disrupted_only_if_pods_explain_their_status() {
    let object = |api_version: &str, kind: &str, status: Value| json!({"apiVersion": api_version, "kind": kind, "metadata": {"namespace": "shop"}, "status": status});
    let not_ready = json!([{"type": "Ready", "status": "False"}]);
    let database = object("example.com/v1", "Database", json!({"selector": "app=db", "conditions": not_ready}));
    let no_pods = object("example.com/v1", "Route", json!({"conditions": not_ready}));
    let degraded = |reason: &str| {
        let conditions = [json!({"type": "Progressing", "status": "False", "reason": reason})];
        object(
            "argoproj.io/v1alpha1",
            "Rollout",
            json!({"selector": "a=b", "phase": "Degraded", "conditions": conditions}),
        )
    };
    let rows = [
        (vec![database.clone()], starting(), Some(Disrupted)),
        (vec![database.clone()], waiting("CrashLoopBackOff"), Some(Crashing)),
        (vec![database], pod("up", -2000, "True", -2000), None),
        (vec![no_pods.clone()], starting(), None),
        (vec![no_pods, deployment()], starting(), Some(Disrupted)),
        (vec![degraded("ProgressDeadlineExceeded")], starting(), Some(Disrupted)),
        (vec![degraded("RolloutAborted"), deployment()], starting(), None),
    ];
    for (objects, pod, expected) in rows {
        assert_eq!(classify(&objects, vec![pod], "").await, expected, "{objects:?}");
    }
}

/// Argo CD can report `Degraded` during a scale-up (argoproj/argo-cd#6287).
#[tokio::test]
async fn rule_28_argo_cd_and_flux_objects_are_classified_by_their_workloads() {
    let application = |sync: &str, namespace: &str, name: &str| {
        let resources = [json!({"group": "apps", "kind": "Deployment", "namespace": namespace, "name": name})];
        json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application",
               "status": {"sync": {"status": sync}, "health": {"status": "Degraded"}, "resources": resources}})
    };
    let entries = json!([{"id": "_shop__Namespace"}, {"id": "shop_checkout_apps_Deployment"}]);
    let kustomization = json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization",
                               "status": {"inventory": {"entries": entries}}});
    let rows = [
        (application("Synced", "shop", "checkout"), starting(), Some(Disrupted)),
        (application("Synced", "shop", "checkout"), waiting("CrashLoopBackOff"), Some(Crashing)),
        (application("Synced", "shop", "healthy"), starting(), None),
        (application("Synced", "forbidden", "checkout"), starting(), None),
        (application("OutOfSync", "shop", "checkout"), starting(), None),
        (kustomization, starting(), Some(Disrupted)),
    ];
    for (object, pod, expected) in rows {
        assert_eq!(classify(std::slice::from_ref(&object), vec![pod], "").await, expected, "{object}");
    }
}
