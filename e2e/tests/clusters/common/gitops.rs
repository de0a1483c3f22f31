//! Fixtures shared by the Flux and Argo CD tests: two members, the checkout Deployment as stored in Git, the Go
//! modules that contain the tools' CRDs, and the holds that their settings cause.

use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};

use crds::PlanResponse;
use e2e::playground::Playground;
use futures::future::{FutureExt as _, LocalBoxFuture, join_all};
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

/// Applies a rollout that `plan` and the run must both hold before any update, for this reason and with this text.
pub async fn expect_refusal(playground: &Playground, name: &str, rollout: &str, reason: &str, text: &str) {
    let output = playground.plugin().run_with_input(&["plan", "-f", "-", "-o=json"], rollout).await.unwrap();
    let planned = serde_json::from_str::<PlanResponse>(&output.stdout).unwrap().needs_action;
    let planned = planned.unwrap_or_else(|| panic!("{name}: plan has no hold: {}", output.stdout));
    assert_eq!((planned.reason.as_str(), output.code), (reason, Some(1)), "{planned:?}");
    super::assert_contains_all(&planned.message_with_steps(), &[text]);
    super::apply(playground, rollout).await;
    wait_for_hold(playground, name, reason, text).await;
}

/// Waits until a run holds for this reason and with this text, and checks that no revision is blamed.
pub async fn wait_for_hold(playground: &Playground, name: &str, reason: &str, text: &str) {
    let status = super::wait_for_status(playground, name, &format!("to hold with '{text}'"), |status| {
        let waiting = status.waiting_on.as_ref();
        waiting.is_some_and(|waiting| waiting.reason.as_str() == reason && waiting.message_with_steps().contains(text))
    })
    .await;
    assert!(status.quarantined_revisions.is_empty(), "{status:#?}");
}

/// Returns the YAML document of `gitops.md` that starts with this comment.
pub fn read_guide_snippet(comment: &str) -> Value {
    let page = std::fs::read_to_string(e2e::repository().join("docs/guides/gitops.md")).unwrap();
    let (_, rest) = page.split_once(&format!("\n# {comment}")).unwrap();
    let lines: Vec<&str> = rest.lines().skip(1).take_while(|line| !["---", "```"].contains(line)).collect();
    crds::yaml::from_str(&lines.join("\n")).unwrap()
}

/// Runs cases that share a fleet to their end, so that one failure hides no other.
pub async fn run_all<const N: usize>(cases: [LocalBoxFuture<'_, ()>; N]) {
    let results = join_all(cases.map(|case| AssertUnwindSafe(case).catch_unwind())).await;
    let failed: Vec<usize> = (0..N).filter(|index| results[*index].is_err()).collect();
    assert!(failed.is_empty(), "the cases at {failed:?} have failed");
}
