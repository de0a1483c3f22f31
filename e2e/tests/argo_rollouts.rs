//! Checks that our CRDs leave the kubectl commands of Argo Rollouts' users alone.
//!
//! Run with `make test-others`. The CRD comes from its publisher or `THIRD_PARTY_DIR`.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use common::{V1, cluster, rollout};
use e2e::assets::published_file;
use e2e::control_plane::Role;
use e2e::harness::TestDir;

const VERSION: &str = "v1.9.1";
const ARGO_ROLLOUT: &str = "{apiVersion: argoproj.io/v1alpha1, kind: Rollout, metadata: {name: my-app}, spec: {}}";

#[tokio::test(flavor = "multi_thread")]
async fn kubectl_finds_only_argo_objects_under_argo_names() {
    let url =
        format!("https://raw.githubusercontent.com/argoproj/argo-rollouts/{VERSION}/manifests/crds/rollout-crd.yaml");
    let argo_crd = published_file(&url, &format!("argo-rollouts-crd-{VERSION}.yaml")).await.unwrap();
    let dir = TestDir::new("argo-rollouts").unwrap();
    let hub = cluster(&dir, "hub", Role::Hub).await;
    let kubectl = hub.kubectl();
    // These are the CRDs of the hub and of a member.
    for path in [argo_crd, e2e::repository().join("deploy/crds")] {
        kubectl.ok(&["apply", "--server-side", "-f", path.to_str().unwrap()]).await.unwrap();
    }
    kubectl.wait_for_resources(&["ro", "csro", "romc", "roact", "roas", "roat", "ropol", "rostrat"]).await.unwrap();
    let ours = rollout("checkout", "targetClusters: [east]", V1, "{canary: {steps: [{setWeight: 100}]}}");
    for manifest in [ARGO_ROLLOUT, &ours] {
        kubectl.apply_server_side(manifest).await.unwrap();
    }

    for command in ["get rollouts my-app", "get rollouts", "get ro", "delete rollouts --all --dry-run=server"] {
        let arguments: Vec<&str> = command.split(' ').chain(["-o=name"]).collect();
        assert_eq!(kubectl.ok(&arguments).await.unwrap().trim(), "rollout.argoproj.io/my-app", "{command}");
    }
    let all = kubectl.ok(&["get", "clusterrollout-api", "-o=name"]).await.unwrap();
    assert_eq!(all.trim(), "clusterscoperollout.rollout.example.com/checkout");
}
