//! A limit that cannot be kept holds the run before any change, and `plan` says so.

use crds::Phase;
use e2e::playground::Playground;
use serde_json::{Value, json};

use super::case::{Case, ONE_POD};
use super::{WITHOUT_APPROVAL, clean_up};
use crate::common::pods::workload;
use crate::common::{EAST, assert_contains_all, rollout_of, shared, wait_for_phase, wait_for_reason};

#[test]
#[ignore = "make test-long"]
fn rule_89_limit_that_cannot_be_kept_holds_before_any_change() {
    shared::ONE.run(async |playground| {
        tokio::join!(
            Box::pin(rename_holds(playground)),
            Box::pin(target_port_holds(playground)),
            Box::pin(autoscaler_holds_images(playground)),
            Box::pin(autoscaler_holds_manifests(playground)),
        );
        clean_up(playground).await;
    });
}

fn manifests(objects: &[Value]) -> String {
    format!("manifests: {}", json!(objects))
}

async fn install<'a>(playground: &'a Playground, name: &str, objects: &[Value]) -> Case<'a> {
    let mut case = Case::new(playground, EAST, name);
    case.namespace = "shop";
    case.release_payload(&manifests(objects), WITHOUT_APPROVAL).await;
    wait_for_phase(playground, name, Phase::Succeeded).await;
    case
}

/// Plans and then releases `payload` with a pod canary. Both must name the obstacle, and the pods must stay.
async fn assert_holds(playground: &Playground, case: &Case<'_>, payload: &str, obstacle: &str) {
    let pods = case.pods().await.list_uids().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    let strategy = format!("{{canary: {{steps: {ONE_POD}, soak: 1}}}}");
    std::fs::write(&file, rollout_of(&case.name, &case.targets, payload, &strategy)).unwrap();
    let plan = playground.plugin().run(&["plan", "-f", file.path().to_str().unwrap()]).await.unwrap();
    assert_eq!(plan.code, Some(1), "{}", plan.stdout);
    let words: Vec<&str> = plan.stdout.split_whitespace().collect();
    assert_contains_all(&words.join(" "), &["PodCanaryUnsupported", obstacle]);

    case.release_payload(payload, ONE_POD).await;
    let status = wait_for_reason(playground, &case.name, "PodCanaryUnsupported").await;
    assert_contains_all(&status.waiting_on.unwrap().message, &[obstacle]);
    assert_eq!(case.pods().await.list_uids().await, pods, "{}", case.name);
}

async fn rename_holds(playground: &Playground) {
    let deployment = |name, tag| [workload("Deployment", name, tag, json!({"replicas": 2}))];
    let case = install(playground, "pods-named", &deployment("pods-named", "v1")).await;
    let obstacle = "Deployment shop/pods-renamed would replace Deployment shop/pods-named";
    assert_holds(playground, &case, &manifests(&deployment("pods-renamed", "v2")), obstacle).await;
    assert_eq!(case.run(&["get", "deployment/pods-renamed", "--ignore-not-found", "-o=name"]).await, "");
}

async fn target_port_holds(playground: &Playground) {
    let name = "pods-moved";
    let objects = |tag, port: u16, target: Value| {
        let mut deployment = workload("Deployment", name, tag, json!({"replicas": 2}));
        deployment["spec"]["template"]["spec"]["containers"][0]["ports"] =
            json!([{"name": "http", "containerPort": port}]);
        let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "shop", "name": name},
                             "spec": {"selector": {"app": name}, "ports": [{"port": 80, "targetPort": target}]}});
        [service, deployment]
    };
    let case = install(playground, name, &objects("v1", 8080, json!(8080))).await;
    let obstacle = "Service shop/pods-moved would no longer forward port 80 to the old pods (targetPort 8080)";
    let mut renamed = objects("v2", 9090, json!(9090));
    renamed[1]["spec"]["template"]["spec"]["containers"][0]["ports"][0]["name"] = json!("web");
    assert_holds(playground, &case, &manifests(&renamed), obstacle).await;
    assert_eq!(case.run(&["get", "service", name, "-o=jsonpath={.spec.ports[0].targetPort}"]).await, "8080");

    // A named port reaches both versions.
    case.release_payload(&manifests(&objects("v2", 9090, json!("http"))), ONE_POD).await;
    case.wait_for_step(1, &[("v1", 2), ("v2", 1)]).await;
}

/// Creates an autoscaler that no payload has. Returns the obstacle.
async fn autoscale(case: &Case<'_>) -> String {
    case.run(&["autoscale", "statefulset", &case.name, "--min=2", "--max=20"]).await;
    format!("StatefulSet {0}/{1} is scaled by HorizontalPodAutoscaler {0}/{1}", case.namespace, case.name)
}

async fn canary_starts_without_the_autoscaler(case: &Case<'_>) {
    case.run(&["delete", "horizontalpodautoscaler", &case.name]).await;
    case.wait_for_step(1, &[("v1", 1), ("v2", 1)]).await;
}

async fn autoscaler_holds_images(playground: &Playground) {
    let mut case = Case::new(playground, EAST, "pods-autoscaled");
    case.kind = "StatefulSet";
    case.create(json!({"replicas": 2, "serviceName": "ledger"})).await;
    assert_holds(playground, &case, &case.image_payload("v2"), &autoscale(&case).await).await;
    canary_starts_without_the_autoscaler(&case).await;
}

async fn autoscaler_holds_manifests(playground: &Playground) {
    let name = "pods-autoscaled-chart";
    let set = |tag| [workload("StatefulSet", name, tag, json!({"replicas": 2, "serviceName": "ledger"}))];
    let case = install(playground, name, &set("v1")).await;
    assert_holds(playground, &case, &manifests(&set("v2")), &autoscale(&case).await).await;
    canary_starts_without_the_autoscaler(&case).await;
}
