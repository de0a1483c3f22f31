//! Pods as real kubelets and schedulers describe them, and what is said of each.

use std::convert::Infallible;

use axum::http::{Request, Response};
use kube::client::Body;
use serde_json::json;

use super::*;

fn pod(status: &str) -> Pod {
    let text = format!("{{metadata: {{name: web-x, namespace: shop, uid: p1}}, status: {status}}}");
    crds::yaml::from_str(&text).unwrap()
}

fn said(status: &str) -> Option<(Certainty, String)> {
    trouble(&pod(status)).map(|one| (one.certainty, one.text))
}

#[test]
fn a_pod_that_does_not_serve_says_why() {
    let container = |rest: &str| {
        format!(
            "{{phase: Running, conditions: [{{type: PodScheduled, status: 'True'}}], containerStatuses: [{{name: app, image: a, \
             imageID: '', ready: false, restartCount: 3, {rest}}}]}}"
        )
    };
    let log = "its log, in its cluster: kubectl logs -n shop web-x -c app";
    let looping = "has a container 'app' that crashes again and again (CrashLoopBackOff), last with exit code";
    let crashed = "lastState: {terminated: {exitCode: 137, reason: OOMKilled}}";
    for (status, certainty, text) in [
        (
            container("state: {waiting: {reason: ImagePullBackOff, message: 'Back-off pulling image \"web:v9\"'}}"),
            Certainty::Container,
            "has a container 'app' that waits: ImagePullBackOff: Back-off pulling image \"web:v9\"".to_owned(),
        ),
        (
            container(&format!("state: {{waiting: {{reason: CrashLoopBackOff, message: back-off 5m0s}}}}, {crashed}")),
            Certainty::Container,
            format!("{looping} 137 (OOMKilled); {log} --previous"),
        ),
        (
            container("state: {running: {}}, lastState: {terminated: {exitCode: 1, reason: Error}}"),
            Certainty::Container,
            format!("{looping} 1; {log} --previous"),
        ),
        (
            container("state: {terminated: {exitCode: 2, reason: Error}}"),
            Certainty::Container,
            format!("has a container 'app' that ended with exit code 2; {log}"),
        ),
        (container("state: {running: {}}"), Certainty::Unknown, "runs, but is not ready".to_owned()),
        (
            "{phase: Pending, conditions: [{type: PodScheduled, status: 'False', reason: Unschedulable, message: '0/3 nodes are \
             available: 3 Insufficient cpu.'}]}"
                .to_owned(),
            Certainty::Node,
            "is on no node: 0/3 nodes are available: 3 Insufficient cpu.".to_owned(),
        ),
        (
            "{phase: Failed, reason: Evicted, message: 'The node was low on resource: memory.'}".to_owned(),
            Certainty::Container,
            "has failed: Evicted: The node was low on resource: memory.".to_owned(),
        ),
        ("{phase: Pending}".to_owned(), Certainty::Unknown, "has not started yet".to_owned()),
    ] {
        assert_eq!(said(&status), Some((certainty, format!("pod 'web-x' {text}"))), "{status}");
    }
}

#[test]
fn a_pod_that_serves_or_has_done_its_work_is_no_trouble() {
    for status in ["{phase: Running, conditions: [{type: Ready, status: 'True'}]}", "{phase: Succeeded}"] {
        assert_eq!(said(status), None, "{status}");
    }
}

#[test]
fn what_is_certain_comes_first() {
    let trouble = |certainty, pod: &str| Trouble {
        certainty,
        pod: pod.into(),
        uid: String::new(),
        text: String::new(),
        log: None,
    };
    let all = [trouble(Certainty::Unknown, "a"), trouble(Certainty::Node, "b"), trouble(Certainty::Container, "c")];
    assert_eq!(all.iter().min().unwrap().pod, "c");
}

#[test]
fn pods_that_cannot_be_made_are_told_in_the_words_of_who_refuses_them() {
    for (message, expected) in [
        (
            r#"create Pod ledger-0 in StatefulSet ledger failed error: pods "ledger-0" is forbidden: violates PodSecurity "restricted:latest": runAsNonRoot != true"#,
            r#"violates PodSecurity "restricted:latest": runAsNonRoot != true"#,
        ),
        (r#"Error creating: pods "a-x" is forbidden: exceeded quota: tiny"#, "exceeded quota: tiny"),
        (
            r#"Error creating: Internal error occurred: failed calling webhook "a.b""#,
            r#"Internal error occurred: failed calling webhook "a.b""#,
        ),
    ] {
        assert_eq!(refusal(message), format!("its pods are refused: {expected}"));
    }
}

/// A pod of a workload: when it was made (minutes), from which template, and its status.
fn pod_of(minute: u8, template: &str, status: &str) -> PodFacts {
    let text = format!(
        "{{metadata: {{name: web-{template}-{minute}, creationTimestamp: '2026-01-01T00:{minute:02}:00Z', \
         labels: {{pod-template-hash: {template}}}}}, status: {status}}}"
    );
    PodFacts::of(&crds::yaml::from_str(&text).unwrap())
}

#[test]
fn the_pods_of_the_latest_template_tell_why_a_workload_waits_and_not_one_that_was_evicted_before() {
    let evicted = "{phase: Failed, reason: Evicted, message: 'The node was low on resource: ephemeral-storage.'}";
    let full =
        "{phase: Pending, conditions: [{type: PodScheduled, status: 'False', message: '3 Insufficient memory'}]}";
    let serves = "{phase: Running, conditions: [{type: Ready, status: 'True'}]}";
    let crashed = "{phase: Running, containerStatuses: [{name: app, image: a, imageID: '', ready: false, restartCount: 3, \
                   state: {running: {}}, lastState: {terminated: {exitCode: 1}}}]}";
    let starts = "{phase: Pending}";
    for (case, pods, expected) in [
        ("evicted long ago", vec![pod_of(1, "old", evicted), pod_of(9, "new", full)], Some("web-new-9")),
        ("replaced since", vec![pod_of(1, "new", evicted), pod_of(9, "new", full)], Some("web-new-9")),
        ("replaced by one that serves", vec![pod_of(1, "new", evicted), pod_of(9, "new", serves)], None),
        ("evicted just now", vec![pod_of(1, "new", serves), pod_of(9, "new", evicted)], Some("web-new-9")),
        ("the old ones crash", vec![pod_of(1, "old", crashed), pod_of(9, "new", starts)], Some("web-new-9")),
        ("only the old ones crash", vec![pod_of(1, "old", crashed), pod_of(9, "new", serves)], Some("web-old-1")),
    ] {
        assert_eq!(foremost(pods).map(|trouble| trouble.pod).as_deref(), expected, "{case}");
    }
}

#[test]
fn a_failed_pod_of_a_job_tells_why_the_next_one_is_needed() {
    let pod = |minute: u8, status: &str| {
        let text = format!(
            "{{metadata: {{name: job-{minute}, creationTimestamp: '2026-01-01T00:{minute:02}:00Z'}}, \
             spec: {{restartPolicy: Never, containers: []}}, status: {status}}}"
        );
        PodFacts::of(&crds::yaml::from_str(&text).unwrap())
    };
    let failed = "{phase: Failed, containerStatuses: [{name: app, image: a, imageID: '', ready: false, restartCount: 0, \
                  state: {terminated: {exitCode: 3}}}]}";
    let first = foremost(vec![pod(1, failed), pod(2, "{phase: Pending}")]).unwrap();
    assert!(first.text.starts_with("pod 'job-1' has a container 'app' that ended with exit code 3"), "{}", first.text);
}

#[tokio::test]
async fn a_warning_about_an_object_is_told_unless_it_is_of_before_the_last_change() {
    let service = tower::service_fn(|request: Request<Body>| {
        assert!(request.uri().path().ends_with("/namespaces/shop/events"), "{}", request.uri());
        let event = |minute: u8, message: &str| {
            json!({
                "metadata": {"name": format!("e{minute}")}, "involvedObject": {}, "type": "Warning",
                "reason": "SyncLoadBalancerFailed", "message": message, "lastTimestamp": format!("2026-01-01T00:{minute:02}:00Z"),
            })
        };
        let items = [event(5, "mixed protocol is not supported\nfor LoadBalancer"), event(1, "no quota")];
        let text = json!({"metadata": {}, "items": items}).to_string();
        async move { Ok::<_, Infallible>(Response::new(Body::from(text.into_bytes()))) }
    });
    let causes = Causes { client: Client::new(service, "default"), log_lines: 0 };
    let said = causes.warning("shop", "u1", "2026-01-01T00:04:00Z".parse().ok()).await;
    let expected = "SyncLoadBalancerFailed: mixed protocol is not supported for LoadBalancer";
    assert_eq!(said.as_deref(), Some(expected));
    assert_eq!(causes.warning("shop", "u1", "2026-01-01T00:06:00Z".parse().ok()).await, None);
}

/// An API server with one pod, whose container has crashed, and with its log.
fn api_server() -> Client {
    let service = tower::service_fn(|request: Request<Body>| {
        let query = request.uri().query().unwrap_or_default().to_owned();
        let text = if request.uri().path().ends_with("/pods/web-x/log") {
            let asked = ["container=app", "previous=true", "tailLines=3"].iter().all(|part| query.contains(part));
            if asked { "reading config\n\nfatal: DB_HOST is not set\n".to_owned() } else { query }
        } else {
            let container = json!({
                "name": "app", "image": "a", "imageID": "", "ready": false, "restartCount": 3,
                "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"exitCode": 1}},
            });
            let status = json!({"phase": "Running", "containerStatuses": [container]});
            let pod = json!({"metadata": {"name": "web-x", "namespace": "shop"}, "status": status});
            json!({"apiVersion": "v1", "kind": "PodList", "metadata": {}, "items": [pod]}).to_string()
        };
        async move { Ok::<_, Infallible>(Response::new(Body::from(text.into_bytes()))) }
    });
    Client::new(service, "default")
}

#[tokio::test]
async fn the_end_of_a_crashed_containers_log_is_told_only_where_that_is_allowed() {
    let owner = Owner { namespace: "shop".into(), uid: "d1".into(), selector: LabelSelector::default() };
    for (log_lines, end) in [(0, " --previous"), (3, "; it ends: reading config / fatal: DB_HOST is not set")] {
        let found = Causes { client: api_server(), log_lines }.find(&owner).await.unwrap();
        assert!(found.is_certain && found.text.ends_with(end), "{}", found.text);
    }
}
