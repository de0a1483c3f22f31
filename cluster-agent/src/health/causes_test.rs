//! Tests pod diagnosis against statuses from real kubelets and schedulers.

use std::convert::Infallible;

use axum::http::{Request, Response};
use kube::client::Body;
use serde_json::json;

use super::*;

fn pod(status: &str) -> Pod {
    let text = format!("{{metadata: {{name: web-x, namespace: shop, uid: p1}}, status: {status}}}");
    crds::yaml::from_str(&text).unwrap()
}

fn diagnosis(status: &str) -> Option<(Certainty, String)> {
    pod_problem(&pod(status)).map(|problem| (problem.certainty, problem.text))
}

#[test]
fn unready_pod_is_diagnosed() {
    let container = |rest: &str| {
        format!(
            "{{phase: Running, conditions: [{{type: PodScheduled, status: 'True'}}], containerStatuses: [{{name: app, image: a, \
             imageID: '', ready: false, restartCount: 3, {rest}}}]}}"
        )
    };
    let log = "to view the logs, run in that cluster: kubectl logs -n shop web-x -c app";
    let looping = "has container 'app' in CrashLoopBackOff, last terminated with exit code";
    let crashed = "lastState: {terminated: {exitCode: 137, reason: OOMKilled}}";
    for (status, certainty, text) in [
        (
            container("state: {waiting: {reason: ImagePullBackOff, message: 'Back-off pulling image \"web:v9\"'}}"),
            Certainty::Container,
            "has container 'app' waiting: ImagePullBackOff: Back-off pulling image \"web:v9\"".to_owned(),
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
            format!("has container 'app' terminated with exit code 2; {log}"),
        ),
        (container("state: {running: {}}"), Certainty::Unknown, "is running but not ready".to_owned()),
        (
            "{phase: Pending, conditions: [{type: PodScheduled, status: 'False', reason: Unschedulable, message: '0/3 nodes are \
             available: 3 Insufficient cpu.'}]}"
                .to_owned(),
            Certainty::Node,
            "cannot be scheduled: 0/3 nodes are available: 3 Insufficient cpu.".to_owned(),
        ),
        (
            "{phase: Failed, reason: Evicted, message: 'The node was low on resource: memory.'}".to_owned(),
            Certainty::Container,
            "failed: Evicted: The node was low on resource: memory.".to_owned(),
        ),
        ("{phase: Pending}".to_owned(), Certainty::Unknown, "has not started yet".to_owned()),
    ] {
        assert_eq!(diagnosis(&status), Some((certainty, format!("pod 'web-x' {text}"))), "{status}");
    }
}

#[test]
fn ready_or_succeeded_pod_has_no_problem() {
    for status in ["{phase: Running, conditions: [{type: Ready, status: 'True'}]}", "{phase: Succeeded}"] {
        assert_eq!(diagnosis(status), None, "{status}");
    }
}

#[test]
fn most_specific_problem_sorts_first() {
    let problem = |certainty, pod: &str| PodProblem {
        certainty,
        pod: pod.into(),
        text: String::new(),
        failed: FailedPod::new(&Pod::default(), None),
    };
    let all = [problem(Certainty::Unknown, "a"), problem(Certainty::Node, "b"), problem(Certainty::Container, "c")];
    assert_eq!(all.iter().min().unwrap().pod, "c");
}

#[test]
fn create_failure_quotes_the_rejection() {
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
        assert_eq!(format_create_failure(message), format!("pod creation rejected: {expected}"));
    }
}

/// Builds a workload pod from its creation minute, template and status.
fn pod_summary(minute: u8, template: &str, status: &str) -> PodSummary {
    let text = format!(
        "{{metadata: {{name: web-{template}-{minute}, creationTimestamp: '2026-01-01T00:{minute:02}:00Z', \
         labels: {{pod-template-hash: {template}}}}}, status: {status}}}"
    );
    PodSummary::from_pod(&crds::yaml::from_str(&text).unwrap())
}

#[test]
fn latest_template_takes_precedence_over_evicted_pod() {
    let evicted = "{phase: Failed, reason: Evicted, message: 'The node was low on resource: ephemeral-storage.'}";
    let unschedulable =
        "{phase: Pending, conditions: [{type: PodScheduled, status: 'False', message: '3 Insufficient memory'}]}";
    let ready = "{phase: Running, conditions: [{type: Ready, status: 'True'}]}";
    let crashed = "{phase: Running, containerStatuses: [{name: app, image: a, imageID: '', ready: false, restartCount: 3, \
                   state: {running: {}}, lastState: {terminated: {exitCode: 1}}}]}";
    let starting = "{phase: Pending}";
    for (case, pods, expected) in [
        (
            "evicted long ago",
            vec![pod_summary(1, "old", evicted), pod_summary(9, "new", unschedulable)],
            Some("web-new-9"),
        ),
        (
            "replaced since",
            vec![pod_summary(1, "new", evicted), pod_summary(9, "new", unschedulable)],
            Some("web-new-9"),
        ),
        ("replaced by a ready pod", vec![pod_summary(1, "new", evicted), pod_summary(9, "new", ready)], None),
        ("evicted just now", vec![pod_summary(1, "new", ready), pod_summary(9, "new", evicted)], Some("web-new-9")),
        ("old pods crash", vec![pod_summary(1, "old", crashed), pod_summary(9, "new", starting)], Some("web-new-9")),
        ("only old pods crash", vec![pod_summary(1, "old", crashed), pod_summary(9, "new", ready)], Some("web-old-1")),
    ] {
        assert_eq!(primary_problem(pods).map(|problem| problem.pod).as_deref(), expected, "{case}");
    }
}

#[test]
fn failed_job_pod_explains_the_retry() {
    let pod = |minute: u8, status: &str| {
        let text = format!(
            "{{metadata: {{name: job-{minute}, creationTimestamp: '2026-01-01T00:{minute:02}:00Z'}}, \
             spec: {{restartPolicy: Never, containers: []}}, status: {status}}}"
        );
        PodSummary::from_pod(&crds::yaml::from_str(&text).unwrap())
    };
    let failed = "{phase: Failed, containerStatuses: [{name: app, image: a, imageID: '', ready: false, restartCount: 0, \
                  state: {terminated: {exitCode: 3}}}]}";
    let first = primary_problem(vec![pod(1, failed), pod(2, "{phase: Pending}")]).unwrap();
    assert!(first.text.starts_with("pod 'job-1' has container 'app' terminated with exit code 3"), "{}", first.text);
}

#[tokio::test]
async fn warnings_before_last_change_are_ignored() {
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
    let causes = CauseFinder { client: Client::new(service, "default"), log_lines: 0 };
    let diagnosis = causes.latest_warning("shop", "u1", "2026-01-01T00:04:00Z".parse().ok()).await;
    let expected = "SyncLoadBalancerFailed: mixed protocol is not supported for LoadBalancer";
    assert_eq!(diagnosis.as_deref(), Some(expected));
    assert_eq!(causes.latest_warning("shop", "u1", "2026-01-01T00:06:00Z".parse().ok()).await, None);
}

/// Returns a fake API server with one crashed pod and its log.
fn api_server() -> Client {
    let service = tower::service_fn(|request: Request<Body>| {
        let query = request.uri().query().unwrap_or_default().to_owned();
        let text = if request.uri().path().ends_with("/pods/web-x/log") {
            let has_expected_query =
                ["container=app", "previous=true", "tailLines=3"].iter().all(|part| query.contains(part));
            if has_expected_query { "reading config\n\nfatal: DB_HOST is not set\n".to_owned() } else { query }
        } else if request.uri().path().ends_with("/events") {
            let event = json!({"metadata": {}, "involvedObject": {}, "reason": "BackOff", "message": "restarting"});
            json!({"metadata": {}, "items": [event]}).to_string()
        } else {
            let container = json!({
                "name": "app", "image": "a", "imageID": "", "ready": false, "restartCount": 3,
                "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                "lastState": {"terminated": {"exitCode": 1, "message": "private"}},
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
async fn log_tail_is_included_only_when_enabled() {
    let owner = PodOwner { namespace: "shop".into(), uid: "d1".into(), selector: LabelSelector::default() };
    let lines = ["reading config", "fatal: DB_HOST is not set"].map(str::to_owned).to_vec();
    for (log_lines, expected) in [(0, None), (3, Some(lines))] {
        let finder = CauseFinder { client: api_server(), log_lines };
        let found = finder.diagnose_pods(&owner).await.unwrap();
        assert!(found.is_certain && found.text.ends_with(" --previous"), "{}", found.text);
        let evidence = finder.collect_evidence(found.pod.as_deref()).await.unwrap();
        assert_eq!(evidence.events, ["BackOff: restarting"]);
        assert_eq!(evidence.termination_message.is_some(), expected.is_some());
        assert_eq!((evidence.exit_code, evidence.log_lines), (Some(1), expected));
    }
}

const EXITED: &str = "{phase: Failed, containerStatuses: [{name: app, image: a, imageID: '', ready: false, \
                      restartCount: 0, state: {terminated: {exitCode: 3}}}]}";

#[tokio::test]
async fn exit_code_is_kept_without_permission_for_events_and_logs() {
    let client = crate::testing::fake_api_server::fake_api_server(|_| (403, "forbidden".into()));
    let failed = describe_unready_pod(&pod(EXITED));
    let evidence = CauseFinder { client, log_lines: 3 }.collect_evidence(failed.as_deref()).await.unwrap();
    assert_eq!((evidence.exit_code, evidence.events.len(), evidence.log_lines), (Some(3), 0, Some(Vec::new())));
}

#[test]
fn evidence_is_bounded_and_keeps_the_last_log_line() {
    let lines: Vec<String> = (0..10).map(|index| format!("{}\u{1b}{index}", "語".repeat(999))).collect();
    let evidence = describe_unready_pod(&pod(EXITED)).unwrap().to_evidence(&lines, Some(lines.clone())).unwrap();
    assert!(evidence.is_within_limit());
    assert!(evidence.log_lines.unwrap().last().unwrap().ends_with("語 9"));
}
