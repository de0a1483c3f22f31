//! Access to the cluster and the registry that `scripts/test-real` provides.

use std::path::PathBuf;
use std::time::Duration;

use e2e::harness::wait_for;
use e2e::kubectl::Kubectl;
use serde_json::Value;

use crate::common::docs::Shell;

/// Timeout of one step. Under emulation, an update and its rollback can take 80s each, and the verdict on a slow release
/// takes six minutes.
const TIMEOUT: Duration = Duration::from_mins(15);
/// A name that resolves only through the pod's search domains, which tests the resolver of the static binaries.
pub const PROMETHEUS_URL: &str = "http://prometheus.monitoring:9090";

fn required_variable(name: &str) -> String {
    std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set. Run these tests with `make test-real`."))
}

/// Returns a path in the work directory. Its kubeconfig has only the disposable cluster, so no test can reach another.
fn work_path(name: &str) -> PathBuf {
    PathBuf::from(required_variable("TEST_REAL_DIR")).join(name)
}

pub fn kubectl() -> Kubectl {
    Kubectl::new(&work_path("bin/kubectl"), &work_path("kubeconfig"))
}

pub fn plugin() -> Kubectl {
    kubectl().plugin(&work_path("bin/kubectl-clusterrollout"))
}

/// Returns a user's shell, with the release in `target/dist`.
pub fn shell() -> Shell {
    Shell::new(&work_path(""), &[&work_path("bin")])
        .with_env("KUBECONFIG", work_path("kubeconfig"))
        .with_env("KUBECACHEDIR", work_path("kubeconfig.cache"))
        .with_release()
}

/// Returns the reference of a published hub chart.
pub fn hub_chart(version: &str) -> String {
    replace_registry(&format!("oci://registry.example.com/charts/rollout-hub:{version}"))
}

/// Returns the version of the installed hub chart, which depends on whether the upgrade test has run.
pub async fn installed_version() -> String {
    let path = r"-o=jsonpath={.metadata.labels.app\.kubernetes\.io/version}";
    kubectl().ok(&["get", "-n", "rollout-system", "statefulset", "global-controller", path]).await.unwrap()
}

/// Replaces the registry of the documentation with the one that the cluster pulls from.
pub fn replace_registry(text: &str) -> String {
    text.replace("registry.example.com", &required_variable("REGISTRY"))
}

pub async fn apply(manifest: &str) {
    kubectl().apply_server_side(&replace_registry(manifest)).await.unwrap();
}

/// Pushes a tag of the sample application with the given comma-separated flags. See `e2e/real-node/app/main.go`.
pub async fn push_release(tag: &str, flags: &str) {
    let repository = "$PUSH_REGISTRY/checkout";
    shell().run(&format!("crane mutate {repository}:v1 --cmd='{flags}' --tag {repository}:{tag}")).await;
}

/// Waits until a PromQL query returns a series.
pub async fn wait_for_series(query: &str) {
    let url = reqwest::Url::parse_with_params(PROMETHEUS_URL, [("query", query)]).unwrap();
    let proxy = "/api/v1/namespaces/monitoring/services/prometheus:9090/proxy";
    let get = format!("get --raw {proxy}/api/v1/query?{}", url.query().unwrap());
    wait_for_output(&get, |json| serde_json::from_str::<Value>(json).unwrap()["data"]["result"][0].is_object()).await;
}

/// Repeats a kubectl command with space-separated arguments until its output satisfies the predicate, and returns it.
pub async fn wait_for_output(arguments: &str, predicate: impl Fn(&str) -> bool) -> String {
    let words: Vec<&str> = arguments.split(' ').collect();
    let check = || async {
        let output = kubectl().ok(&words).await?;
        Ok(if predicate(&output) { Ok(output) } else { Err(output) })
    };
    wait_for(&format!("the expected output of kubectl {arguments}"), TIMEOUT, check).await.unwrap()
}
