//! OpenTelemetry's aiohttp instrumentation, which records an exception without a status.

use std::path::PathBuf;

use e2e::harness::TestDir;
use e2e::process::Launch;
use futures::future::join_all;
use serde_json::json;

use crate::common::applications::{Application, RunningPod, serve_during};
use crate::common::pods::PodView;
use crate::common::stack::{self, Release, Server};
use crate::common::stop_fleet;
use crate::{assert_verdict, source_file, start_stack};

/// Half of the requests to this tag raise an exception.
const RAISING: &str = "v2-raises";
/// The workload with the library's default names, which have no `error.type`. The others opt in to the stable names.
const LEGACY: &str = "legacy";
const RELEASES: [Release; 3] = [
    Release { workload: "good", tag: "v2", fails: None },
    Release { workload: "stable", tag: RAISING, fails: Some("success-rate") },
    Release { workload: LEGACY, tag: RAISING, fails: Some("success-rate") },
];

struct Aiohttp<'a> {
    packages: PathBuf,
    prometheus: &'a Server,
}

impl Application for Aiohttp<'_> {
    fn launch(&self, _member: &str, pod: &PodView, port: u16) -> Launch {
        Launch::new("python3")
            .arg(source_file("app.py"))
            .arg(port.to_string())
            .env("PYTHONPATH", self.packages.to_str().unwrap())
            .env("OTEL_SEMCONV_STABILITY_OPT_IN", if pod.app == LEGACY { "" } else { "http" })
    }

    fn announce(&self, running: &[&RunningPod]) {
        let to_target = |one: &&RunningPod| {
            (one.address(), json!({"cluster": one.member, "namespace": "shop", "pod": one.pod.name}))
        };
        self.prometheus.set_targets(&running.iter().map(to_target).collect::<Vec<_>>());
    }

    fn choose_path(&self, running: &RunningPod) -> &'static str {
        if running.pod.tag == RAISING && running.requests.is_multiple_of(2) { "/fail" } else { "/ok" }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_26_exceptions_without_a_status_are_stopped_on_one_pod() {
    let dir = TestDir::new("aiohttp").unwrap();
    let packages = e2e::assets::python_packages(&source_file("requirements.txt"), dir.path()).await.unwrap();
    let (prometheus, fleet) = start_stack(&dir, &RELEASES).await;
    let releases = async {
        join_all(RELEASES.map(|release| assert_verdict(&fleet, release, stack::readme_example()))).await;
    };
    serve_during(&Aiohttp { packages, prometheus: &prometheus }, &fleet, releases).await;
    stop_fleet(fleet).await;
}
