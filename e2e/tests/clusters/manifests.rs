//! Manifest rollouts: apply order, per-member patches, pruning, drift repair, field conflicts and rollback.

use std::collections::BTreeMap;

use crate::common::{
    CANARY, MARS, WEST, apply, assert_contains_all, assignment, controllers, eventually, kubectl_on, member_kubectl,
    start_fleet, stop_fleet, wait_for_describe, wait_for_phase, wait_for_reason, wait_for_run, wait_for_status,
};
use crds::{ClusterScopeRolloutStatus, Intent, Phase, PlanResponse};
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use serde_json::json;

const ROLLOUT: &str = "web";
const MEMBERS: [&str; 3] = [CANARY, WEST, MARS];

/// A custom resource whose CRD and namespace are created by the same rollout.
const CRONTAB: &str = "{apiVersion: stable.example.com/v1, kind: CronTab, metadata: {namespace: extra, name: nightly}, spec: {at: '5 * * * *'}}";
const CRONTAB_CRD: &str = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: crontabs.stable.example.com}, spec: {group: stable.example.com, scope: Namespaced, names: {plural: crontabs, singular: crontab, kind: CronTab, listKind: CronTabList}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {at: {type: string}}}}}}}]}}";
const NAMESPACE: &str = "{apiVersion: v1, kind: Namespace, metadata: {name: extra}}";

fn config_map(data: &str) -> String {
    format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{namespace: shop, name: web}}, data: {data}}}")
}

fn workload(kind: &str, name: &str, tag: &str) -> String {
    let service = if kind == "StatefulSet" { "serviceName: db, " } else { "" };
    format!(
        "{{apiVersion: apps/v1, kind: {kind}, metadata: {{namespace: shop, name: {name}}}, spec: {{replicas: 2, {service}selector: \
         {{matchLabels: {{app: {name}}}}}, template: {{metadata: {{labels: {{app: {name}}}}}, spec: {{terminationGracePeriodSeconds: 1, \
         containers: [{{name: app, image: 'registry.example.com/{name}:{tag}'}}]}}}}}}}}"
    )
}

fn rollout(objects: &[String]) -> String {
    let targets = MEMBERS.join(", ");
    let objects = objects.join("\n  - ");
    format!(
        "apiVersion: rollout.example.com/v1alpha1
kind: ClusterScopeRollout
metadata: {{name: {ROLLOUT}}}
spec:
  targetClusters: [{targets}]
  manifests:
  - {objects}
  overrides:
  - clusterSelector: {{matchLabels: {{rollout.example.com/member: {MARS}}}}}
    target: {{kind: ConfigMap, name: web}}
    jsonPatch: [{{op: add, path: /data/place, value: mars}}]
  rolloutStrategy: {{progressDeadlineSeconds: 15, minReadySeconds: 0, canary: {{steps: [{{setWeight: 33, pause: 1}}], soak: 0}}}}
"
    )
}

/// Returns a rollout whose progress deadline is too long to expire during the test.
fn lenient_rollout(objects: &[String]) -> String {
    rollout(objects).replace("progressDeadlineSeconds: 15", "progressDeadlineSeconds: 600")
}

/// Returns the initial objects, listed in an order in which they could not be applied.
fn initial_objects() -> Vec<String> {
    let objects = [CRONTAB, &workload("Deployment", "web", "v1"), &workload("StatefulSet", "db", "v1")];
    let rest = [&config_map("{color: red, size: small}"), CRONTAB_CRD, NAMESPACE];
    objects.into_iter().chain(rest).map(str::to_owned).collect()
}

/// Returns a field of an object on a member as `JSONPath` output, or an empty string if it is missing.
async fn field_value(playground: &Playground, member: &str, object: &str, path: &str) -> String {
    let path = format!("jsonpath={{{path}}}");
    let namespace = if object.contains("crontab") { "extra" } else { "shop" };
    let arguments = ["get", object, "-n", namespace, "-o", &path, "--ignore-not-found"];
    member_kubectl(playground, member).ok(&arguments).await.unwrap_or_default()
}

async fn field_values(playground: &Playground, object: &str, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    for member in MEMBERS {
        found.push(field_value(playground, member, object, path).await);
    }
    found
}

async fn image_tags(playground: &Playground, object: &str) -> Vec<String> {
    let found = field_values(playground, object, ".spec.template.spec.containers[0].image").await;
    found.iter().map(|image| image.rsplit(':').next().unwrap_or_default().to_owned()).collect()
}

async fn wait_for_field(playground: &Playground, member: &str, object: &str, path: &str, value: &str) {
    eventually(&format!("{object} {path} on {member} to be '{value}'"), || async {
        let found = field_value(playground, member, object, path).await;
        Ok(if found == value { Ok(()) } else { Err(found) })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn manifests_roll_out_in_waves_and_roll_back() {
    let dir = TestDir::new("manifests").unwrap();
    let shop = json!([
        {"apiGroups": ["apps"], "resources": ["deployments", "statefulsets"]},
        {"apiGroups": [""], "resources": ["configmaps"]},
    ]);
    let cluster = json!([
        {"apiGroups": [""], "resources": ["namespaces"]},
        {"apiGroups": ["apiextensions.k8s.io"], "resources": ["customresourcedefinitions"]},
        {"apiGroups": ["stable.example.com"], "resources": ["crontabs"]},
    ]);
    let options = Options::new(dir.path(), 3, 1).named(&MEMBERS);
    let playground = start_fleet(Options { cluster_manifests: cluster, ..options.with_manifests("shop", shop) }).await;
    plan_accepts_same_files_as_kubectl(&playground).await;
    cluster_specific_manifest_is_invalid(&playground).await;
    failing_patch_is_invalid(&playground).await;
    objects_are_applied_in_dependency_order(&playground).await;
    bad_revision_restores_previous_objects(&playground).await;
    removed_objects_are_pruned(&playground).await;
    drift_is_repaired(&playground).await;
    conflict_names_field_and_manager(&playground).await;
    missing_permission_is_reported(&playground).await;
    undo_restores_accepted_objects(&playground).await;
    deletion_leaves_objects_in_place(&playground).await;
    stop_fleet(playground).await;
}

/// `plan` accepts the same files as `kubectl apply` and rejects a misspelled field.
async fn plan_accepts_same_files_as_kubectl(playground: &Playground) {
    let url = controllers::dashboard_url(playground);
    let cases = playground.dir().join("cases");
    std::fs::create_dir_all(cases.join("more")).unwrap();
    for (name, text) in [
        ("merge-keys.yaml", include_str!("cases/plan-merge-keys.yaml")),
        ("with-member.yaml", include_str!("cases/plan-with-member.yaml")),
        ("more/integer-keys.yaml", include_str!("cases/plan-integer-keys.yaml")),
        ("kustomization.yml", "resources: [with-member.yaml, merge-keys.yaml]"),
    ] {
        std::fs::write(cases.join(name), text).unwrap();
    }
    let path = |name: &str| cases.join(name).to_str().unwrap().to_owned();
    let plan = async |files: &[&str], input: &str| {
        let arguments = [&["plan", "-o", "json", "--controller", &url], files].concat();
        playground.plugin().run_with_input(&arguments, input).await.unwrap()
    };
    let merged = plan(&["-f", &path("merge-keys.yaml")], "").await;
    let merged: PlanResponse =
        serde_json::from_str(&merged.stdout).unwrap_or_else(|error| panic!("{error}: {merged:?}"));
    let steps: Vec<_> = merged.steps.iter().map(|step| (step.pause_seconds, step.approval.is_some())).collect();
    assert_eq!(steps[..2], [(600, true), (600, true)]);

    // The file defines a new member, which the plan includes.
    let selecting = include_str!("cases/plan-with-member.yaml")
        .replace("targetClusters: [prod-us-east]", "clusterSelector: {matchLabels: {env: lab}}");
    let both = plan(&["-f", "-"], &selecting).await;
    assert!(both.success && both.stdout.contains("prod-lab"), "{both:?}");

    for (files, names) in [
        (vec!["-k".to_owned(), path("")], vec!["t20-both", "t10"]),
        (vec!["-f".to_owned(), path("more"), "-f".to_owned(), path("merge-keys.yaml")], vec!["t20", "t10"]),
        (vec!["-R".to_owned(), "-f".to_owned(), path("more")], vec!["t20"]),
    ] {
        let files: Vec<&str> = files.iter().map(String::as_str).collect();
        let output = plan(&files, "").await;
        let missing_names: Vec<_> =
            names.iter().filter(|name| !output.stdout.contains(&format!("\"name\": \"{name}\""))).collect();
        assert!(output.success && missing_names.is_empty(), "{files:?}: {missing_names:?} not found in {output:?}");
    }

    let typo = include_str!("cases/plan-typo.yaml");
    let rejected = plan(&["-f", "-"], typo).await;
    let expected = "unknown field \"spec.rolloutStrategy.canary.steps[0].approvals\", did you mean \"approval\"?";
    assert!(!rejected.success && rejected.stdout.is_empty() && rejected.stderr.contains(expected), "{rejected:?}");
    // For an existing object, the API server's error is worded differently and includes the whole object.
    apply(playground, &typo.replace("approvals", "approval")).await;
    let rejected = plan(&["-f", "-"], typo).await;
    assert!(rejected.stderr.contains(expected) && rejected.stderr.len() < 300, "{rejected:?}");
    playground.kubectl().ok(&["delete", "csro", "t10-typo"]).await.unwrap();
}

async fn cluster_specific_manifest_is_invalid(playground: &Playground) {
    apply(playground, include_str!("cases/owner-of-another-cluster.yaml")).await;
    let status = wait_for_reason(playground, "t17", "Invalid").await;
    let message = status.waiting_on.unwrap().message;
    assert!(message.contains("spec.manifests[0].metadata.ownerReferences: \"Deployment tenants\""), "{message}");
    assert_eq!(
        (status.run, field_values(playground, "configmap/tenant-defaults", ".metadata.name").await),
        (0, vec![String::new(); 3])
    );
    playground.kubectl().ok(&["delete", "csro", "t17"]).await.unwrap();
}

async fn failing_patch_is_invalid(playground: &Playground) {
    let manifest = rollout(&initial_objects()).replace("/data/place", "/nothing/here");
    let file = playground.dir().join("planned.yaml");
    std::fs::write(&file, &manifest).unwrap();
    let url = controllers::dashboard_url(playground);
    let arguments = ["plan", "-f", file.to_str().unwrap(), "--controller", &url];
    let rejected = playground.plugin().run(&arguments).await.unwrap();
    assert!(!rejected.success && rejected.stderr.contains(&format!("affects {MARS}")), "{}", rejected.stderr);
    apply(playground, &manifest).await;
    let status = wait_for_reason(playground, ROLLOUT, "Invalid").await;
    let message = status.waiting_on.unwrap().message;
    assert_contains_all(&message, &["spec.overrides[0].jsonPatch", "does not apply to ConfigMap shop/web", MARS]);
    assert_eq!(status.run, 0);
}

async fn objects_are_applied_in_dependency_order(playground: &Playground) {
    let manifest = rollout(&initial_objects());
    let file = playground.dir().join("planned.yaml");
    std::fs::write(&file, &manifest).unwrap();
    let url = controllers::dashboard_url(playground);
    let arguments = ["plan", "-f", file.to_str().unwrap(), "--controller", &url];
    let shown = playground.plugin().ok(&arguments).await.unwrap();
    assert!(shown.contains("Deployment shop/web") && shown.contains("add /data/place: \"mars\""), "{shown}");
    let output = playground.plugin().ok(&[&arguments[..], &["-o", "json"]].concat()).await.unwrap();
    let plan: PlanResponse = serde_json::from_str(&output).unwrap();
    assert_eq!((plan.delivers.len(), plan.delivers[1].members.as_slice()), (2, [MARS.to_owned()].as_slice()));

    apply(playground, &manifest).await;
    let status = wait_for_run(playground, ROLLOUT, 1, Phase::Succeeded).await;
    assert_eq!((status.counts.healthy, status.counts.total), (3, 3));
    assert_eq!(image_tags(playground, "deployment/web").await, ["v1"; 3]);
    assert_eq!(field_values(playground, "statefulset/db", ".status.readyReplicas").await, ["2"; 3]);
    assert_eq!(field_values(playground, "crontab/nightly", ".spec.at").await, ["5 * * * *"; 3]);
    assert_eq!(field_values(playground, "configmap/web", ".data.place").await, ["", "", "mars"]);
    let label = r".metadata.labels.rollout\.example\.com/rollout";
    assert_eq!(field_values(playground, "deployment/web", label).await, [ROLLOUT; 3]);
}

/// Every object on the canary is restored, and the other members are unchanged.
async fn bad_revision_restores_previous_objects(playground: &Playground) {
    let generations = field_values(playground, "deployment/web", ".metadata.generation").await;
    let more = "{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: more}, data: {a: b}}".to_owned();
    let bad = vec![
        config_map("{color: blue}"),
        workload("Deployment", "web", "v2").replace("replicas: 2", "replicas: 3"),
        workload("StatefulSet", "db", "never-ready-2"),
        more,
    ];
    apply(playground, &rollout(&bad)).await;
    wait_for_field(playground, CANARY, "configmap/more", ".data.a", "b").await;
    let status = wait_for_run(playground, ROLLOUT, 2, Phase::RolledBack).await;
    assert_eq!((status.counts.failed, status.counts.rolled_back), (1, 1));
    assert_eq!(image_tags(playground, "deployment/web").await, ["v1"; 3]);
    assert_eq!(image_tags(playground, "statefulset/db").await, ["v1"; 3]);
    wait_for_field(playground, CANARY, "statefulset/db", ".status.readyReplicas", "2").await;
    assert_eq!(field_value(playground, CANARY, "deployment/web", ".spec.replicas").await, "2");
    assert_eq!(field_values(playground, "configmap/web", ".data.color").await, ["red"; 3]);
    assert_eq!(
        field_values(playground, "configmap/web", ".data.size").await,
        ["small"; 3],
        "the removed field is restored"
    );
    assert_eq!(field_values(playground, "configmap/more", ".data.a").await, [""; 3], "the created object is deleted");
    assert_eq!(field_values(playground, "crontab/nightly", ".spec.at").await, ["5 * * * *"; 3], "nothing was pruned");
    assert_eq!(field_values(playground, "deployment/web", ".metadata.generation").await[1..], generations[1..]);
    let rollback = assignment(playground, CANARY, ROLLOUT).await.unwrap();
    assert_eq!(rollback.spec.intent, Intent::Rollback);
    assert!(crds::BundleRequest::of(&rollback.spec).is_none(), "the previous state is stored on the member");
}

async fn removed_objects_are_pruned(playground: &Playground) {
    apply(playground, &rollout(&reduced_objects())).await;
    wait_for_run(playground, ROLLOUT, 3, Phase::Succeeded).await;
    assert_eq!(image_tags(playground, "deployment/web").await, ["v2"; 3]);
    assert_eq!(field_values(playground, "statefulset/db", ".metadata.name").await, [""; 3]);
    assert_eq!(field_values(playground, "crontab/nightly", ".spec.at").await, ["5 * * * *"; 3], "its kind is unknown");
    let permit = format!("{}=true", crds::deletion::ALLOW_DATA_LOSS_ANNOTATION);
    for member in playground.member_names() {
        crate::common::kubectl_on(playground, &member, &["annotate", "crontabs", "--all", "-A", &permit]).await;
        wait_for_field(playground, &member, "crontab/nightly", ".spec.at", "").await;
    }
    assert_eq!(field_values(playground, "configmap/web", ".data.size").await, [""; 3]);
    assert_eq!(
        field_values(playground, "namespace/extra", ".metadata.name").await,
        ["extra"; 3],
        "namespaces are never pruned"
    );
    let message = assignment(playground, WEST, ROLLOUT).await.unwrap().status.unwrap().message;
    assert_contains_all(&message, &["Namespace extra", "CustomResourceDefinition crontabs.stable.example.com"]);
}

fn reduced_objects() -> Vec<String> {
    vec![config_map("{color: green}"), workload("Deployment", "web", "v2")]
}

async fn drift_is_repaired(playground: &Playground) {
    let patch = r#"{"data":{"color":"black"}}"#;
    kubectl_on(playground, CANARY, &["patch", "-n", "shop", "configmap/web", "--type=merge", "-p", patch]).await;
    wait_for_field(playground, CANARY, "configmap/web", ".data.color", "green").await;
    kubectl_on(playground, WEST, &["delete", "-n", "shop", "deployment/web", "--wait=false"]).await;
    wait_for_field(playground, WEST, "deployment/web", ".status.readyReplicas", "2").await;
    wait_for_status(playground, ROLLOUT, "to be healthy again", |status| status.counts.healthy == 3).await;
}

async fn conflict_names_field_and_manager(playground: &Playground) {
    let owned = config_map("{owner: other-team}");
    for member in MEMBERS {
        let applied = member_kubectl(playground, member).apply_server_side(&owned).await;
        applied.unwrap();
    }
    let conflicting = vec![config_map("{color: green, owner: web}"), workload("Deployment", "web", "v2")];
    let lenient_rollout = lenient_rollout(&conflicting);
    apply(playground, &lenient_rollout).await;
    let status = wait_for_reason(playground, ROLLOUT, "Rejected").await;
    let message = status.waiting_on.unwrap().message;
    assert_contains_all(&message, &["ConfigMap shop/web", ".data.owner", "forceConflicts"]);
    assert_eq!(field_values(playground, "configmap/web", ".data.owner").await, ["other-team"; 3]);
    apply(playground, &format!("{lenient_rollout}  forceConflicts: true\n")).await;
    let status = wait_for_run(playground, ROLLOUT, 4, Phase::Succeeded).await;
    assert_eq!(status.counts.healthy, 3);
    assert_eq!(field_values(playground, "configmap/web", ".data.owner").await, ["web"; 3]);
}

async fn missing_permission_is_reported(playground: &Playground) {
    let service =
        "{apiVersion: v1, kind: Service, metadata: {namespace: shop, name: web}, spec: {ports: [{port: 80}]}}";
    let objects: Vec<String> = reduced_objects().into_iter().chain([service.to_owned()]).collect();
    apply(playground, &lenient_rollout(&objects)).await;
    let rejected = |status: &ClusterScopeRolloutStatus| {
        let message = status.waiting_on.as_ref().map(|waiting| waiting.message.as_str()).unwrap_or_default();
        status.run == 5 && message.contains("services (namespace shop)") && message.contains("permissions -f")
    };
    wait_for_status(playground, ROLLOUT, "to report the missing permission", rejected).await;
    wait_for_describe(playground, ROLLOUT, &["Rejected", "services (namespace shop)"]).await;
    assert_eq!(field_values(playground, "configmap/web", ".data.owner").await, ["web"; 3], "nothing else was applied");
}

async fn undo_restores_accepted_objects(playground: &Playground) {
    let url = controllers::dashboard_url(playground);
    let history = playground.plugin().ok(&["history", ROLLOUT, "--controller", &url]).await.unwrap();
    assert!(history.contains("2 objects and 1 override"), "{history}");
    let status = wait_for_phase(playground, ROLLOUT, Phase::Holding).await;
    let accepted = status.accepted_revision.unwrap();
    playground.plugin().ok(&["undo", ROLLOUT, "--controller", &url]).await.unwrap();
    let undone = |status: &ClusterScopeRolloutStatus| {
        status.phase == Some(Phase::Succeeded) && status.revision.as_ref() == Some(&accepted)
    };
    wait_for_status(playground, ROLLOUT, "to be undone", undone).await;
    assert_eq!(field_values(playground, "configmap/web", ".data.owner").await, ["web"; 3]);
}

async fn deletion_leaves_objects_in_place(playground: &Playground) {
    let before: Vec<BTreeMap<String, String>> = state_records(playground).await;
    assert!(before.iter().all(|member| member.len() == 1), "expected one state record per member: {before:?}");
    playground.kubectl().ok(&["delete", "csro", ROLLOUT, "--wait=true"]).await.unwrap();
    eventually("the agents to delete their state records", || async {
        let remaining = state_records(playground).await;
        Ok(if remaining.iter().all(BTreeMap::is_empty) { Ok(()) } else { Err(format!("{remaining:?}")) })
    })
    .await;
    assert_eq!(image_tags(playground, "deployment/web").await, ["v2"; 3]);
}

/// Returns each member's rollout state records, by name.
async fn state_records(playground: &Playground) -> Vec<BTreeMap<String, String>> {
    let mut all = Vec::new();
    for member in MEMBERS {
        let client = playground.member(member).unwrap().client().await.unwrap();
        let maps: Api<ConfigMap> = Api::namespaced(client, "rollout-system");
        let found = maps.list(&kube::api::ListParams::default()).await.unwrap();
        let state = |map: ConfigMap| Some((map.metadata.name?, map.data?.remove("state")?));
        all.push(found.items.into_iter().filter_map(state).collect());
    }
    all
}
