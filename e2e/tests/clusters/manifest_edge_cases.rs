//! Real-world manifests: anything that `kubectl apply` accepts can be rolled out, adopted and rolled back.
//!
//! Each case is derived from bug reports against other deployment tools. The cases share one fleet, and each has its
//! own namespace and rollout.

mod field_ownership;
mod messages;
mod omitted_fields;
mod order;
mod suspended;

use std::panic::AssertUnwindSafe;

use crate::common::{
    CANARY, apply, assignment, eventually, kubectl_on, member_kubectl, start_fleet_early, stop_fleet, wait_for_phase,
    wait_for_reason, wait_for_run, with_served_policy_version,
};
use crds::Phase;
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use serde_json::{Value, json};

/// Number of cases run concurrently. More would slow the members down on a small machine.
const CONCURRENCY: usize = 4;
const MEMBERS: [&str; 2] = [CANARY, "prod-us-west"];
const NAMESPACES: [&str; 18] = [
    "union-rollback",
    "union-update",
    "branches",
    "replicas",
    "immutable",
    "renamed",
    "pruned",
    "stages",
    "versions",
    "kubectl",
    "mirrored",
    "dropped",
    "moved",
    "hidden",
    "enlarged",
    "blocked",
    "restricted",
    "stuck",
];
const IMAGE_PATH: &str = "{.spec.template.spec.containers[0].image}";

/// Splits a case's file into its revisions.
fn revisions_in(text: &str) -> Vec<&str> {
    text.split("\n---\n").collect()
}

async fn apply_on_members(playground: &Playground, yaml: &str) {
    let yaml = with_served_policy_version(yaml).await;
    for member in MEMBERS {
        let output = member_kubectl(playground, member).apply(&yaml).await.unwrap();
        assert!(output.success, "{}", output.stderr);
    }
}

/// Returns the value of a `JSONPath` in an object on each member, or an empty string where it is missing.
async fn field_values(playground: &Playground, namespace: &str, object: &str, path: &str) -> Vec<String> {
    let path = format!("jsonpath={path}");
    let mut all = Vec::new();
    for member in MEMBERS {
        let arguments = ["get", object, "-n", namespace, "-o", &path, "--ignore-not-found"];
        all.push(kubectl_on(playground, member, &arguments).await);
    }
    all
}

/// Waits until a `JSONPath` has the expected value on every member.
async fn wait_for_field(playground: &Playground, namespace: &str, object: &str, path: &str, expected: &str) {
    eventually(&format!("{path} of {object} in {namespace} to be '{expected}'"), || async {
        let values = field_values(playground, namespace, object, path).await;
        Ok(if values == [expected; 2] { Ok(()) } else { Err(format!("{values:?}")) })
    })
    .await;
}

/// Returns the specs of the matching objects on the canary.
async fn specs(playground: &Playground, namespace: &str, kinds: &str) -> Vec<Value> {
    let text = kubectl_on(playground, CANARY, &["get", kinds, "-n", namespace, "-o", "json"]).await;
    let list: Value = serde_json::from_str(&text).unwrap();
    list["items"].as_array().unwrap().iter().map(|object| object["spec"].clone()).collect()
}

async fn expect_success(playground: &Playground, name: &str, run: i64, revision: &str) {
    expect_phase(playground, (name, run), revision, Phase::Succeeded).await;
}

async fn expect_phase(playground: &Playground, (name, run): (&str, i64), revision: &str, phase: Phase) {
    apply(playground, revision).await;
    wait_for_run(playground, name, run, phase).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn real_world_manifests_roll_out_and_back() {
    let dir = TestDir::new("manifest-edge-cases").unwrap();
    let rbac_rules = json!([
        {"apiGroups": [""], "resources": ["configmaps", "services", "persistentvolumeclaims", "namespaces"]},
        {"apiGroups": ["batch"], "resources": ["jobs"]},
        {"apiGroups": ["apps"], "resources": ["deployments", "statefulsets"]},
        {"apiGroups": ["autoscaling"], "resources": ["horizontalpodautoscalers"]},
        {"apiGroups": ["policy"], "resources": ["poddisruptionbudgets"]},
        {"apiGroups": ["networking.k8s.io"], "resources": ["ingresses", "networkpolicies"]},
        {"apiGroups": ["apiextensions.k8s.io"], "resources": ["customresourcedefinitions"]},
        {"apiGroups": ["plant.example.com"], "resources": ["valves", "gates", "caches", "pumps"]},
        {"apiGroups": ["admissionregistration.k8s.io"], "resources": ["validatingwebhookconfigurations"]},
    ]);
    let options = Options::new(dir.path(), 2, 1).named(&MEMBERS);
    let playground = start_fleet_early(Options { cluster_manifests: rbac_rules, ..options }).await;
    let names = NAMESPACES.iter().chain(&omitted_fields::NAMESPACES).chain(&field_ownership::NAMESPACES);
    let namespaces = names.map(|name| format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}"));
    apply_on_members(&playground, &namespaces.collect::<Vec<_>>().join("\n---\n")).await;
    let fleet: &Playground = &playground;
    let cases: Vec<BoxFuture<'_, ()>> = vec![
        defaulted_union_field_does_not_block_rollback(fleet).boxed(),
        defaulted_union_field_does_not_block_update(fleet).boxed(),
        union_variants_switch_in_both_directions(fleet).boxed(),
        omitted_replicas_are_preserved(fleet).boxed(),
        immutable_field_is_reported_and_nothing_is_applied(fleet).boxed(),
        objects_of_deleted_rollout_can_be_adopted(fleet).boxed(),
        object_moves_to_new_api_version(fleet).boxed(),
        config_is_kept_while_old_pods_reference_it(fleet).boxed(),
        staged_change_applies_or_rolls_back_completely(fleet).boxed(),
        kubectl_applied_objects_are_adopted_or_restored(fleet).boxed(),
        images_rewritten_by_policy_count_as_applied(fleet).boxed(),
        omitted_fields::fields_set_by_kubectl_revert_to_defaults(fleet).boxed(),
        omitted_fields::custom_resource_size_is_preserved(fleet).boxed(),
        omitted_fields::injected_container_is_preserved(fleet).boxed(),
        field_ownership::fields_of_other_managers_do_not_block_apply(fleet).boxed(),
        field_ownership::rejection_before_any_change_waits_without_deadline(fleet).boxed(),
        field_ownership::rejection_after_partial_apply_rolls_back(fleet).boxed(),
        suspended::queued_job_does_not_count_as_succeeded(fleet).boxed(),
        suspended::intentionally_suspended_objects_are_healthy(fleet).boxed(),
        order::preexisting_object_keeps_content_when_orphaned(fleet).boxed(),
        order::object_moves_between_rollouts(fleet).boxed(),
        order::crd_with_broken_conversion_is_rolled_back(fleet).boxed(),
        order::volume_expansion_waits_for_user(fleet).boxed(),
        order::change_fixes_the_webhook_that_blocks_it(fleet).boxed(),
        messages::failure_message_has_cause_and_working_command(fleet).boxed(),
        messages::incomplete_rollback_is_reported_until_it_completes(fleet).boxed(),
    ];
    // Catch panics, so that one failing case does not abort the others.
    let cases = stream::iter(cases).map(|case| AssertUnwindSafe(case).catch_unwind());
    let results: Vec<_> = cases.buffer_unordered(CONCURRENCY).collect().await;
    let failed_count = results.iter().filter(|results| results.is_err()).count();
    assert_eq!(failed_count, 0, "number of failed cases");
    stop_fleet(playground).await;
}

async fn defaulted_union_field_does_not_block_rollback(playground: &Playground) {
    let revisions = revisions_in(include_str!("manifest_edge_cases/union-rollback.yaml"));
    expect_success(playground, "union-rollback", 1, revisions[0]).await;
    let before = specs(playground, "union-rollback", "deployments").await;
    expect_phase(playground, ("union-rollback", 2), revisions[1], Phase::RolledBack).await;
    assert_eq!(specs(playground, "union-rollback", "deployments").await, before);
}

async fn defaulted_union_field_does_not_block_update(playground: &Playground) {
    for (run, revision) in (1..).zip(revisions_in(include_str!("manifest_edge_cases/union-update.yaml"))) {
        expect_success(playground, "union-update", run, revision).await;
    }
    let path = "{.spec.strategy}{.spec.template.spec.containers[0].env[*].value}";
    assert_eq!(field_values(playground, "union-update", "deployment/app", path).await, [r#"{"type":"Recreate"}1"#; 2]);
}

async fn union_variants_switch_in_both_directions(playground: &Playground) {
    const KINDS: &str = "deployments,statefulsets,services,ingresses,networkpolicies,poddisruptionbudgets,hpa";
    let revisions = revisions_in(include_str!("manifest_edge_cases/branches.yaml"));
    expect_success(playground, "branches", 1, revisions[0]).await;
    let before = specs(playground, "branches", KINDS).await;
    expect_phase(playground, ("branches", 2), revisions[1], Phase::RolledBack).await;
    assert_eq!(specs(playground, "branches", KINDS).await, before);
    expect_success(playground, "branches", 3, revisions[2]).await;
    expect_success(playground, "branches", 4, revisions[3]).await;
}

async fn omitted_replicas_are_preserved(playground: &Playground) {
    let revisions = revisions_in(include_str!("manifest_edge_cases/replicas.yaml"));
    expect_success(playground, "replicas", 1, revisions[0]).await;
    expect_success(playground, "replicas", 2, revisions[1]).await;
    assert_eq!(field_values(playground, "replicas", "deployment/app", "{.spec.replicas}").await, ["6"; 2]);
    // A later manual scale is not reverted.
    for member in MEMBERS {
        let scale = ["scale", "-n", "replicas", "deployment/app", "--replicas=7"];
        kubectl_on(playground, member, &scale).await;
    }
    let next = revisions[1].replace("app:v1", "app:v2");
    expect_success(playground, "replicas", 3, &next).await;
    assert_eq!(field_values(playground, "replicas", "deployment/app", "{.spec.replicas}").await, ["7"; 2]);
}

async fn immutable_field_is_reported_and_nothing_is_applied(playground: &Playground) {
    let revisions = revisions_in(include_str!("manifest_edge_cases/immutable.yaml"));
    expect_success(playground, "immutable", 1, revisions[0]).await;
    apply(playground, revisions[1]).await;
    let message = wait_for_reason(playground, "immutable", "Rejected").await.waiting_on.unwrap().message;
    assert!(message.contains("Deployment immutable/app") && message.contains("field is immutable"), "{message}");
    assert!(message.contains(crds::deletion::FORCE_ANNOTATION), "{message}");
    assert_eq!(field_values(playground, "immutable", "configmap/schema", "{.data.version}").await, ["1"; 2]);
}

async fn objects_of_deleted_rollout_can_be_adopted(playground: &Playground) {
    let revisions = revisions_in(include_str!("manifest_edge_cases/renamed.yaml"));
    expect_success(playground, "cart", 1, revisions[0]).await;
    playground.kubectl().ok(&["delete", "csro", "cart", "--wait=true"]).await.unwrap();
    expect_success(playground, "basket", 1, revisions[1]).await;
    assert_eq!(field_values(playground, "renamed", "configmap/cart", "{.data}").await, [r#"{"currency":"USD"}"#; 2]);
}

async fn object_moves_to_new_api_version(playground: &Playground) {
    for (run, revision) in (1..).zip(revisions_in(include_str!("manifest_edge_cases/versions.yaml"))) {
        expect_success(playground, "versions", run, revision).await;
    }
    assert_eq!(field_values(playground, "versions", "gate/main", "{.spec.port} {.spec.policy}").await, ["2 deny"; 2]);
}

async fn config_is_kept_while_old_pods_reference_it(playground: &Playground) {
    let revisions = revisions_in(include_str!("manifest_edge_cases/pruned.yaml"));
    expect_success(playground, "pruned", 1, revisions[0]).await;
    expect_success(playground, "pruned", 2, revisions[1]).await;
    assert_eq!(field_values(playground, "pruned", "configmap/env-7f2k", "{.data.LEVEL}").await, ["info"; 2]);
    expect_success(playground, "pruned", 3, revisions[2]).await;
    wait_for_field(playground, "pruned", "configmap/env-7f2k", "{.data.LEVEL}", "").await;
}

async fn staged_change_applies_or_rolls_back_completely(playground: &Playground) {
    let revisions = revisions_in(include_str!("manifest_edge_cases/stages.yaml"));
    let schema = "{.spec.versions[0].schema.openAPIV3Schema.properties.spec.properties.color.type}";
    expect_success(playground, "stages", 1, revisions[0]).await;
    expect_success(playground, "stages", 2, revisions[1]).await;
    assert_eq!(field_values(playground, "stages", "valve/main", "{.spec.mode}").await, ["slow"; 2]);
    expect_phase(playground, ("stages", 3), revisions[2], Phase::RolledBack).await;
    assert_eq!(
        field_values(playground, "stages", "crd/valves.plant.example.com", schema).await,
        ["string", ""],
        "a rollback never narrows a schema"
    );
    // This revision cannot be rolled back, which is detected before the next member gets it.
    apply(playground, revisions[3]).await;
    eventually("the canary to report that rollback is blocked", || async {
        let status = assignment(playground, CANARY, "stages").await?.status.unwrap_or_default();
        let rejection = status.rollback_rejection.clone().unwrap_or_default();
        let is_reported = rejection.contains("Valve stages/main") && rejection.contains("self >= oldSelf");
        Ok(if is_reported { Ok(()) } else { Err(format!("{status:?}")) })
    })
    .await;
    wait_for_reason(playground, "stages", "RollbackBlocked").await;
    let resume = ["resume", "stages", "--reason", "no rollback is needed"];
    playground.plugin().ok(&resume).await.unwrap();
    wait_for_phase(playground, "stages", Phase::Succeeded).await;
}

async fn kubectl_applied_objects_are_adopted_or_restored(playground: &Playground) {
    apply_on_members(playground, include_str!("manifest_edge_cases/kubectl.yaml")).await;
    let before = specs(playground, "kubectl", "deployments,horizontalpodautoscalers").await;
    let revisions = revisions_in(include_str!("manifest_edge_cases/adopted.yaml"));
    expect_phase(playground, ("kubectl", 1), revisions[0], Phase::RolledBack).await;
    assert_eq!(specs(playground, "kubectl", "deployments,horizontalpodautoscalers").await, before);
    expect_success(playground, "kubectl", 2, revisions[1]).await;
    let path = "{.spec.template.spec.containers[*].name} {.spec.template.spec.containers[*].env[*].name}";
    assert_eq!(field_values(playground, "kubectl", "deployment/app", path).await, ["app TIER"; 2]);
    let metrics = field_values(playground, "kubectl", "hpa/app", "{.spec.metrics[*].resource.name}").await;
    assert_eq!(metrics, ["memory"; 2]);
}

async fn images_rewritten_by_policy_count_as_applied(playground: &Playground) {
    apply_on_members(playground, include_str!("manifest_edge_cases/mirrored-workload.yaml")).await;
    apply_on_members(playground, include_str!("manifest_edge_cases/mirror.yaml")).await;
    let revisions = revisions_in(include_str!("manifest_edge_cases/mirrored-images.yaml"));
    let images = async |object: &str| field_values(playground, "mirrored", object, IMAGE_PATH).await;
    expect_phase(playground, ("mirrored-images", 1), revisions[0], Phase::RolledBack).await;
    assert!(images("deployment/checkout").await.iter().all(|image| image.ends_with("/checkout:v1")));
    expect_success(playground, "mirrored-images", 2, revisions[1]).await;
    assert_eq!(images("deployment/checkout").await, ["mirror.example.net/checkout:v3"; 2]);
    let revisions = revisions_in(include_str!("manifest_edge_cases/mirrored-objects.yaml"));
    expect_success(playground, "mirrored-objects", 1, revisions[0]).await;
    expect_phase(playground, ("mirrored-objects", 2), revisions[1], Phase::RolledBack).await;
    assert_eq!(images("deployment/app").await, ["mirror.example.net/app:v1"; 2]);
    wait_for_phase(playground, "mirrored-images", Phase::Succeeded).await;
}
