//! Releases an image that fails half of its requests through every example.
//!
//! An example keeps its steps and its analysis. It gets its own workload, the playground's two members, and shorter times.

use std::collections::BTreeMap;

use crds::{Manifest, Phase, Reason};
use e2e::harness::TestDir;
use e2e::playground::{Options, Playground};
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};

use super::read_files;
use crate::common::{apply, fake_alertmanager, pods, shared, start_fleet, stop_fleet};
use crate::effective_gate::{App, FAILING, MEMBERS};

/// The number of releases in progress at once, which two cores can measure in time.
const CONCURRENCY: usize = 16;
/// The examples that hold instead of rolling back, because the playground lacks their request metrics.
const HELD: [&str; 1] = ["ingress-metrics"];

/// One rollout of an example.
struct Case {
    /// The name of the rollout and of its workload.
    name: String,
    /// The workload with the tag `v1`, and the other objects of the payload.
    member_objects: Vec<Value>,
    /// The rollout, after the templates and the strategy that it needs.
    hub_objects: Vec<Value>,
}

/// Returns the YAML files in a directory of the repository and below it, by path.
fn read_tree(dir: &str) -> BTreeMap<String, String> {
    let mut files: BTreeMap<_, _> =
        read_files(dir).into_iter().map(|(name, text)| (format!("{dir}/{name}"), text)).collect();
    files.retain(|path, _| std::path::Path::new(path).extension().is_some_and(|extension| extension == "yaml"));
    for entry in std::fs::read_dir(e2e::repository().join(dir)).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            files.extend(read_tree(&format!("{dir}/{}", entry.file_name().display())));
        }
    }
    files
}

fn list_cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for (path, text) in read_tree("examples") {
        let stem = path.trim_start_matches("examples/").trim_end_matches(".yaml").replace('/', "-");
        for index in 0..text.matches("\nkind: ClusterScopeRollout\n").count() {
            let name = if index == 0 { stem.clone() } else { format!("{stem}-{index}") };
            let objects = crds::yaml::documents::<Value>(&text.replace("checkout", &name)).unwrap();
            cases.extend(build_case(name, &objects, index));
        }
    }
    cases
}

/// Returns the case for the rollout with this index, unless its payload has no workload.
fn build_case(name: String, objects: &[Value], index: usize) -> Option<Case> {
    let mut rollout = objects.iter().filter(|object| object["kind"] == "ClusterScopeRollout").nth(index)?.clone();
    rollout["metadata"] = json!({"name": name});
    let spec = &mut rollout["spec"];
    let member_objects = replace_workload(spec, &name)?;
    remove_fields(spec, &["clusterSelector", "dependsOn"]);
    spec["targetClusters"] = json!(MEMBERS);

    // Policies can only delay a release.
    let is_needed =
        |object: &&Value| object["kind"] == "RolloutAnalysisTemplate" || object["kind"] == "RolloutStrategy";
    let mut hub_objects: Vec<Value> = objects.iter().filter(is_needed).cloned().collect();
    if hub_objects.is_empty() && !spec["strategyRef"].is_null() {
        // The strategy is in another file, so this assumes the weakest one.
        remove_fields(spec, &["strategyRef"]);
        spec["rolloutStrategy"] = json!({"canary": {"steps": [{"setWeight": 100}]}});
    }
    hub_objects.push(rollout);
    hub_objects.iter_mut().for_each(fit_to_playground);
    Some(Case { name, member_objects, hub_objects })
}

/// Makes the payload release the failing image to the workload `name`. Returns what the members run before that.
fn replace_workload(spec: &mut Value, name: &str) -> Option<Vec<Value>> {
    let workload = |kind: &str, tag: &str| pods::workload(kind, name, tag, json!({"replicas": 2}));
    let mut manifests = spec["manifests"].as_array().cloned().unwrap_or_default();
    if let Some(index) = manifests.iter().position(|object| object["kind"] == "Deployment") {
        spec["manifests"][index] = workload("Deployment", FAILING);
        spec["forceConflicts"] = json!(true);
        manifests[index] = workload("Deployment", "v1");
        return Some(manifests);
    }
    let has_workload = |object: &Value| {
        let object = Manifest(object.clone()).object();
        object.serves_requests() || object.deploys_other_objects()
    };
    if !manifests.is_empty() && !manifests.iter().any(has_workload) {
        return None;
    }
    // The fleet has no Argo or Flux controller and not the artifact, so their Deployment is updated directly.
    let kind = if spec["workload"]["kind"] == "StatefulSet" { "StatefulSet" } else { "Deployment" };
    let images = json!({"app": format!("registry.example.com/app:{FAILING}")});
    remove_fields(spec, &["manifests", "artifact", "substitute"]);
    spec["workload"] = json!({"kind": kind, "namespace": "shop", "name": name, "images": images});
    Some(vec![workload(kind, "v1")])
}

/// Shortens the times that an object sets, and gives one member each to its first and its last stage.
fn fit_to_playground(value: &mut Value) {
    if let Some(stages) = value.get_mut("stages").and_then(Value::as_array_mut) {
        stages.drain(1..stages.len().max(2) - 1);
        for (stage, member) in stages.iter_mut().zip(MEMBERS) {
            remove_fields(stage, &["clusterSelector"]);
            stage["targetClusters"] = json!([member]);
        }
    }
    for (field, seconds) in [("pause", 30), ("soak", 30), ("interval", 10), ("initialDelay", 0)] {
        if let Some(time) = value.get_mut(field) {
            *time = json!(seconds);
        }
    }
    match value {
        Value::Object(fields) => fields.values_mut().for_each(fit_to_playground),
        Value::Array(items) => items.iter_mut().for_each(fit_to_playground),
        _ => {}
    }
}

fn remove_fields(object: &mut Value, names: &[&str]) {
    object.as_object_mut().unwrap().retain(|name, _| !names.contains(&name.as_str()));
}

/// Returns what went wrong, if the release was not stopped as expected.
async fn release(playground: &Playground, case: &Case) -> Option<String> {
    let app = App { playground, name: &case.name };
    app.create(&case.member_objects).await;
    app.wait_for_baseline().await;
    for object in &case.hub_objects {
        apply(playground, &object.to_string()).await;
    }
    let must_hold = HELD.contains(&app.name);
    let status = app.wait_for_outcome(5, must_hold.then_some(Reason::GateNoData)).await;
    let tags = app.list_tags().await;
    let message = status.waiting_on.map(|waiting| waiting.message).unwrap_or_default();
    let is_stopped = if must_hold {
        status.phase == Some(Phase::Holding) && tags[1] == "v1"
    } else {
        status.phase == Some(Phase::RolledBack) && message.contains("success-rate failed") && tags == ["v1"; 2]
    };
    let outcome = format!("{}: {:?} with {tags:?}: {message}", app.name, status.phase);
    eprintln!("{outcome}");
    (!is_stopped).then_some(outcome)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "make test-long"]
async fn no_example_lets_a_failing_image_succeed() {
    let cases = list_cases();
    assert!(cases.len() > 30, "only {} examples were found", cases.len());
    let dir = TestDir::new("failing-examples").unwrap();
    let rules = json!([{"apiGroups": [""], "resources": ["configmaps"]}, {"apiGroups": ["apps"], "resources": ["deployments"]}]);
    let options = Options::new(dir.path(), 2, 1).with_prometheus().with_manifests("shop", rules);
    let options = options.with_external_alertmanager(fake_alertmanager::url());
    let fleet =
        start_fleet(Options { analysis_jobs: shared::job_rules(), analysis_web: json!({"enabled": true}), ..options })
            .await;
    // `rings.yaml` names this source.
    let source = json!({"name": "fleet", "address": fleet.prometheus().unwrap().url()});
    fleet.configure(|config| config["prometheus"]["sources"].as_array_mut().unwrap().push(source)).await.unwrap();

    let outcomes = stream::iter(&cases).map(|case| release(&fleet, case)).buffer_unordered(CONCURRENCY);
    let failures: Vec<String> = outcomes.collect::<Vec<_>>().await.into_iter().flatten().collect();
    assert!(failures.is_empty(), "{failures:#?}");
    stop_fleet(fleet).await;
}
