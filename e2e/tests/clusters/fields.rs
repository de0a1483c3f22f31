//! Rolls out single fields of third-party objects, an Argo CD `Application` and an `OpenKruise` `CloneSet`, with the
//! same health checks and rollback as images.
//!
//! Those projects' controllers do not run here. The test writes application status as the Argo CD documentation
//! describes it. `make test-others` tests against real Flux.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::common::{
    CANARY, WEST, apply, eventually, member_kubectl, rollout_of, shared, wait_for_output, wait_for_phase,
    wait_for_reason, wait_for_status,
};
use crds::Phase;
use e2e::kubectl::Kubectl;
use e2e::playground::Playground;
use kube::api::{DynamicObject, Patch, PatchParams};
use kube::core::{ApiResource, GroupVersionKind};
use kube::{Api, Client};
use serde_json::{Value, json};

/// A third-party kind: API version, kind and plural.
type Kind = (&'static str, &'static str, &'static str);

pub(crate) const APPLICATIONS: Kind = ("argoproj.io/v1alpha1", "Application", "applications");
pub(crate) const KUSTOMIZATIONS: Kind = ("kustomize.toolkit.fluxcd.io/v1", "Kustomization", "kustomizations");
const CRON_JOBS: Kind = ("batch/v1", "CronJob", "cronjobs");
const ARGO_ROLLOUTS: Kind = ("argoproj.io/v1alpha1", "Rollout", "rollouts");
const CLONE_SETS: Kind = ("apps.kruise.io/v1alpha1", "CloneSet", "clonesets");
const FUNCTIONS: Kind = ("lambda.aws.upbound.io/v1beta1", "Function", "functions");

/// Returns a minimal schemaless CRD. Lists are atomic, as in the real `OpenKruise` CRD.
fn minimal_crd((api_version, kind, plural): Kind) -> String {
    let (group, version) = api_version.split_once('/').unwrap();
    let (list, singular) = (format!("{kind}List"), kind.to_lowercase());
    format!(
        "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {{name: {plural}.{group}}}
spec:
  group: {group}
  names: {{kind: {kind}, listKind: {list}, plural: {plural}, singular: {singular}}}
  scope: Namespaced
  versions:
  - name: {version}
    served: true
    storage: true
    schema: {{openAPIV3Schema: {{type: object, x-kubernetes-preserve-unknown-fields: true}}}}
---"
    )
}

fn application(revision: &str) -> Value {
    let source = json!({"repoURL": "https://git.example.com/shop", "path": "checkout", "targetRevision": revision});
    json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": {"namespace": "shop", "name": "checkout"},
           "spec": {"source": source, "syncPolicy": {"automated": {}}}})
}

fn clone_set() -> Value {
    let container =
        |name: &str| json!({"name": name, "image": format!("{name}:v1"), "env": [{"name": "A", "value": "1"}]});
    json!({"apiVersion": "apps.kruise.io/v1alpha1", "kind": "CloneSet", "metadata": {"namespace": "shop", "name": "web"},
           "spec": {"replicas": 2, "template": {"spec": {"containers": [container("proxy"), container("app")]}}}})
}

fn rollout(name: &str, workload: &str, extra_spec: &str) -> String {
    let strategy = "{progressDeadlineSeconds: 60, canary: {steps: [{setWeight: 50, pause: 1}], soak: 1}}";
    let payload = format!("workload: {{{workload}}}\n  {extra_spec}");
    rollout_of(name, &format!("targetClusters: [{CANARY}, {WEST}]"), &payload, strategy)
}

fn revision(tag: &str) -> String {
    let workload = "apiVersion: argoproj.io/v1alpha1, kind: Application, namespace: shop, name: checkout";
    rollout("git", &format!("{workload}, set: [{{path: spec.source.targetRevision, value: {tag}}}]"), "")
}

/// Returns the API for a kind in a namespace.
pub(crate) fn dynamic_api(client: Client, namespace: &str, (api_version, kind, _): Kind) -> Api<DynamicObject> {
    let (group, version) = api_version.split_once('/').unwrap();
    Api::namespaced_with(client, namespace, &ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind)))
}

async fn specs(playground: &Playground, kind: Kind, name: &str) -> BTreeMap<String, Value> {
    let mut all = BTreeMap::new();
    for (member, client) in playground.member_clients().await.unwrap() {
        all.insert(member, dynamic_api(client, "shop", kind).get(name).await.unwrap().data["spec"].clone());
    }
    all
}

async fn revisions(playground: &Playground) -> Vec<String> {
    let all = specs(playground, APPLICATIONS, "checkout").await;
    all.values().map(|spec| spec["source"]["targetRevision"].as_str().unwrap().to_owned()).collect()
}

/// Simulates Argo CD by updating the applications' status shortly after each change.
pub(crate) async fn simulate_argo_cd(clients: Vec<Client>, namespace: &str, names: Vec<String>) {
    loop {
        for client in &clients {
            let api = dynamic_api(client.clone(), namespace, APPLICATIONS);
            for name in &names {
                let Ok(object) = api.get(name).await else { continue };
                let source = &object.data["spec"]["source"];
                let health = if source["targetRevision"] == "bad" { "Degraded" } else { "Healthy" };
                let status = json!({"sync": {"status": "Synced", "comparedTo": {"source": source}},
                                    "health": {"status": health, "message": "pods of checkout crash"},
                                    "operationState": {"phase": "Succeeded", "syncResult": {"source": source}}});
                let patch = Patch::Merge(json!({"operation": null, "status": status}));
                let _ = api.patch(name, &PatchParams::default(), &patch).await;
            }
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Installs CRDs for the given kinds and waits until they are served.
pub(crate) async fn install_crds(kubectl: &Kubectl, kinds: &[Kind]) {
    kubectl.apply_server_side(&kinds.iter().copied().map(minimal_crd).collect::<String>()).await.unwrap();
    kubectl.wait_for_resources(&kinds.iter().map(|(_, _, plural)| *plural).collect::<Vec<_>>()).await.unwrap();
}

#[test]
#[ignore = "make test-long"]
fn rule_14_custom_resource_fields_roll_out_and_back() {
    shared::TWO.run(async |playground| {
        for (member, tag) in [(CANARY, "v1"), (WEST, "v0")] {
            let kubectl = member_kubectl(playground, member);
            install_crds(&kubectl, &[APPLICATIONS, CLONE_SETS, ARGO_ROLLOUTS, KUSTOMIZATIONS]).await;
            let both = json!({"apiVersion": "v1", "kind": "List", "items": [application(tag), clone_set()]});
            kubectl.apply_server_side(&both.to_string()).await.unwrap();
        }
        tokio::join!(
            application_is_health_checked_and_rolled_back(playground),
            Box::pin(rule_19_status_of_earlier_helm_values_is_not_a_success(playground)),
            Box::pin(rule_19_missing_status_or_rejected_update_is_not_a_success(playground)),
            // The agents' chart does not list CronJobs in `manifests`.
            images_roll_out_and_back(playground, CRON_JOBS),
            images_roll_out_and_back(playground, ARGO_ROLLOUTS),
            images_roll_out_and_back(playground, CLONE_SETS),
        );
        atomic_list_keeps_other_elements(playground).await;
    });
}

async fn application_is_health_checked_and_rolled_back(playground: &Playground) {
    apply(playground, &revision("v2")).await;
    eventually("the canary to have the revision", || async {
        let all = revisions(playground).await;
        Ok(if all == ["v2", "v0"] { Ok(()) } else { Err(format!("{all:?}")) })
    })
    .await;
    // Health is unknown until Argo CD has compared the new revision, regardless of the previous status.
    wait_for_unhealthy_canary(playground, "git", "Argo CD has not").await;
    let argo_cd = tokio::spawn(simulate_argo_cd(
        playground.member_clients().await.unwrap().into_values().collect(),
        "shop",
        vec!["checkout".to_owned()],
    ));
    wait_for_phase(playground, "git", Phase::Succeeded).await;
    assert_eq!(revisions(playground).await, ["v2", "v2"]);

    apply(playground, &revision("bad")).await;
    let status = wait_for_phase(playground, "git", Phase::RolledBack).await;
    assert_eq!(revisions(playground).await, ["v2", "v2"]);
    assert_eq!(status.counts.failed, 1);
    let message = playground.kubectl().ok(&["describe", "csro", "git"]).await.unwrap();
    assert!(message.contains("pods of checkout crash"), "{message}");
    rollout_continues_once_flux_ignores_field(playground).await;
    argo_cd.abort();
}

async fn wait_for_unhealthy_canary(playground: &Playground, name: &str, cause: &str) {
    let status = wait_for_status(playground, name, &format!("to wait for the canary: {cause}"), |status| {
        status.waiting_on.as_ref().is_some_and(|waiting| waiting.message.contains(cause))
    })
    .await;
    assert_eq!(status.counts.healthy, 0);
}

fn canary_rollout(name: &str, payload: &str) -> String {
    rollout_of(name, &format!("targetClusters: [{CANARY}]"), payload, "{canary: {steps: [{setWeight: 100}]}}")
}

/// Right after an update, an application still has its previous status (argoproj-labs/terraform-provider-argocd#110).
async fn rule_19_status_of_earlier_helm_values_is_not_a_success(playground: &Playground) {
    let (name, kubectl) = ("helm-values", member_kubectl(playground, CANARY));
    let mut object = application("v1");
    object["metadata"]["name"] = name.into();
    object["spec"]["source"]["helm"] = json!({"valuesObject": {"tag": "v1"}});
    object["status"] =
        json!({"sync": {"status": "Synced", "comparedTo": object["spec"]}, "health": {"status": "Healthy"}});
    kubectl.apply_server_side(&object.to_string()).await.unwrap();
    let target = format!("apiVersion: argoproj.io/v1alpha1, kind: Application, namespace: shop, name: {name}");
    let payload = format!("workload: {{{target}, set: [{{path: spec.source.helm.valuesObject.tag, value: v2}}]}}");
    apply(playground, &canary_rollout(name, &payload)).await;
    wait_for_unhealthy_canary(playground, name, "Argo CD has not compared").await;
    let patch = ["patch", "application", "-n", "shop", name, "--type=merge", "-p"];
    let compared = "status: {sync: {comparedTo: {source: {helm: {valuesObject: {tag: v2}}}}}}";
    kubectl.ok(&[&patch[..], &[compared]].concat()).await.unwrap();
    wait_for_unhealthy_canary(playground, name, "sync in progress").await;
    kubectl
        .ok(&[&patch[..], &["operation: null\nstatus: {operationState: {phase: Succeeded}}"]].concat())
        .await
        .unwrap();
    wait_for_phase(playground, name, Phase::Succeeded).await;
}

/// A new custom resource has no status at first (helm/helm#32066). Crossplane keeps a resource `Ready` when the cloud
/// provider rejects an update (crossplane/crossplane#6569).
async fn rule_19_missing_status_or_rejected_update_is_not_a_success(playground: &Playground) {
    let (name, kubectl) = ("lambda", member_kubectl(playground, CANARY));
    let (api_version, kind, plural) = FUNCTIONS;
    let crd = minimal_crd(FUNCTIONS).replace("storage: true", "storage: true\n    subresources: {status: {}}");
    kubectl.apply_server_side(&crd).await.unwrap();
    kubectl.wait_for_resources(&[plural]).await.unwrap();
    let manifest = |runtime: &str| {
        let metadata = json!({"namespace": "shop", "name": name});
        let object =
            json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": {"runtime": runtime}});
        canary_rollout(name, &format!("manifests: [{object}]"))
    };
    let set_synced = async |generation: i64, status: &str| {
        let get = ["get", plural, "-n", "shop", name, "-o", "jsonpath={.metadata.generation}"];
        wait_for_output(&kubectl, &get, &generation.to_string()).await;
        let synced = json!({"type": "Synced", "status": status, "observedGeneration": generation});
        let patch = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}, synced]}}).to_string();
        let command = ["patch", plural, "-n", "shop", name, "--subresource=status", "--type=merge", "-p", &patch];
        kubectl.ok(&command).await.unwrap();
    };
    apply(playground, &manifest("nodejs20.x")).await;
    wait_for_unhealthy_canary(playground, name, "waiting for the controller").await;
    set_synced(1, "True").await;
    wait_for_phase(playground, name, Phase::Succeeded).await;
    apply(playground, &manifest("Node.js 20.x")).await;
    set_synced(2, "False").await;
    wait_for_unhealthy_canary(playground, name, "condition Synced is False").await;
    set_synced(2, "True").await;
    wait_for_phase(playground, name, Phase::Succeeded).await;
}

/// The application itself is managed by Flux, as is typical for objects kept in Git.
async fn rollout_continues_once_flux_ignores_field(playground: &Playground) {
    let kustomization = json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization",
                               "metadata": {"name": "apps", "namespace": "shop"}, "spec": {"prune": true}});
    let flux_labels = "{\"metadata\": {\"labels\": {\"kustomize.toolkit.fluxcd.io/name\": \"apps\", \"kustomize.toolkit.fluxcd.io/namespace\": \"shop\"}}}";
    for member in [CANARY, WEST] {
        let kubectl = member_kubectl(playground, member);
        kubectl.apply_server_side(&kustomization.to_string()).await.unwrap();
        kubectl
            .ok(&["patch", "application", "-n", "shop", "checkout", "--type=merge", "-p", flux_labels])
            .await
            .unwrap();
    }
    apply(playground, &revision("v3")).await;
    let message = wait_for_reason(playground, "git", "ManagedByGitOps").await.waiting_on.unwrap().message_with_steps();
    assert!(message.contains("\"/spec/source/targetRevision\""), "{message}");
    assert_eq!(revisions(playground).await, ["v2", "v2"], "no member is updated");
    let snippet = message.split("spec.ignore: ").nth(1).unwrap().split(" (Flux").next().unwrap();
    let patch = format!("spec: {{ignore: {snippet}}}");
    for member in [CANARY, WEST] {
        let kubectl = member_kubectl(playground, member);
        kubectl.ok(&["patch", "kustomization", "-n", "shop", "apps", "--type=merge", "-p", &patch]).await.unwrap();
    }
    wait_for_phase(playground, "git", Phase::Succeeded).await;
    assert_eq!(revisions(playground).await, ["v3", "v3"]);
}

/// Sets the images of a container and an init container, and leaves everything else as it was.
async fn images_roll_out_and_back(playground: &Playground, kind: Kind) {
    let (api_version, kind_name, name) = kind;
    let container = |name: &str| json!({"name": name, "image": format!("{name}:v1"), "args": [name]});
    let pod = json!({"restartPolicy": "Never", "containers": [container("proxy"), container("app")],
                     "initContainers": [container("setup")]});
    let (mut spec, mut path) = (json!({"template": {"spec": pod}}), "spec.template.spec");
    if kind == CRON_JOBS {
        spec = json!({"schedule": "0 3 29 2 *", "jobTemplate": {"spec": spec}});
        path = "spec.jobTemplate.spec.template.spec";
    }
    let metadata = json!({"namespace": "shop", "name": name});
    let object = json!({"apiVersion": api_version, "kind": kind_name, "metadata": metadata, "spec": spec});
    for member in [CANARY, WEST] {
        member_kubectl(playground, member).apply_server_side(&object.to_string()).await.unwrap();
    }
    let before = json!(specs(playground, kind, name).await).to_string();
    let expected = before.replace("app:v1", "app:v2").replace("setup:v1", "setup:v2");
    let target = format!("apiVersion: {api_version}, kind: {kind_name}");
    let check = format!("healthCheckExprs: [{{{target}, current: \"{path}.initContainers[0].image != 'bad'\"}}]");
    let with_change =
        |change: &str| rollout(name, &format!("{target}, namespace: shop, name: {name}, {change}"), &check);

    apply(playground, &with_change("images: {typo: 'app:v2'}")).await;
    let message = wait_for_reason(playground, name, "WorkloadMissing").await.waiting_on.unwrap().message_with_steps();
    assert!(message.contains("its containers are proxy, app, setup"), "{message}");
    apply(playground, &with_change("images: {app: 'app:v2', setup: 'setup:v2'}")).await;
    wait_for_phase(playground, name, Phase::Succeeded).await;
    assert_eq!(json!(specs(playground, kind, name).await).to_string(), expected);
    apply(playground, &with_change("images: {app: 'app:v3', setup: bad}").replace("Seconds: 60", "Seconds: 10")).await;
    wait_for_phase(playground, name, Phase::RolledBack).await;
    assert_eq!(json!(specs(playground, kind, name).await).to_string(), expected);
    if kind == CRON_JOBS {
        apply(playground, &with_change("set: [{path: spec.suspend, value: true}]")).await;
        let message = wait_for_reason(playground, name, "Rejected").await.waiting_on.unwrap().message_with_steps();
        assert!(message.contains("add cronjobs of batch to manifests.namespaced"), "{message}");
    }
}

async fn atomic_list_keeps_other_elements(playground: &Playground) {
    let workload = |tag: &str| {
        format!(
            "apiVersion: apps.kruise.io/v1alpha1, kind: CloneSet, namespace: shop, name: web, images: {{app: 'app:{tag}'}}"
        )
    };
    let check = "healthCheckExprs: [{apiVersion: apps.kruise.io/v1alpha1, kind: CloneSet, current: 'true'}]";
    apply(playground, &rollout("kruise", &workload("v2"), check)).await;
    wait_for_phase(playground, "kruise", Phase::Succeeded).await;
    let mut expected = clone_set()["spec"].clone();
    expected["template"]["spec"]["containers"][1]["image"] = "app:v2".into();
    for (member, spec) in specs(playground, CLONE_SETS, "web").await {
        assert_eq!(spec, expected, "{member}");
    }

    // Drift is detected even though no label links the object to the rollout.
    let kubectl = member_kubectl(playground, CANARY);
    let drift = r#"[{"op": "replace", "path": "/spec/template/spec/containers/1/image", "value": "app:v7"}]"#;
    kubectl.ok(&["patch", "cloneset", "-n", "shop", "web", "--type=json", "-p", drift]).await.unwrap();
    eventually("the image to be restored", || async {
        let all = specs(playground, CLONE_SETS, "web").await;
        Ok(if all[CANARY] == expected { Ok(()) } else { Err(all[CANARY].to_string()) })
    })
    .await;

    // Without a cost limit, this health check needs more than a GiB, and the pod runner kills the agent.
    let costly = check.replace("'true'", &format!("'size([[1]]{}) > 0'", ".map(x,[x,x,x,x])".repeat(11)));
    apply(playground, &rollout("kruise", &workload("v3"), &costly)).await;
    wait_for_status(playground, "kruise", "to report the cost limit", |status| {
        status.waiting_on.as_ref().is_some_and(|waiting| waiting.message.contains("exceeds the cost limit"))
    })
    .await;
}
