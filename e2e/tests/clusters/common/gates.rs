//! Rollouts that each have their own Deployment and one metric, so that several can run at the same time.

use crds::{ClusterScopeRolloutStatus, Phase};
use e2e::playground::Playground;

use super::{apply, kubectl_on, member_kubectl, rollout_of, wait_for_phase};

/// Returns a rollout of the image `tag` to the Deployment `name` on member-1. `analysis` holds flow-style YAML fields.
///
/// The default gate is off, so that the verdict is that of the query.
pub fn manifest(name: &str, tag: &str, analysis: &str, (query, condition): (&str, &str)) -> String {
    let metrics = serde_json::json!([{"name": name, "query": query, "condition": condition}]);
    let targets = format!(
        "targetClusters: [member-1]\n  analysis: {{defaultGate: false, interval: 5, metrics: {metrics}, {analysis}}}"
    );
    let images = format!("{{app: 'registry.example.com/{name}:{tag}'}}");
    let payload = format!("workload: {{kind: Deployment, namespace: shop, name: {name}, images: {images}}}");
    rollout_of(name, &targets, &payload, "{canary: {steps: [{setWeight: 100, pause: 5}], soak: 1}}")
}

/// Creates the Deployment `name`, applies the [`manifest`], waits for `phase`, and deletes both again.
pub async fn run(playground: &Playground, name: &str, manifest: &str, phase: Phase) -> ClusterScopeRolloutStatus {
    let deployment = serde_json::json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": "shop"},
        "spec": {
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{"name": "app", "image": format!("registry.example.com/{name}:v1")}]},
            },
        },
    });
    member_kubectl(playground, "member-1").apply_unvalidated(&deployment.to_string()).await.unwrap();
    kubectl_on(playground, "member-1", &["-n", "shop", "rollout", "status", "deployment", name]).await;
    apply(playground, manifest).await;
    let status = wait_for_phase(playground, name, phase).await;
    playground.kubectl().ok(&["delete", "csro", name]).await.unwrap();
    kubectl_on(playground, "member-1", &["-n", "shop", "delete", "deployment", name]).await;
    status
}
