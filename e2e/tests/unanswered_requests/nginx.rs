//! nginx, which logs 499 for a request whose client has given up.
//!
//! Each pod is an nginx in front of one backend. An exporter turns its access log into metrics.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::routing::get;
use axum::{Router, extract};
use e2e::harness::TestDir;
use e2e::process::Launch;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::common::applications::{Application, RunningPod, serve_during};
use crate::common::pods::PodView;
use crate::common::stack::{self, Release, Server};
use crate::common::stop_fleet;
use crate::{assert_verdict, start_stack};

/// nginx and the libraries that it loads.
const PACKAGES: [&str; 4] = ["nginx=1.31.1", "libzlib", "openssl", "pcre2"];
/// Long enough that a busy machine does not make a release look 1.5 times slower.
const LATENCY: Duration = Duration::from_millis(200);
/// The workload for which one client in twenty gives up under every tag.
const IMPATIENT: &str = "impatient";
/// The workloads with this prefix have only the labels of an ingress, and are measured with its example.
const INGRESS: &str = "ingress";
const FIFTH_HANGS: &str = "v2-fifth-hangs";
const MOST_HANG: &str = "v2-most-hang";
const RELEASES: [Release; 4] = [
    Release { workload: IMPATIENT, tag: "v2", fails: None },
    Release { workload: "hanging", tag: FIFTH_HANGS, fails: Some("success-rate") },
    Release { workload: "ingress-good", tag: "v2", fails: None },
    Release { workload: "ingress-hanging", tag: MOST_HANG, fails: Some("success-rate") },
];

struct Nginx<'a> {
    binary: PathBuf,
    /// Has a directory for each pod, named after its UID.
    pods_dir: PathBuf,
    /// The `host:port` of the backend and the exporter.
    backend: String,
    prometheus: &'a Server,
}

impl Application for Nginx<'_> {
    fn launch(&self, _member: &str, pod: &PodView, port: u16) -> Launch {
        let dir = self.pods_dir.join(&pod.uid);
        std::fs::create_dir_all(&dir).unwrap();
        let config = include_str!("nginx.conf")
            .replace("LISTEN_ADDRESS", &format!("127.0.0.1:{port}"))
            .replace("UPSTREAM_ADDRESS", &self.backend);
        std::fs::write(dir.join("nginx.conf"), config).unwrap();
        Launch::new(&self.binary).arg("-p").arg(dir).args(["-c", "nginx.conf", "-e", "stderr"])
    }

    fn announce(&self, running: &[&RunningPod]) {
        let to_target = |one: &&RunningPod| {
            let PodView { name, uid, app, .. } = &one.pod;
            let mut labels = if app.starts_with(INGRESS) {
                json!({"exported_namespace": "shop", "exported_service": app, "upstream": name})
            } else {
                json!({"namespace": "shop", "pod": name})
            };
            labels["cluster"] = json!(one.member);
            labels["__metrics_path__"] = json!(format!("/metrics/{uid}"));
            (self.backend.clone(), labels)
        };
        self.prometheus.set_targets(&running.iter().map(to_target).collect::<Vec<_>>());
    }

    fn choose_path(&self, running: &RunningPod) -> &'static str {
        let hangs = match running.pod.tag.as_str() {
            FIFTH_HANGS => running.requests.is_multiple_of(5),
            MOST_HANG => !running.requests.is_multiple_of(10),
            _ => running.pod.app == IMPATIENT && running.requests.is_multiple_of(20),
        };
        if hangs { "/hang" } else { "/ok" }
    }
}

/// Returns the requests in a pod's access log, under the names of the Prometheus convention and of ingress-nginx.
fn export_log(pod_dir: &Path) -> String {
    let log = std::fs::read_to_string(pod_dir.join("access.log")).unwrap_or_default();
    let mut by_status: BTreeMap<&str, (u32, f64)> = BTreeMap::new();
    // The last line may be incomplete.
    for line in log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
        let (status, seconds) = line.split_once(' ').unwrap();
        let (count, sum) = by_status.entry(status).or_default();
        *count += 1;
        *sum += seconds.parse::<f64>().unwrap();
    }
    let mut text = String::new();
    for (status, (count, sum)) in by_status {
        let labels = format!(r#"{{status="{status}"}}"#);
        writeln!(text, "nginx_ingress_controller_requests{labels} {count}").unwrap();
        for name in ["http_request_duration_seconds", "nginx_ingress_controller_request_duration_seconds"] {
            writeln!(text, "{name}_count{labels} {count}\n{name}_sum{labels} {sum}").unwrap();
        }
    }
    text
}

/// Starts the backend and the exporter, and returns their `host:port`.
async fn start_backend(pods_dir: PathBuf) -> String {
    let export = async move |extract::Path(uid): extract::Path<String>| export_log(&pods_dir.join(uid));
    let router = Router::new()
        .route("/ok", get(|| tokio::time::sleep(LATENCY)))
        .route("/hang", get(std::future::pending::<()>))
        .route("/metrics/{uid}", get(export));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(axum::serve(listener, router).into_future());
    address
}

fn choose_example(release: Release) -> Value {
    if release.workload.starts_with(INGRESS) {
        return crds::yaml::from_str(include_str!("../../../examples/ingress-metrics.yaml")).unwrap();
    }
    stack::readme_example()
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_clients_that_give_up_fail_a_release_unless_they_always_have() {
    let dir = TestDir::new("nginx").unwrap();
    // The one in `bin` is a script that sets another prefix.
    let binary = e2e::assets::conda_packages(&PACKAGES, dir.path()).await.unwrap().join("../sbin/nginx");
    let pods_dir = dir.path().join("pods");
    let backend = start_backend(pods_dir.clone()).await;
    let (prometheus, fleet) = start_stack(&dir, &RELEASES).await;
    let releases = async {
        join_all(RELEASES.map(|release| assert_verdict(&fleet, release, choose_example(release)))).await;
    };
    serve_during(&Nginx { binary, pods_dir, backend, prometheus: &prometheus }, &fleet, releases).await;
    stop_fleet(fleet).await;
}
