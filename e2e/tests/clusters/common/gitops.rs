//! Fixtures shared by the Flux and Argo CD tests: two members, the checkout Deployment as stored in Git, and the Go
//! modules that contain the tools' CRDs.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tokio::process::Command;

pub const MEMBERS: [&str; 2] = ["prod-us-east", "prod-us-west"];
/// An image whose pods never become ready.
pub const BAD: &str = "registry.example.com/checkout:never-ready-1";
pub const STRATEGY: &str = "{progressDeadlineSeconds: 60, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}";

/// Returns the checkout Deployment with the given image.
pub fn checkout(image: &str) -> Value {
    let labels = json!({"app": "checkout"});
    let container = json!({"name": "app", "image": image});
    let template = json!({"metadata": {"labels": labels},
                          "spec": {"terminationGracePeriodSeconds": 1, "containers": [container]}});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": "checkout"},
           "spec": {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}})
}

/// Returns the rollout `ledger`, which waits for an approval after its first member.
pub fn ledger_rollout() -> String {
    let images = "{app: 'registry.example.com/ledger:v2'}";
    let payload = format!("workload: {{kind: StatefulSet, namespace: shop, name: ledger, images: {images}}}");
    let targets = format!("targetClusters: [{}]", MEMBERS.join(", "));
    super::rollout_of("ledger", &targets, &payload, "{canary: {steps: [{setWeight: 50, approval: Required}]}}")
}

/// Returns the directory of a Go module that `e2e/tools/<tools>` depends on.
pub async fn module(tools: &str, module: &str) -> PathBuf {
    let tools = Path::new(env!("CARGO_MANIFEST_DIR")).join("tools").join(tools);
    let mut list = Command::new("go");
    list.args(["list", "-m", "-f", "{{.Dir}}", module]).env("GOTOOLCHAIN", "auto").current_dir(tools);
    let output = list.output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    PathBuf::from(String::from_utf8(output.stdout).unwrap().trim())
}
