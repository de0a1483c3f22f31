//! Objects as people really have them: what `kubectl apply` takes can be rolled out, taken over, and always be taken back.
//!
//! Each case stands behind bug reports of several deployers. It has a namespace and a rollout of its own, and all share one
//! fleet.

mod left_out;
mod order;
mod shared;
mod standstill;
mod told;

use std::panic::AssertUnwindSafe;

use crate::common::{
    CANARY, apply, assets, assignment, down, eventually, kubectl, on, until_phase, until_run, until_waiting, up_early,
};
use crds::Phase;
use e2e::harness::TestFolder;
use e2e::playground::{Options, Playground};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};
use serde_json::{Value, json};

/// Cases that run side by side: with more of them members answer late on a small machine.
const AT_ONCE: usize = 4;
const MEMBERS: [&str; 2] = [CANARY, "prod-us-west"];
const NAMESPACES: [&str; 18] = [
    "union-back",
    "union-forth",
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
    "told",
    "stuck",
];
const IMAGE: &str = "{.spec.template.spec.containers[0].image}";

/// The revisions in the file of one case.
fn revisions_in(text: &str) -> Vec<&str> {
    text.split("\n---\n").collect()
}

async fn on_members(playground: &Playground, yaml: &str) {
    let (stable, mut yaml) = ("/v1\nkind: MutatingAdmissionPolicy", yaml.to_owned());
    if yaml.contains(stable) && assets().await.has_beta_mutating_policies() {
        yaml = yaml.replace(stable, "/v1beta1\nkind: MutatingAdmissionPolicy");
    }
    for member in MEMBERS {
        let output = kubectl(playground, member).apply(&yaml).await.unwrap();
        assert!(output.success, "{}", output.stderr);
    }
}

/// The values that a JSON path finds in an object of each member; empty where there is none.
async fn found(playground: &Playground, namespace: &str, object: &str, path: &str) -> Vec<String> {
    let path = format!("jsonpath={path}");
    let mut all = Vec::new();
    for member in MEMBERS {
        let arguments = ["get", object, "-n", namespace, "-o", &path, "--ignore-not-found"];
        all.push(on(playground, member, &arguments).await);
    }
    all
}

/// Waits until a JSON path finds this value in an object of each member.
async fn until_found(playground: &Playground, namespace: &str, object: &str, path: &str, wanted: &str) {
    eventually(&format!("{path} of {object} in {namespace} to be '{wanted}'"), || async {
        let values = found(playground, namespace, object, path).await;
        Ok(if values == [wanted; 2] { Ok(()) } else { Err(format!("{values:?}")) })
    })
    .await;
}

/// The specifications of objects on the canary.
async fn specs(playground: &Playground, namespace: &str, kinds: &str) -> Vec<Value> {
    let text = on(playground, CANARY, &["get", kinds, "-n", namespace, "-o", "json"]).await;
    let list: Value = serde_json::from_str(&text).unwrap();
    list["items"].as_array().unwrap().iter().map(|object| object["spec"].clone()).collect()
}

async fn succeeds(playground: &Playground, name: &str, run: i64, revision: &str) {
    ends(playground, (name, run), revision, Phase::Succeeded).await;
}

async fn ends(playground: &Playground, (name, run): (&str, i64), revision: &str, phase: Phase) {
    apply(playground, revision).await;
    until_run(playground, name, run, phase).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_kubectl_applies_is_rolled_out_and_taken_back() {
    let folder = TestFolder::new("real-life").unwrap();
    let everything = json!([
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
    let options = Options::new(folder.path(), 2, 1).named(&MEMBERS);
    let playground = up_early(Options { cluster_manifests: everything, ..options }).await;
    let names = NAMESPACES.iter().chain(&left_out::NAMESPACES).chain(&shared::NAMESPACES);
    let namespaces = names.map(|name| format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}"));
    on_members(&playground, &namespaces.collect::<Vec<_>>().join("\n---\n")).await;
    let fleet: &Playground = &playground;
    let cases: Vec<BoxFuture<'_, ()>> = vec![
        a_default_of_another_branch_does_not_keep_from_going_back(fleet).boxed(),
        a_default_of_another_branch_does_not_keep_from_going_on(fleet).boxed(),
        each_branch_of_a_union_leads_to_the_other_and_back(fleet).boxed(),
        replicas_that_are_left_out_stay(fleet).boxed(),
        a_field_that_cannot_change_is_named_and_nothing_else_does(fleet).boxed(),
        objects_of_a_deleted_rollout_are_free(fleet).boxed(),
        an_object_moves_to_another_version_of_its_kind(fleet).boxed(),
        configuration_stays_while_old_pods_name_it(fleet).boxed(),
        a_change_goes_on_in_stages_or_goes_back_as_a_whole(fleet).boxed(),
        what_kubectl_had_applied_is_taken_over_or_comes_back(fleet).boxed(),
        images_that_a_policy_rewrites_are_as_wanted(fleet).boxed(),
        left_out::what_kubectl_had_set_goes_back_to_its_default(fleet).boxed(),
        left_out::the_size_of_a_custom_resource_stays(fleet).boxed(),
        left_out::a_container_that_a_policy_adds_when_an_object_is_made_stays(fleet).boxed(),
        shared::what_others_have_set_beside_it_keeps_no_field_from_being_set(fleet).boxed(),
        shared::what_is_refused_before_anything_is_changed_waits_without_a_deadline(fleet).boxed(),
        shared::what_is_refused_after_others_were_made_takes_them_back(fleet).boxed(),
        standstill::a_job_that_a_queue_keeps_back_has_not_succeeded(fleet).boxed(),
        standstill::what_is_parked_on_purpose_is_as_it_is_to_be(fleet).boxed(),
        order::what_was_there_before_keeps_its_content_when_it_is_dropped(fleet).boxed(),
        order::an_object_moves_from_one_rollout_to_another(fleet).boxed(),
        order::a_definition_that_hides_its_objects_is_taken_back(fleet).boxed(),
        order::a_larger_volume_claim_waits_for_a_person(fleet).boxed(),
        order::a_webhook_without_a_server_is_mended_by_the_change_that_it_blocks(fleet).boxed(),
        told::the_cause_is_told_with_a_command_that_works_as_it_is_printed(fleet).boxed(),
        told::what_cannot_be_taken_back_is_named_until_it_goes_back_by_itself(fleet).boxed(),
    ];
    // One that fails keeps no other from its end.
    let cases = stream::iter(cases).map(|case| AssertUnwindSafe(case).catch_unwind());
    let ended: Vec<_> = cases.buffer_unordered(AT_ONCE).collect().await;
    let failed = ended.iter().filter(|ended| ended.is_err()).count();
    assert_eq!(failed, 0, "cases that failed");
    down(playground).await;
}

async fn a_default_of_another_branch_does_not_keep_from_going_back(playground: &Playground) {
    let revisions = revisions_in(include_str!("real_life/union-back.yaml"));
    succeeds(playground, "union-back", 1, revisions[0]).await;
    let before = specs(playground, "union-back", "deployments").await;
    ends(playground, ("union-back", 2), revisions[1], Phase::RolledBack).await;
    assert_eq!(specs(playground, "union-back", "deployments").await, before);
}

async fn a_default_of_another_branch_does_not_keep_from_going_on(playground: &Playground) {
    for (run, revision) in (1..).zip(revisions_in(include_str!("real_life/union-forth.yaml"))) {
        succeeds(playground, "union-forth", run, revision).await;
    }
    let path = "{.spec.strategy}{.spec.template.spec.containers[0].env[*].value}";
    assert_eq!(found(playground, "union-forth", "deployment/app", path).await, [r#"{"type":"Recreate"}1"#; 2]);
}

async fn each_branch_of_a_union_leads_to_the_other_and_back(playground: &Playground) {
    const KINDS: &str = "deployments,statefulsets,services,ingresses,networkpolicies,poddisruptionbudgets,hpa";
    let revisions = revisions_in(include_str!("real_life/branches.yaml"));
    succeeds(playground, "branches", 1, revisions[0]).await;
    let before = specs(playground, "branches", KINDS).await;
    ends(playground, ("branches", 2), revisions[1], Phase::RolledBack).await;
    assert_eq!(specs(playground, "branches", KINDS).await, before);
    succeeds(playground, "branches", 3, revisions[2]).await;
    succeeds(playground, "branches", 4, revisions[3]).await;
}

async fn replicas_that_are_left_out_stay(playground: &Playground) {
    let revisions = revisions_in(include_str!("real_life/replicas.yaml"));
    succeeds(playground, "replicas", 1, revisions[0]).await;
    succeeds(playground, "replicas", 2, revisions[1]).await;
    assert_eq!(found(playground, "replicas", "deployment/app", "{.spec.replicas}").await, ["6"; 2]);
    // Whoever scales it now is not undone.
    for member in MEMBERS {
        let scale = ["scale", "-n", "replicas", "deployment/app", "--replicas=7"];
        on(playground, member, &scale).await;
    }
    let next = revisions[1].replace("app:v1", "app:v2");
    succeeds(playground, "replicas", 3, &next).await;
    assert_eq!(found(playground, "replicas", "deployment/app", "{.spec.replicas}").await, ["7"; 2]);
}

async fn a_field_that_cannot_change_is_named_and_nothing_else_does(playground: &Playground) {
    let revisions = revisions_in(include_str!("real_life/immutable.yaml"));
    succeeds(playground, "immutable", 1, revisions[0]).await;
    apply(playground, revisions[1]).await;
    let message = until_waiting(playground, "immutable", "Refused").await.waiting_on.unwrap().message;
    assert!(message.contains("Deployment immutable/app") && message.contains("field is immutable"), "{message}");
    assert!(
        message.ends_with("or delete the object there, with its pods or data, so that it is made anew"),
        "{message}"
    );
    assert_eq!(found(playground, "immutable", "configmap/schema", "{.data.version}").await, ["1"; 2]);
}

async fn objects_of_a_deleted_rollout_are_free(playground: &Playground) {
    let revisions = revisions_in(include_str!("real_life/renamed.yaml"));
    succeeds(playground, "cart", 1, revisions[0]).await;
    playground.kubectl().ok(&["delete", "csro", "cart", "--wait=true"]).await.unwrap();
    succeeds(playground, "basket", 1, revisions[1]).await;
    assert_eq!(found(playground, "renamed", "configmap/cart", "{.data}").await, [r#"{"currency":"USD"}"#; 2]);
}

async fn an_object_moves_to_another_version_of_its_kind(playground: &Playground) {
    for (run, revision) in (1..).zip(revisions_in(include_str!("real_life/versions.yaml"))) {
        succeeds(playground, "versions", run, revision).await;
    }
    assert_eq!(found(playground, "versions", "gate/main", "{.spec.port} {.spec.policy}").await, ["2 deny"; 2]);
}

async fn configuration_stays_while_old_pods_name_it(playground: &Playground) {
    let revisions = revisions_in(include_str!("real_life/pruned.yaml"));
    succeeds(playground, "pruned", 1, revisions[0]).await;
    succeeds(playground, "pruned", 2, revisions[1]).await;
    assert_eq!(found(playground, "pruned", "configmap/env-7f2k", "{.data.LEVEL}").await, ["info"; 2]);
    succeeds(playground, "pruned", 3, revisions[2]).await;
    until_found(playground, "pruned", "configmap/env-7f2k", "{.data.LEVEL}", "").await;
}

async fn a_change_goes_on_in_stages_or_goes_back_as_a_whole(playground: &Playground) {
    let revisions = revisions_in(include_str!("real_life/stages.yaml"));
    let schema = "{.spec.versions[0].schema.openAPIV3Schema.properties.spec.properties}";
    succeeds(playground, "stages", 1, revisions[0]).await;
    succeeds(playground, "stages", 2, revisions[1]).await;
    assert_eq!(found(playground, "stages", "valve/main", "{.spec.mode}").await, ["slow"; 2]);
    let before = found(playground, "stages", "crd/valves.plant.example.com", schema).await;
    ends(playground, ("stages", 3), revisions[2], Phase::RolledBack).await;
    assert_eq!(found(playground, "stages", "crd/valves.plant.example.com", schema).await, before);
    // This one can't be taken back, which is known before the next member gets it.
    apply(playground, revisions[3]).await;
    eventually("the canary to say that there is no way back", || async {
        let status = assignment(playground, CANARY, "stages").await?.status.unwrap_or_default();
        let refusal = status.return_refusal.clone().unwrap_or_default();
        let is_said = refusal.contains("Valve stages/main") && refusal.contains("self >= oldSelf");
        Ok(if is_said { Ok(()) } else { Err(format!("{status:?}")) })
    })
    .await;
    until_waiting(playground, "stages", "NoWayBack").await;
    let why = ["resume", "stages", "--why", "there is no need to go back"];
    playground.plugin().ok(&why).await.unwrap();
    until_phase(playground, "stages", Phase::Succeeded).await;
}

async fn what_kubectl_had_applied_is_taken_over_or_comes_back(playground: &Playground) {
    on_members(playground, include_str!("real_life/kubectl.yaml")).await;
    let before = specs(playground, "kubectl", "deployments,horizontalpodautoscalers").await;
    let revisions = revisions_in(include_str!("real_life/adopted.yaml"));
    ends(playground, ("kubectl", 1), revisions[0], Phase::RolledBack).await;
    assert_eq!(specs(playground, "kubectl", "deployments,horizontalpodautoscalers").await, before);
    succeeds(playground, "kubectl", 2, revisions[1]).await;
    let path = "{.spec.template.spec.containers[*].name} {.spec.template.spec.containers[*].env[*].name}";
    assert_eq!(found(playground, "kubectl", "deployment/app", path).await, ["app TIER"; 2]);
    let metrics = found(playground, "kubectl", "hpa/app", "{.spec.metrics[*].resource.name}").await;
    assert_eq!(metrics, ["memory"; 2]);
}

async fn images_that_a_policy_rewrites_are_as_wanted(playground: &Playground) {
    on_members(playground, include_str!("real_life/mirrored-workload.yaml")).await;
    on_members(playground, include_str!("real_life/mirror.yaml")).await;
    let revisions = revisions_in(include_str!("real_life/mirrored-images.yaml"));
    let images = async |object: &str| found(playground, "mirrored", object, IMAGE).await;
    ends(playground, ("mirrored-images", 1), revisions[0], Phase::RolledBack).await;
    assert!(images("deployment/checkout").await.iter().all(|image| image.ends_with("/checkout:v1")));
    succeeds(playground, "mirrored-images", 2, revisions[1]).await;
    assert_eq!(images("deployment/checkout").await, ["mirror.example.net/checkout:v3"; 2]);
    let revisions = revisions_in(include_str!("real_life/mirrored-objects.yaml"));
    succeeds(playground, "mirrored-objects", 1, revisions[0]).await;
    ends(playground, ("mirrored-objects", 2), revisions[1], Phase::RolledBack).await;
    assert_eq!(images("deployment/app").await, ["mirror.example.net/app:v1"; 2]);
    until_phase(playground, "mirrored-images", Phase::Succeeded).await;
}
