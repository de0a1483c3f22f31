//! Runs the README's example on several monitoring stacks. Each pod is a real process that serves real requests.
//!
//! Run with `make test-others`, which builds Prometheus 3, VictoriaMetrics, podinfo and an application with the OpenTelemetry SDK.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::http::HeaderMap;
use common::applications::{self, RunningPod};
use common::pods::PodView;
use common::stack::{self, MEMBERS, RELEASES, Server};
use common::{label_member, start_fleet, stop_fleet};
use e2e::assets::{Assets, Tool};
use e2e::harness::TestDir;
use e2e::playground::Playground;
use e2e::process::Launch;
use e2e::progress::Progress;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::Instant;

/// The shortest pause in which a pod is scraped twice at one scrape per minute.
const SLOW_PAUSE: &str = "2m";

/// What runs as each pod.
enum Application<'a> {
    /// podinfo, which this Prometheus scrapes with the labels for the member.
    Podinfo(&'a Server, fn(&str) -> Value),
    /// The application that pushes to this OTLP endpoint, at the SDK's default interval of a minute.
    Otlp(String),
}

/// An application, and the binaries that it can have.
struct Installed<'a> {
    application: &'a Application<'a>,
    assets: Assets,
}

impl applications::Application for Installed<'_> {
    fn launch(&self, member: &str, pod: &PodView, port: u16) -> Launch {
        let milliseconds = if pod.tag.ends_with("-l100") { 100 } else { 20 };
        let launch = match self.application {
            Application::Podinfo(..) => Launch::new(self.assets.path(Tool::Podinfo))
                .args(["--host=127.0.0.1", "--level=error", "--random-delay", "--random-delay-unit=ms"])
                .arg(format!("--port={port}"))
                .args([
                    format!("--random-delay-min={milliseconds}"),
                    format!("--random-delay-max={}", milliseconds + 1),
                ]),
            Application::Otlp(endpoint) => {
                let PodView { name, app, .. } = pod;
                let attributes = format!(
                    "service.name={app},service.instance.id={member}.{name},k8s.cluster.name={member},k8s.namespace.name=shop,k8s.pod.name={name}"
                );
                Launch::new(self.assets.path(Tool::OtlpApp))
                    .args([format!("127.0.0.1:{port}"), format!("{milliseconds}ms")])
                    .env("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", endpoint)
                    .env("OTEL_RESOURCE_ATTRIBUTES", &attributes)
            }
        };
        launch.env("GOMAXPROCS", "1")
    }

    fn announce(&self, running: &[&RunningPod]) {
        let Application::Podinfo(server, labels_of) = self.application else { return };
        let to_target = |one: &&RunningPod| {
            let mut labels = labels_of(one.member);
            labels["namespace"] = json!("shop");
            labels["pod"] = json!(one.pod.name);
            (one.address(), labels)
        };
        server.set_targets(&running.iter().map(to_target).collect::<Vec<_>>());
    }

    fn choose_path(&self, running: &RunningPod) -> &'static str {
        let fails = running.pod.tag.ends_with("-e50") && running.requests.is_multiple_of(20);
        if fails { "/status/500" } else { "/status/200" }
    }
}

impl Application<'_> {
    /// Runs the releases, once the plan of the good one says each of the `expected` texts.
    async fn assert_verdicts(&self, playground: &Playground, pause: &str, expected: &[&str]) {
        let assets = Assets::ensure(&[Tool::Podinfo, Tool::OtlpApp], &Progress::stderr()).await.unwrap();
        stack::create_workloads(playground, &RELEASES).await;
        let releases = async {
            stack::wait_for_plan(playground, &stack::adapt(stack::readme_example(), RELEASES[0], pause), expected)
                .await;
            stack::assert_readme_verdicts(playground, pause).await;
        };
        applications::serve_during(&Installed { application: self, assets }, playground, releases).await;
    }
}

/// Builds the tools, and returns a directory for a test. Running fleets would leave a build, which has a low priority, no CPU.
async fn prepare(name: &str) -> TestDir {
    let tools = [Tool::Prometheus, Tool::VictoriaMetrics, Tool::Podinfo, Tool::OtlpApp];
    Assets::ensure(&tools, &Progress::stderr()).await.unwrap();
    TestDir::new(name).unwrap()
}

/// Starts a relay that accepts each remote write at once, and forwards it after a delay. Returns its URL.
async fn start_relay(receiver: String, delay: Duration) -> String {
    let (sender, mut queue) = tokio::sync::mpsc::channel::<(Instant, HeaderMap, Bytes)>(10_000);
    tokio::spawn(async move {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        while let Some((at, headers, body)) = queue.recv().await {
            tokio::time::sleep_until(at).await;
            // The receiver is gone at the end of the test.
            let _ = client.post(&receiver).headers(headers).body(body).send().await;
        }
    });
    let accept = async move |headers, body| sender.send((Instant::now() + delay, headers, body)).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(accept)).await });
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_95_scrape_per_minute_and_remote_write_that_is_90s_late() {
    let dir = prepare("late-samples").await;
    let central =
        Server::prometheus(&dir.path().join("central"), &json!({}), &["--web.enable-remote-write-receiver"]).await;
    let playground = start_fleet(stack::fleet_options(dir.path(), json!({"prometheus": {"url": central.url}}))).await;
    let relay = start_relay(format!("{}/api/v1/write", central.url), Duration::from_secs(90)).await;
    let config =
        json!({"scrape_configs": [Server::scrape_job("pods", "60s", &json!([]))], "remote_write": [{"url": relay}]});
    let scraper = Server::prometheus(&dir.path().join("scraper"), &config, &[]).await;
    let application = Application::Podinfo(&scraper, |member| json!({"cluster": member}));
    application.assert_verdicts(&playground, SLOW_PAUSE, &["Prometheus convention", "data up to"]).await;
    stop_fleet(playground).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_cluster_name_label_whose_values_are_not_the_member_names() {
    let dir = prepare("cluster-name").await;
    let config = json!({"scrape_configs": [Server::scrape_job("pods", "15s", &json!([]))]});
    let central = Server::prometheus(&dir.path().join("central"), &config, &[]).await;
    let values =
        json!({"url": central.url, "labels": {"cluster": "cluster_name"}, "clusterValue": "{{labels.eks-name}}"});
    let playground = start_fleet(stack::fleet_options(dir.path(), json!({"prometheus": values}))).await;
    for member in MEMBERS {
        label_member(&playground, member, &format!("eks-name=eks-{member}")).await;
    }
    let application = Application::Podinfo(&central, |member| json!({"cluster_name": format!("eks-{member}")}));
    application.assert_verdicts(&playground, "1m", &["Prometheus convention"]).await;
    stop_fleet(playground).await;
}

/// Runs the releases on an OTLP receiver, and checks that a source without its cluster label names that.
async fn check_otlp(dir: &TestDir, server: &Server, path: &str, [cluster_label, pod_label]: [&str; 2]) {
    let unlabeled = json!([{"name": "unlabeled", "address": server.url}]);
    let values = json!({"prometheus": {"url": server.url, "labels": {"cluster": cluster_label}, "sources": unlabeled}});
    let playground = start_fleet(stack::fleet_options(dir.path(), values)).await;
    let application = Application::Otlp(format!("{}{path}", server.url));
    let mut rollout = stack::adapt(stack::readme_example(), RELEASES[0], SLOW_PAUSE);
    rollout["spec"]["analysis"] = json!({"prometheus": {"source": "unlabeled"}});
    let found = format!("found with {cluster_label}=\"{}\"", MEMBERS[0]);
    let fix = format!("set labels.cluster: {cluster_label}");
    let explanation = [found.as_str(), fix.as_str()];
    let summary = ["OpenTelemetry convention", pod_label];
    tokio::join!(
        application.assert_verdicts(&playground, SLOW_PAUSE, &summary),
        stack::wait_for_plan(&playground, &rollout, &explanation),
    );
    stop_fleet(playground).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_otlp_to_prometheus_with_promoted_attributes() {
    let dir = prepare("otlp-prometheus").await;
    // These are among the attributes that Prometheus's guide to OpenTelemetry promotes.
    let promoted = ["service.instance.id", "service.name", "k8s.cluster.name", "k8s.namespace.name", "k8s.pod.name"];
    let config = json!({"otlp": {"promote_resource_attributes": promoted}});
    let server = Server::prometheus(&dir.path().join("central"), &config, &["--web.enable-otlp-receiver"]).await;
    check_otlp(&dir, &server, "/api/v1/otlp/v1/metrics", ["k8s_cluster_name", "k8s_pod_name"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_otlp_to_victoria_metrics_with_dotted_names() {
    let dir = prepare("otlp-victoria-metrics").await;
    let server = Server::victoria_metrics(&dir.path().join("central")).await;
    check_otlp(&dir, &server, "/opentelemetry/v1/metrics", ["k8s.cluster.name", "k8s.pod.name"]).await;
}
