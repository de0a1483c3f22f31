//! Five well-known add-ons, as their projects publish them: rolled out, upgraded to their next version, and taken back.
//!
//! Their Go modules carry the manifests, so nothing of them is in this repository. `make test-others` runs this.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs)]

#[path = "clusters/common/mod.rs"]
mod common;

use std::collections::BTreeMap;

use crds::Phase;
use e2e::harness::TestFolder;
use e2e::playground::{Options, Playground};
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};

use common::{apply, down, kubectl, until_run, up};

/// Add-ons that are installed side by side: with more of them members answer late on a small machine.
const AT_ONCE: usize = 2;
const MEMBERS: [&str; 2] = ["prod-us-east", "prod-us-west"];
/// Kinds without a namespace. Some manifests leave it to `kubectl apply -n`; in a payload it is written down.
const CLUSTER_WIDE: [&str; 6] = [
    "Namespace",
    "CustomResourceDefinition",
    "ClusterRole",
    "ClusterRoleBinding",
    "MutatingWebhookConfiguration",
    "ValidatingWebhookConfiguration",
];
/// The longest object that is rolled out, in bytes of JSON: five that are longer would fill a payload.
const LONGEST: usize = 40_000;
/// The time that a member has, in seconds, for what works.
const PATIENT: u32 = 600;
/// The time that a member has, in seconds, for what never will, and then for its way back.
const SHORT: u32 = 60;

/// The agents' account gives those of add-ons rights that it must have itself.
const ADMINISTRATOR: &str = "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, \
     metadata: {name: agent-admin}, \
     roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}, \
     subjects: [{kind: ServiceAccount, namespace: rollout-system, name: cluster-agent}]}";

const STORAGE: &str =
    r#"{"status": {"allocatable": {"ephemeral-storage": "100Gi"}, "capacity": {"ephemeral-storage": "100Gi"}}}"#;

/// An add-on, and where its manifests are.
struct AddOn {
    name: &'static str,
    module: &'static str,
    versions: [&'static str; 2],
    /// The file in the module.
    file: &'static str,
    namespace: &'static str,
}

const ADD_ONS: [AddOn; 5] = [
    AddOn {
        name: "argo-rollouts",
        module: "github.com/argoproj/argo-rollouts",
        versions: ["v1.8.5", "v1.9.0"],
        file: "manifests/install.yaml",
        namespace: "argo-rollouts",
    },
    AddOn {
        name: "contour",
        module: "github.com/projectcontour/contour",
        versions: ["v1.33.7", "v1.33.8"],
        file: "examples/render/contour.yaml",
        namespace: "projectcontour",
    },
    AddOn {
        name: "gatekeeper",
        module: "github.com/open-policy-agent/gatekeeper/v3",
        versions: ["v3.17.0", "v3.23.1"],
        file: "deploy/gatekeeper.yaml",
        namespace: "gatekeeper-system",
    },
    AddOn {
        name: "metallb",
        module: "go.universe.tf/metallb",
        versions: ["v0.15.2", "v0.16.2"],
        file: "config/manifests/metallb-native.yaml",
        namespace: "metallb-system",
    },
    AddOn {
        name: "prometheus-operator",
        module: "github.com/prometheus-operator/prometheus-operator",
        versions: ["v0.92.1", "v0.93.0"],
        file: "bundle.yaml",
        namespace: "default",
    },
];

#[tokio::test(flavor = "multi_thread")]
async fn well_known_add_ons_are_rolled_out_upgraded_and_taken_back() {
    let folder = TestFolder::new("addons").unwrap();
    let playground = up(Options::new(folder.path(), 2, 1).named(&MEMBERS)).await;
    for member in MEMBERS {
        let kubectl = kubectl(&playground, member);
        kubectl.apply_server_side(ADMINISTRATOR).await.unwrap();
        // Add-ons ask for what every kubelet says of its node.
        kubectl.ok(&["label", "nodes", "--all", "kubernetes.io/os=linux"]).await.unwrap();
        let patch = ["patch", "node", "node-1", "node-2", "--subresource=status", "--type=merge", "--patch", STORAGE];
        kubectl.ok(&patch).await.unwrap();
        for AddOn { namespace, .. } in ADD_ONS.iter().filter(|add_on| add_on.namespace != "default") {
            kubectl.ok(&["create", "namespace", namespace]).await.unwrap();
        }
    }
    let fleet: &Playground = &playground;
    stream::iter(&ADD_ONS).for_each_concurrent(AT_ONCE, |add_on| comes_and_goes_back(fleet, add_on)).await;
    down(playground).await;
}

async fn comes_and_goes_back(playground: &Playground, add_on: &AddOn) {
    let [old, new] = add_on.versions;
    let (old, new) = (manifests(playground, add_on, old).await, manifests(playground, add_on, new).await);
    for (run, version) in [(1, &old), (2, &new)] {
        prepare(playground, version).await;
        ends(playground, (add_on.name, run), (payload(version), PATIENT), Phase::Succeeded).await;
    }
    let all = [payload(&new), payload(&old)].concat();
    let before = live(playground, &all).await;
    for definition in payload(&new).iter().filter(|object| object["kind"] == "CustomResourceDefinition") {
        for member in MEMBERS {
            let name = name(definition, member);
            assert!(has(&before[&name]["spec"]["versions"], &definition["spec"]["versions"]), "{name} lacks fields");
        }
    }
    ends(playground, (add_on.name, 3), (broken(payload(&old)), SHORT), Phase::RolledBack).await;
    let after = live(playground, &all).await;
    for (object, was) in &before {
        assert_eq!(after.get(object), Some(was), "{object} is not what it was");
    }
    assert!(after.keys().eq(before.keys()), "there are {:?} instead of {:?}", after.keys(), before.keys());
    ends(playground, (add_on.name, 4), (payload(&old), PATIENT), Phase::Succeeded).await;
}

/// All objects of an add-on, out of its module, which Go downloads once.
async fn manifests(playground: &Playground, add_on: &AddOn, version: &str) -> Vec<Value> {
    let module = format!("{}@{version}", add_on.module);
    let file = e2e::assets::go_module(&module).await.unwrap().join(add_on.file);
    // As kubectl reads it, with octal numbers for one.
    let file = file.display().to_string();
    let read = ["patch", "--local", "--type=merge", "--patch={}", "--output=json", "--filename", &file];
    let text = playground.kubectl().ok(&read).await.unwrap();
    let mut objects: Vec<Value> =
        serde_json::Deserializer::from_str(&text).into_iter().collect::<Result<_, _>>().unwrap();
    // No controller here counts what a quota limits, and without that all pods are refused.
    objects.retain(|object| object["kind"] != "ResourceQuota");
    objects.into_iter().map(|object| complete(object, add_on.namespace)).collect()
}

/// An object with its namespace. Its webhooks are asked of nothing: no pod here answers, and Gatekeeper's would refuse
/// every namespace.
fn complete(mut object: Value, namespace: &str) -> Value {
    if !CLUSTER_WIDE.iter().any(|kind| object["kind"] == *kind) {
        let metadata = object["metadata"].as_object_mut().unwrap();
        metadata.entry("namespace").or_insert_with(|| namespace.into());
    }
    for webhook in object.get_mut("webhooks").and_then(Value::as_array_mut).into_iter().flatten() {
        webhook["objectSelector"] = json!({"matchLabels": {"answers": "nobody"}});
    }
    object
}

/// True if an object can't be part of a rollout, or only of one without much else.
fn is_left_out(object: &Value) -> bool {
    object["kind"] == "Secret" || object.to_string().len() > LONGEST
}

fn payload(objects: &[Value]) -> Vec<Value> {
    objects.iter().filter(|object| !is_left_out(object)).cloned().collect()
}

/// Gives the members what can't be rolled out.
async fn prepare(playground: &Playground, objects: &[Value]) {
    let rest: Vec<&Value> = objects.iter().filter(|object| is_left_out(object)).collect();
    if rest.is_empty() {
        return;
    }
    for member in MEMBERS {
        kubectl(playground, member).apply_server_side(&list(&rest)).await.unwrap();
    }
}

fn list<T: serde::Serialize>(objects: &[T]) -> String {
    json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string()
}

/// An add-on's objects with an image in the first Deployment that never becomes ready.
fn broken(mut objects: Vec<Value>) -> Vec<Value> {
    let workload = objects.iter_mut().find(|object| object["kind"] == "Deployment").unwrap();
    workload["spec"]["template"]["spec"]["containers"][0]["image"] = "registry.example.com/add-on:never-ready".into();
    objects
}

async fn ends(playground: &Playground, (name, run): (&str, i64), revision: (Vec<Value>, u32), phase: Phase) {
    let (objects, seconds) = revision;
    let rollout = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": name},
        "spec": {
            "targetClusters": MEMBERS,
            "manifests": objects,
            // No member here has load balancers.
            "healthCheckExprs": [{"apiVersion": "v1", "kind": "Service", "current": "true"}],
            "rolloutStrategy": {
                "progressDeadlineSeconds": seconds,
                "canary": {"steps": [{"setWeight": 50, "pause": 1}], "soakSeconds": 1},
            },
        },
    });
    apply(playground, &rollout.to_string()).await;
    until_run(playground, name, run, phase).await;
}

/// All that these objects say on each member, but for metadata and status. Those that are not there are left out.
async fn live(playground: &Playground, objects: &[Value]) -> BTreeMap<String, Value> {
    let mut all = BTreeMap::new();
    for member in MEMBERS {
        let get = ["get", "-f", "-", "-o", "json", "--ignore-not-found"];
        let found = kubectl(playground, member).ok_with_input(&get, &list(objects)).await.unwrap();
        let found: Value = serde_json::from_str(&found).unwrap();
        for object in found["items"].as_array().unwrap() {
            let mut fields = object.as_object().unwrap().clone();
            fields.retain(|field, _| !["metadata", "status"].contains(&field.as_str()));
            all.insert(name(object, member), Value::Object(fields));
        }
    }
    all
}

fn name(object: &Value, member: &str) -> String {
    format!("{} {} on {member}", object["kind"], object["metadata"]["name"])
}

/// True if an object has all that a manifest says.
fn has(live: &Value, manifest: &Value) -> bool {
    match manifest {
        Value::Object(fields) => fields.iter().all(|(name, value)| has(&live[name], value)),
        Value::Array(items) => items.iter().enumerate().all(|(index, value)| has(&live[index], value)),
        value => live == value,
    }
}
