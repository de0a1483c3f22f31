//! The default gate where each member has its own Prometheus, and what it says about series that it cannot use.
//!
//! `e2e/tests/monitoring_stacks.rs` has the stacks that need binaries built from source.

use std::fmt::Write as _;
use std::time::Instant;

use axum::Router;
use e2e::harness::TestDir;
use e2e::playground::Playground;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::common::stack::{self, MEMBERS, RELEASES, Release, Server};
use crate::common::{EAST, WEST, assert_contains_all, start_fleet, start_fleet_early, stop_fleet};

const PAUSE: &str = "30s";
const POD: &str = "app-7d9c8b6f54-x2k9p";
/// Releases whose only request metrics are those of an ingress.
const BEHIND_INGRESS: [Release; 2] = [
    Release { workload: "web", tag: "v2", fails: None },
    Release { workload: "sluggish", tag: "v2-l100", fails: Some("mean-duration") },
];

/// The series of a workload `app` in a namespace, and what the plan must say. `$` stands for each member, and `@` for a pod.
const SERIES: [(&str, &str, &[&str]); 10] = [
    (
        "unlabeled",
        r#"http_requests_total{namespace="unlabeled",pod="@",code="200",destination_cluster="mesh",site="dc-$"}"#,
        &["without a cluster label", "site", "gates.from: Member"],
    ),
    (
        "values",
        r#"http_requests_total{cluster="eks-$",namespace="values",pod="@",code="200"}"#,
        &[r#"found with cluster="eks-prod-us-east""#, "clusterValue", "metrics-cluster=eks-prod-us-east"],
    ),
    (
        "resource",
        r#"target_info{k8s_cluster_name="$",k8s_namespace_name="resource",k8s_pod_name="@"}"#,
        &["k8s.pod.name is only in target_info", "promote_resource_attributes"],
    ),
    (
        "promoted",
        r#"http_server_request_duration_seconds_count{k8s_cluster_name="$",k8s_namespace_name="promoted",k8s_pod_name="@",http_response_status_code="200"}"#,
        &[r#"found with k8s_cluster_name="prod-us-east""#, "set labels.cluster: k8s_cluster_name for central"],
    ),
    (
        "ingress",
        r#"nginx_ingress_controller_requests{cluster="$",namespace="nginx",pod="nginx-0",exported_namespace="ingress",status="200"}"#,
        &["nginx_ingress_controller_requests", "examples/ingress-metrics.yaml"],
    ),
    (
        "aggregated",
        r#"http_requests_total{cluster="$",namespace="aggregated",code="200"}"#,
        &["http_requests_total", "without a pod label"],
    ),
    (
        "exported",
        r#"http_requests_total{cluster="$",exported_namespace="exported",exported_pod="@",code="200"}"#,
        &["labels.namespace: exported_namespace and labels.pod: exported_pod"],
    ),
    (
        "azure",
        r#"http_requests_total{cluster="$",kubernetes_namespace="azure",kubernetes_pod_name="@",code="200"}"#,
        &["with kubernetes_pod_name", "checks server errors"],
    ),
    (
        "collector",
        r#"grpc_server_handled_total{cluster="$",k8s_namespace_name="collector",k8s_pod_name="@",grpc_code="OK"}"#,
        &["Grpc convention", "with k8s_pod_name"],
    ),
    // The search must not show the series of another namespace.
    (
        "empty",
        r#"http_requests_total{cluster="secret-$",namespace="other",pod="@",code="200"}"#,
        &["(prod-us-east, prod-us-west). Check that Prometheus scrapes"],
    ),
];

/// Serves the [`SERIES`], and returns the host and port.
async fn start_exporter() -> String {
    let started = Instant::now();
    let metrics = async move || {
        let mut text = String::new();
        for ((_, series, _), member) in SERIES.iter().flat_map(|one| MEMBERS.map(|member| (one, member))) {
            writeln!(text, "{} {}", series.replace('$', member).replace('@', POD), started.elapsed().as_millis() / 50)
                .unwrap();
        }
        text
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(metrics)).await });
    address
}

fn on_hub(mut rollout: Value) -> Value {
    rollout["spec"]["analysis"]["prometheus"] = json!({"source": "central"});
    rollout
}

/// Each plan tries all label names. On a busy machine, that can take a dev build longer than the timeout of a plan.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_26_plan_names_what_it_found_instead() {
    let dir = TestDir::new("other-labels").unwrap();
    let job = json!({"job_name": "others", "scrape_interval": "2s", "static_configs": [{"targets": [start_exporter().await]}]});
    let central = Server::prometheus(&dir.path().join("central"), &json!({"scrape_configs": [job]}), &[]).await;
    let values = json!({"prometheus": {"sources": [{"name": "central", "address": central.url}]}});
    let playground = start_fleet(stack::fleet_options(dir.path(), values)).await;
    for (namespace, _, expected) in SERIES {
        let mut rollout =
            on_hub(stack::adapt(stack::readme_example(), Release { workload: "app", ..RELEASES[0] }, PAUSE));
        rollout["spec"]["workload"]["namespace"] = json!(namespace);
        stack::wait_for_plan(&playground, &rollout, expected).await;
    }
    stop_fleet(playground).await;
}

async fn check_ingress_example(playground: &Playground, release: Release) {
    let text = std::fs::read_to_string(e2e::repository().join("examples/ingress-metrics.yaml")).unwrap();
    let rollout = on_hub(stack::adapt(crds::yaml::from_str(&text).unwrap(), release, PAUSE));
    stack::assert_verdict(playground, release, &rollout).await;
}

/// Returns the relabeling that gives the simulated requests the names of ingress-nginx.
fn as_ingress() -> Value {
    let rename = |from: &str, to: &str| json!({"source_labels": ["__name__"], "regex": from, "target_label": "__name__", "replacement": to});
    let copy = |from: &str, to: &str| json!({"source_labels": [from], "target_label": to});
    json!([
        {"source_labels": ["namespace"], "regex": "shop", "action": "keep"},
        rename("http_requests_total", "nginx_ingress_controller_requests"),
        rename("http_(request_duration_seconds_.*)", "nginx_ingress_controller_$1"),
        copy("namespace", "exported_namespace"),
        copy("workload", "exported_service"),
        copy("code", "status"),
        copy("pod", "upstream"),
        {"regex": "namespace|workload|code|pod", "action": "labeldrop"},
    ])
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn rule_26_readme_example_works_with_a_prometheus_in_each_member() {
    let dir = TestDir::new("own-monitoring").unwrap();
    let start_local = async |member: &str| {
        let relabeling = json!([
            {"source_labels": ["cluster"], "regex": member, "action": "keep"},
            {"regex": "cluster", "action": "labeldrop"},
        ]);
        let config = json!({"scrape_configs": [Server::scrape_job("pods", "2s", &relabeling)]});
        Server::prometheus(&dir.path().join(member), &config, &[]).await
    };
    let locals = [start_local(EAST).await, start_local(WEST).await];
    let config = json!({"scrape_configs": [Server::scrape_job("ingress", "2s", &as_ingress())]});
    let central = Server::prometheus(&dir.path().join("central"), &config, &[]).await;

    let values =
        json!({"gates": {"from": "Member"}, "prometheus": {"sources": [{"name": "central", "address": central.url}]}});
    let mut options = stack::fleet_options(dir.path(), values).with_prometheus();
    for (member, local) in MEMBERS.into_iter().zip(&locals) {
        options
            .member_values
            .entry(member.to_owned())
            .or_default()
            .insert("prometheus".to_owned(), json!({"url": local.url}));
    }
    let playground = start_fleet_early(options).await;
    let simulator = [(stack::simulator_address(&playground).await, json!({}))];
    locals.iter().chain([&central]).for_each(|server| server.set_targets(&simulator));
    stack::create_workloads(&playground, &[&RELEASES[..], &BEHIND_INGRESS].concat()).await;

    tokio::join!(
        stack::assert_readme_verdicts(&playground, PAUSE),
        check_ingress_example(&playground, BEHIND_INGRESS[0]),
        check_ingress_example(&playground, BEHIND_INGRESS[1]),
    );
    let checked = playground.plugin().run(&["check"]).await.unwrap().stdout;
    let words = checked.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_contains_all(
        &words,
        &["rollout good, Deployment shop/good: Prometheus convention", "rollout web, Deployment shop/web: own queries"],
    );
    stop_fleet(playground).await;
}
