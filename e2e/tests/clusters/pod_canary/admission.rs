//! Pod canaries for workloads whose pod template an admission policy changes.

use crds::Phase;
use e2e::playground::Playground;
use serde_json::{Value, json};

use super::case::{Case, ONE_POD, deployment_spec};
use super::clean_up;
use crate::common::pods::workload;
use crate::common::{
    EAST, eventually, member_kubectl, shared, wait_for_output, wait_for_phase, wait_until_applied,
    with_served_policy_version,
};

#[test]
#[ignore = "make test-long"]
fn rule_89_injected_fields_have_a_canary_only_if_they_change() {
    shared::TWO.run(async |playground| {
        let kubectl = member_kubectl(playground, EAST);
        let policy = with_served_policy_version(include_str!("injector.yaml")).await;
        kubectl.apply_unvalidated(&policy).await.unwrap();
        let output = "-o=jsonpath={.spec.template.spec.containers[*].name}";
        let probe = ["create", "-f-", "--dry-run=server", output];
        let manifest = annotated("probe", "example.com/proxy").to_string();
        eventually("the policy to take effect", || async {
            let names = kubectl.ok_with_input(&probe, &manifest).await?;
            Ok(if names == "app proxy" { Ok(()) } else { Err(names) })
        })
        .await;

        tokio::join!(
            Box::pin(remove_annotation(playground, "pods-untraced", "example.com/trace", "")),
            Box::pin(remove_annotation(playground, "pods-opted-out", "example.com/no-trace", "true")),
            Box::pin(trigger_has_another_owner(playground)),
        );
        kubectl.ok_with_input(&["delete", "-f-"], &policy).await.unwrap();
        clean_up(playground).await;
    });
}

/// Returns a Deployment with an annotation that triggers the policy.
fn annotated(name: &str, trigger: &str) -> Value {
    let mut object = workload("Deployment", name, "v1", deployment_spec(3));
    object["metadata"]["annotations"] = json!({trigger: "true"});
    object
}

async fn create<'a>(playground: &'a Playground, name: &str, object: &Value) -> Case<'a> {
    let mut case = Case::new(playground, EAST, name);
    case.namespace = "shop";
    case.kubectl().apply_server_side(&object.to_string()).await.unwrap();
    case.run(&["rollout", "status", "deployment", name]).await;
    case
}

/// The manifests have the same pod template, but the policy's annotation in it changes to `traced`.
async fn remove_annotation(playground: &Playground, name: &str, annotation: &str, traced: &str) {
    let case = create(playground, name, &annotated(name, annotation)).await;
    let next = workload("Deployment", name, "v1", deployment_spec(3));
    case.release_payload(&format!("forceConflicts: true\n  manifests: [{next}]"), ONE_POD).await;
    case.wait_for_step(1, &[("v1", 4)]).await;
    let output = "-o=jsonpath={.spec.template.metadata.annotations.traced}/{.status.updatedReplicas}";
    wait_for_output(&case.kubectl(), &["get", "-n", "shop", "deployment", name, output], &format!("{traced}/1")).await;
}

/// The adoption removes the injected container and the defaults of a sidecar, and the API server adds both again in the same
/// request. So the run needs no approval, and no canary, which a `Recreate` Deployment could not have.
async fn trigger_has_another_owner(playground: &Playground) {
    let name = "pods-proxied";
    let object = workload("Deployment", name, "v1", json!({"replicas": 2, "strategy": {"type": "Recreate"}}));
    let case = create(playground, name, &object).await;
    let pod = json!({"containers": [{"name": "logs", "image": "registry.example.com/logs:v1"}]});
    let mut sidecar = json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"template": {"spec": pod}}});
    sidecar["metadata"] = json!({"namespace": "shop", "name": name});
    let apply = ["apply", "--server-side", "--field-manager=logging", "-f-"];
    case.kubectl().ok_with_input(&apply, &sidecar.to_string()).await.unwrap();
    case.run(&["annotate", "deployment", name, "example.com/proxy=true"]).await;
    case.run(&["rollout", "status", "deployment", name]).await;
    let template = case.read().await["spec"]["template"].clone();
    case.release_payload(&format!("forceConflicts: true\n  manifests: [{object}]"), ONE_POD).await;
    wait_for_phase(playground, name, Phase::Succeeded).await;
    wait_until_applied(playground, &[EAST], name).await;
    assert_eq!(case.read().await["spec"]["template"], template);
}
