//! Whole objects: made in their order, patched for one member, pruned, kept as they are to be, taken over only when asked, and
//! brought back to what they were.

use std::collections::BTreeMap;

use crate::common::{
    CANARY, MARS, WEST, apply, assert_says, assignment, controllers, down, eventually, kubectl, on, until,
    until_described, until_phase, until_run, until_waiting, up,
};
use crds::{ClusterScopeRolloutStatus, Intent, Phase, PlanAnswer};
use e2e::harness::TestFolder;
use e2e::playground::{Options, Playground};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use serde_json::json;

const ROLLOUT: &str = "web";
const MEMBERS: [&str; 3] = [CANARY, WEST, MARS];

/// An object of a kind that another one of the same rollout defines, in a namespace that a third one makes.
const CRONTAB: &str = "{apiVersion: stable.example.com/v1, kind: CronTab, metadata: {namespace: extra, name: nightly}, spec: {at: '5 * * * *'}}";
const DEFINITION: &str = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: crontabs.stable.example.com}, spec: {group: stable.example.com, scope: Namespaced, names: {plural: crontabs, singular: crontab, kind: CronTab, listKind: CronTabList}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {at: {type: string}}}}}}}]}}";
const NAMESPACE: &str = "{apiVersion: v1, kind: Namespace, metadata: {name: extra}}";

fn config(data: &str) -> String {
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
  rolloutStrategy: {{progressDeadlineSeconds: 15, canary: {{steps: [{{setWeight: 33, pause: 1}}], soakSeconds: 0}}}}
"
    )
}

/// One in which nobody fails by time.
fn patient(objects: &[String]) -> String {
    rollout(objects).replace("progressDeadlineSeconds: 15", "progressDeadlineSeconds: 600")
}

/// The objects of the beginning, written in an order in which they could not be applied.
fn first() -> Vec<String> {
    let objects = [CRONTAB, &workload("Deployment", "web", "v1"), &workload("StatefulSet", "db", "v1")];
    let rest = [&config("{color: red, size: small}"), DEFINITION, NAMESPACE];
    objects.into_iter().chain(rest).map(str::to_owned).collect()
}

/// A field of an object of a member, as a JSON path prints it; empty: there is none.
async fn field(playground: &Playground, member: &str, object: &str, path: &str) -> String {
    let path = format!("jsonpath={{{path}}}");
    let namespace = if object.contains("crontab") { "extra" } else { "shop" };
    let arguments = ["get", object, "-n", namespace, "-o", &path, "--ignore-not-found"];
    kubectl(playground, member).ok(&arguments).await.unwrap_or_default()
}

async fn fields(playground: &Playground, object: &str, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    for member in MEMBERS {
        found.push(field(playground, member, object, path).await);
    }
    found
}

async fn images(playground: &Playground, object: &str) -> Vec<String> {
    let found = fields(playground, object, ".spec.template.spec.containers[0].image").await;
    found.iter().map(|image| image.rsplit(':').next().unwrap_or_default().to_owned()).collect()
}

async fn until_field(playground: &Playground, member: &str, object: &str, path: &str, value: &str) {
    eventually(&format!("{object} {path} on {member} to be '{value}'"), || async {
        let found = field(playground, member, object, path).await;
        Ok(if found == value { Ok(()) } else { Err(found) })
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whole_objects_go_out_in_waves_and_come_back() {
    let folder = TestFolder::new("manifests").unwrap();
    let shop = json!([
        {"apiGroups": ["apps"], "resources": ["deployments", "statefulsets"]},
        {"apiGroups": [""], "resources": ["configmaps"]},
    ]);
    let cluster = json!([
        {"apiGroups": [""], "resources": ["namespaces"]},
        {"apiGroups": ["apiextensions.k8s.io"], "resources": ["customresourcedefinitions"]},
        {"apiGroups": ["stable.example.com"], "resources": ["crontabs"]},
    ]);
    let options = Options::new(folder.path(), 3, 1).named(&MEMBERS);
    let playground = up(Options { cluster_manifests: cluster, ..options.with_manifests("shop", shop) }).await;
    a_plan_reads_what_kubectl_reads(&playground).await;
    what_is_right_in_one_cluster_alone_touches_nobody(&playground).await;
    a_patch_that_does_not_apply_touches_nobody(&playground).await;
    they_are_made_in_their_order(&playground).await;
    bad_ones_bring_back_what_was_there(&playground).await;
    what_is_not_wanted_any_more_is_pruned(&playground).await;
    drift_is_repaired(&playground).await;
    a_conflict_names_field_and_manager(&playground).await;
    what_the_agent_may_not_write_is_named(&playground).await;
    undo_brings_the_old_objects_back(&playground).await;
    deletion_leaves_them_alone(&playground).await;
    down(playground).await;
}

/// Files that `kubectl apply` takes, each with what its plan says; and one that it refuses.
async fn a_plan_reads_what_kubectl_reads(playground: &Playground) {
    let url = controllers::url(playground);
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
    let merged: PlanAnswer = serde_json::from_str(&merged.stdout).unwrap_or_else(|error| panic!("{error}: {merged:?}"));
    let steps: Vec<_> = merged.steps.iter().map(|step| (step.pause_seconds, step.approval.is_some())).collect();
    assert_eq!(steps[..2], [(600, true), (600, true)]);

    // The member is new, and joins as the file has it.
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
        let told = plan(&files, "").await;
        let missing: Vec<_> =
            names.iter().filter(|name| !told.stdout.contains(&format!("\"name\": \"{name}\""))).collect();
        assert!(told.success && missing.is_empty(), "{files:?}: no {missing:?} in {told:?}");
    }

    let typo = include_str!("cases/plan-typo.yaml");
    let refused = plan(&["-f", "-"], typo).await;
    let words = "unknown field \"spec.rolloutStrategy.canary.steps[0].approvals\", did you mean \"approval\"?";
    assert!(!refused.success && refused.stdout.is_empty() && refused.stderr.contains(words), "{refused:?}");
    // Of an object that is there the API server says it in other words, and with all of it.
    apply(playground, &typo.replace("approvals", "approval")).await;
    let refused = plan(&["-f", "-"], typo).await;
    assert!(refused.stderr.contains(words) && refused.stderr.len() < 300, "{refused:?}");
    playground.kubectl().ok(&["delete", "csro", "t10-typo"]).await.unwrap();
}

async fn what_is_right_in_one_cluster_alone_touches_nobody(playground: &Playground) {
    apply(playground, include_str!("cases/owner-of-another-cluster.yaml")).await;
    let status = until_waiting(playground, "t17", "Invalid").await;
    let message = status.waiting_on.unwrap().message;
    assert!(message.contains("spec.manifests[0].metadata.ownerReferences: \"Deployment tenants\""), "{message}");
    assert_eq!(
        (status.run, fields(playground, "configmap/tenant-defaults", ".metadata.name").await),
        (0, vec![String::new(); 3])
    );
    playground.kubectl().ok(&["delete", "csro", "t17"]).await.unwrap();
}

async fn a_patch_that_does_not_apply_touches_nobody(playground: &Playground) {
    let manifest = rollout(&first()).replace("/data/place", "/nothing/here");
    let file = playground.dir().join("planned.yaml");
    std::fs::write(&file, &manifest).unwrap();
    let url = controllers::url(playground);
    let arguments = ["plan", "-f", file.to_str().unwrap(), "--controller", &url];
    let refused = playground.plugin().run(&arguments).await.unwrap();
    assert!(!refused.success && refused.stderr.contains(&format!("it is for {MARS}")), "{}", refused.stderr);
    apply(playground, &manifest).await;
    let status = until_waiting(playground, ROLLOUT, "Invalid").await;
    let message = status.waiting_on.unwrap().message;
    assert_says(&message, &["spec.overrides[0].jsonPatch", "does not apply to ConfigMap shop/web", MARS]);
    assert_eq!(status.run, 0);
}

async fn they_are_made_in_their_order(playground: &Playground) {
    let manifest = rollout(&first());
    let file = playground.dir().join("planned.yaml");
    std::fs::write(&file, &manifest).unwrap();
    let url = controllers::url(playground);
    let arguments = ["plan", "-f", file.to_str().unwrap(), "--controller", &url];
    let shown = playground.plugin().ok(&arguments).await.unwrap();
    assert!(shown.contains("Deployment shop/web") && shown.contains("add /data/place: \"mars\""), "{shown}");
    let told = playground.plugin().ok(&[&arguments[..], &["-o", "json"]].concat()).await.unwrap();
    let plan: PlanAnswer = serde_json::from_str(&told).unwrap();
    assert_eq!((plan.delivers.len(), plan.delivers[1].members.as_slice()), (2, [MARS.to_owned()].as_slice()));

    apply(playground, &manifest).await;
    let status = until_run(playground, ROLLOUT, 1, Phase::Succeeded).await;
    assert_eq!((status.counts.healthy, status.counts.total), (3, 3));
    assert_eq!(images(playground, "deployment/web").await, ["v1"; 3]);
    assert_eq!(fields(playground, "statefulset/db", ".status.readyReplicas").await, ["2"; 3]);
    assert_eq!(fields(playground, "crontab/nightly", ".spec.at").await, ["5 * * * *"; 3]);
    assert_eq!(fields(playground, "configmap/web", ".data.place").await, ["", "", "mars"]);
    let label = r".metadata.labels.rollout\.example\.com/rollout";
    assert_eq!(fields(playground, "deployment/web", label).await, [ROLLOUT; 3]);
}

/// Of the canary each object is what it was, and nobody else's has changed.
async fn bad_ones_bring_back_what_was_there(playground: &Playground) {
    let generations = fields(playground, "deployment/web", ".metadata.generation").await;
    let more = "{apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: more}, data: {a: b}}".to_owned();
    let bad = vec![
        config("{color: blue}"),
        workload("Deployment", "web", "v2").replace("replicas: 2", "replicas: 3"),
        workload("StatefulSet", "db", "never-ready-2"),
        more,
    ];
    apply(playground, &rollout(&bad)).await;
    until_field(playground, CANARY, "configmap/more", ".data.a", "b").await;
    let status = until_run(playground, ROLLOUT, 2, Phase::RolledBack).await;
    assert_eq!((status.counts.failed, status.counts.returned), (1, 1));
    assert_eq!(images(playground, "deployment/web").await, ["v1"; 3]);
    assert_eq!(images(playground, "statefulset/db").await, ["v1"; 3]);
    until_field(playground, CANARY, "statefulset/db", ".status.readyReplicas", "2").await;
    assert_eq!(field(playground, CANARY, "deployment/web", ".spec.replicas").await, "2");
    assert_eq!(fields(playground, "configmap/web", ".data.color").await, ["red"; 3]);
    assert_eq!(fields(playground, "configmap/web", ".data.size").await, ["small"; 3], "what was given up is back");
    assert_eq!(fields(playground, "configmap/more", ".data.a").await, [""; 3], "what was made is gone");
    assert_eq!(fields(playground, "crontab/nightly", ".spec.at").await, ["5 * * * *"; 3], "nothing was pruned");
    assert_eq!(fields(playground, "deployment/web", ".metadata.generation").await[1..], generations[1..]);
    let back = assignment(playground, CANARY, ROLLOUT).await.unwrap();
    assert_eq!(back.spec.intent, Intent::Return);
    assert!(back.spec.manifests.unwrap().objects.is_empty(), "the way back is in the member");
}

async fn what_is_not_wanted_any_more_is_pruned(playground: &Playground) {
    apply(playground, &rollout(&second())).await;
    until_run(playground, ROLLOUT, 3, Phase::Succeeded).await;
    assert_eq!(images(playground, "deployment/web").await, ["v2"; 3]);
    assert_eq!(fields(playground, "statefulset/db", ".metadata.name").await, [""; 3]);
    assert_eq!(fields(playground, "crontab/nightly", ".spec.at").await, [""; 3]);
    assert_eq!(fields(playground, "configmap/web", ".data.size").await, [""; 3]);
    assert_eq!(fields(playground, "namespace/extra", ".metadata.name").await, ["extra"; 3], "never deleted");
    let message = assignment(playground, WEST, ROLLOUT).await.unwrap().status.unwrap().message;
    assert_says(&message, &["Namespace extra", "CustomResourceDefinition crontabs.stable.example.com"]);
}

fn second() -> Vec<String> {
    vec![config("{color: green}"), workload("Deployment", "web", "v2")]
}

async fn drift_is_repaired(playground: &Playground) {
    let patch = r#"{"data":{"color":"black"}}"#;
    on(playground, CANARY, &["patch", "-n", "shop", "configmap/web", "--type=merge", "-p", patch]).await;
    until_field(playground, CANARY, "configmap/web", ".data.color", "green").await;
    on(playground, WEST, &["delete", "-n", "shop", "deployment/web", "--wait=false"]).await;
    until_field(playground, WEST, "deployment/web", ".status.readyReplicas", "2").await;
    until(playground, ROLLOUT, "to be healthy again", |status| status.counts.healthy == 3).await;
}

async fn a_conflict_names_field_and_manager(playground: &Playground) {
    let owned = config("{owner: somebody}");
    for member in MEMBERS {
        let applied = kubectl(playground, member).apply_server_side(&owned).await;
        applied.unwrap();
    }
    let mine = vec![config("{color: green, owner: web}"), workload("Deployment", "web", "v2")];
    let patient = patient(&mine);
    apply(playground, &patient).await;
    let status = until_waiting(playground, ROLLOUT, "Refused").await;
    let message = status.waiting_on.unwrap().message;
    assert_says(&message, &["ConfigMap shop/web", ".data.owner", "forceConflicts"]);
    assert_eq!(fields(playground, "configmap/web", ".data.owner").await, ["somebody"; 3]);
    apply(playground, &format!("{patient}  forceConflicts: true\n")).await;
    let status = until_run(playground, ROLLOUT, 4, Phase::Succeeded).await;
    assert_eq!(status.counts.healthy, 3);
    assert_eq!(fields(playground, "configmap/web", ".data.owner").await, ["web"; 3]);
}

async fn what_the_agent_may_not_write_is_named(playground: &Playground) {
    let service =
        "{apiVersion: v1, kind: Service, metadata: {namespace: shop, name: web}, spec: {ports: [{port: 80}]}}";
    let objects: Vec<String> = second().into_iter().chain([service.to_owned()]).collect();
    apply(playground, &patient(&objects)).await;
    let refused = |status: &ClusterScopeRolloutStatus| {
        let message = status.waiting_on.as_ref().map(|waiting| waiting.message.as_str()).unwrap_or_default();
        status.run == 5 && message.contains("Service shop/web") && message.contains("manifests")
    };
    until(playground, ROLLOUT, "to say what the agent may not write", refused).await;
    until_described(playground, ROLLOUT, &["Refused", "Service shop/web"]).await;
    assert_eq!(fields(playground, "configmap/web", ".data.owner").await, ["web"; 3], "and nothing else was applied");
}

async fn undo_brings_the_old_objects_back(playground: &Playground) {
    let url = controllers::url(playground);
    let history = playground.plugin().ok(&["history", ROLLOUT, "--controller", &url]).await.unwrap();
    assert!(history.contains("2 objects and 1 override"), "{history}");
    let status = until_phase(playground, ROLLOUT, Phase::Holding).await;
    let accepted = status.accepted_revision.unwrap();
    playground.plugin().ok(&["undo", ROLLOUT, "--controller", &url]).await.unwrap();
    let undone = |status: &ClusterScopeRolloutStatus| {
        status.phase == Some(Phase::Succeeded) && status.revision.as_ref() == Some(&accepted)
    };
    until(playground, ROLLOUT, "to be undone", undone).await;
    assert_eq!(fields(playground, "configmap/web", ".data.owner").await, ["web"; 3]);
}

async fn deletion_leaves_them_alone(playground: &Playground) {
    let before: Vec<BTreeMap<String, String>> = states(playground).await;
    assert!(before.iter().all(|member| member.len() == 1), "one record in each member: {before:?}");
    playground.kubectl().ok(&["delete", "csro", ROLLOUT, "--wait=true"]).await.unwrap();
    eventually("the agents to forget it", || async {
        let left = states(playground).await;
        Ok(if left.iter().all(BTreeMap::is_empty) { Ok(()) } else { Err(format!("{left:?}")) })
    })
    .await;
    assert_eq!(images(playground, "deployment/web").await, ["v2"; 3]);
}

/// The records of rollouts in each member, by name.
async fn states(playground: &Playground) -> Vec<BTreeMap<String, String>> {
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
