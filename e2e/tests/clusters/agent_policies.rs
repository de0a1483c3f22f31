//! The member chart's admission policies, checked with real tokens on an API server without controllers.

use e2e::control_plane::{ControlPlane, Role};
use e2e::harness::TestDir;
use e2e::objects::{secret, to_yaml};
use e2e::playground::{charts, samples};
use serde_json::{Value, json};

use crate::common::agent_token::Write::{Create, Delete, Patch, Update};
use crate::common::agent_token::{ASSIGNMENT_CRD, CRDS, StolenToken, apps, core, crd, harmful_metadata, named};
use crate::common::{assets, cluster};

const AGENT: &str = "rollout-agent";
/// Deliberately not the default.
const CONTROLLER: &str = "fleet";
const HUB_NAMESPACES: [&str; 3] = [CONTROLLER, "rollout-members", "rollout-enrollment"];
const IMAGES_ONLY: &str = "may only change container images";
const SYSTEM: &str = "may not change workloads in kube-system or its own namespace";

#[tokio::test(flavor = "multi_thread")]
async fn rule_47_agent_token_opens_only_what_the_values_name() {
    let dir = TestDir::new("agent-policies").unwrap();
    let cluster = cluster(&dir, "cluster", Role::Hub).await;
    create_fixtures(&cluster).await;
    default_values_allow_only_images(&cluster).await;
    namespaced_rule_opens_one_resource_in_one_namespace(&cluster).await;
    cluster_rule_excludes_protected_namespaces(&cluster).await;
    other_limits_remain_without_images_only(&cluster).await;
    cluster.stop().await;
}

/// Creates the sample workloads and an unready `StatefulSet` pod in each namespace, and two more pods in `shop`.
async fn create_fixtures(cluster: &ControlPlane) {
    let pod = |namespace: &str, name: &str, owner: &str| {
        let owners = json!([{"apiVersion": "apps/v1", "kind": owner, "name": "ledger", "uid": "1"}]);
        json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": containers(&["app"], "v1")},
               "metadata": {"namespace": namespace, "name": name, "ownerReferences": owners}})
    };
    let mut text = to_yaml([&json!(crds::member_crd())]).unwrap();
    for name in ["shop", "pay", "kube-system", AGENT].into_iter().chain(HUB_NAMESPACES) {
        let workloads = samples::workloads("v1").replace(": shop", &format!(": {name}"));
        let stuck = to_yaml([&pod(name, "stuck", "StatefulSet")]).unwrap();
        text = format!("{text}---\n{workloads}\n{stuck}");
    }
    let template = json!({"metadata": {"labels": {"app": "ordered"}},
        "spec": {"initContainers": containers(&["a", "b"], "v1"), "containers": containers(&["c"], "v1")}});
    let ordered = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": "shop", "name": "ordered"},
        "spec": {"selector": {"matchLabels": {"app": "ordered"}}, "template": template}});
    let tls = secret(AGENT, "cluster-agent-tls", &json!({}));
    let others = [pod("shop", "ready", "StatefulSet"), pod("shop", "job", "Job"), ordered, tls];
    let kubectl = cluster.kubectl();
    kubectl.apply_unvalidated(&(text + &to_yaml(&others).unwrap())).await.unwrap();
    let ready = r#"--patch={"status": {"conditions": [{"type": "Ready", "status": "True"}]}}"#;
    kubectl.ok(&["-n", "shop", "patch", "pod", "ready", "--subresource=status", ready]).await.unwrap();
}

fn containers(names: &[&str], tag: &str) -> Value {
    names.iter().map(|name| json!({"name": name, "image": format!("registry.example.com/any:{tag}")})).collect()
}

fn pod_patch(spec: &Value) -> Value {
    json!({"spec": {"template": {"spec": spec}}})
}

fn host_pid() -> Value {
    pod_patch(&json!({"hostPID": true}))
}

/// Installs the chart and checks the limits that hold for all values. Each installation has its own account, so the
/// policies of an earlier one cannot satisfy a check.
async fn install(cluster: &ControlPlane, account: &str, values: &Value) -> StolenToken {
    let mut flags = vec![format!("--set=namespace={AGENT},hub.namespace={CONTROLLER},serviceAccount.name={account}")];
    flags.extend(values.as_object().unwrap().iter().map(|(key, value)| format!("--set-json={key}={value}")));
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let manifests = charts::template(&assets().await, "rollout-member", &flags).await.unwrap();
    cluster.kubectl().apply_unvalidated(&manifests).await.unwrap();
    // A hub cannot reject the policies in a member's manifests that are applied to it by mistake.
    let mut mistaken = charts::render(&assets().await, "rollout-member", &[]).await.unwrap();
    mistaken.retain(|object| object["apiVersion"] == "admissionregistration.k8s.io/v1");
    cluster.kubectl().apply_unvalidated(&to_yaml(&mistaken).unwrap()).await.unwrap();

    let token = StolenToken::of(cluster, AGENT, account).await;
    token.assert_limited_to_own_state().await;
    for namespace in HUB_NAMESPACES {
        token.assert_denied(Delete(&core(namespace, "pods"), "stuck"), "reserved for the hub").await;
    }
    token.assert_denied(Delete(&core(AGENT, "pods"), "stuck"), SYSTEM).await;
    token
}

async fn default_values_allow_only_images(cluster: &ControlPlane) {
    let token = install(cluster, "defaults", &json!({})).await;
    let deployments = apps("shop", "deployments");
    token.assert_denied(Patch(&deployments, "checkout", host_pid()), IMAGES_ONLY).await;
    for (metadata, expected) in harmful_metadata() {
        token.assert_denied(Patch(&deployments, "checkout", json!({"metadata": metadata})), expected).await;
    }
    only_a_pod_canary_changes_the_pace_of_an_update(&token).await;
    let lists = |init: &[&str], main: &[&str]| {
        pod_patch(&json!({"initContainers": containers(init, "v2"), "containers": containers(main, "v2")}))
    };
    token.assert_allowed(Patch(&deployments, "ordered", lists(&["a", "b"], &["c"]))).await;
    token.assert_denied(Patch(&deployments, "ordered", lists(&["b", "a"], &["c"])), IMAGES_ONLY).await;
    token.assert_denied(Patch(&deployments, "ordered", lists(&["a"], &["b", "c"])), IMAGES_ONLY).await;
    for namespace in HUB_NAMESPACES {
        token
            .assert_denied(Patch(&apps(namespace, "deployments"), "checkout", json!({})), "reserved for the hub")
            .await;
    }

    let create = ["create", "cronjob", "-n", "shop", "report", "--image=report:v1", "--schedule=0 3 29 2 *"];
    cluster.kubectl().ok(&create).await.unwrap();
    let cron_jobs = "/apis/batch/v1/namespaces/shop/cronjobs";
    for spec in [
        json!({"schedule": "* * * * *"}),
        json!({"jobTemplate": host_pid()}),
        json!({"jobTemplate": {"metadata": {"labels": {"a": "b"}}}}),
        json!({"jobTemplate": {"spec": {"parallelism": 9}}}),
    ] {
        token.assert_denied(Patch(cron_jobs, "report", json!({"spec": spec})), IMAGES_ONLY).await;
    }

    let pods = core("shop", "pods");
    token.assert_allowed(Delete(&pods, "stuck")).await;
    for pod in ["ready", "job"] {
        token.assert_denied(Delete(&pods, pod), "only delete StatefulSet pods that are not ready").await;
    }
    token.assert_denied(Delete(&core("kube-system", "pods"), "stuck"), SYSTEM).await;

    let secrets = core(AGENT, "secrets");
    token.assert_allowed(Update(&secrets, named("cluster-agent-tls"))).await;
    for (mut metadata, expected) in harmful_metadata() {
        metadata["name"] = json!("cluster-agent-tls");
        token.assert_denied(Update(&secrets, json!({"metadata": metadata})), expected).await;
    }
    token.assert_denied(Create(CRDS, crd("other.example.com")), "not one of its own objects").await;
}

async fn only_a_pod_canary_changes_the_pace_of_an_update(token: &StolenToken) {
    let annotated =
        |spec: &Value| json!({"metadata": {"annotations": {"rollout.example.com/pod-canary": "{}"}}, "spec": spec});
    let deployments = apps("shop", "deployments");
    let strategy = json!({"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}});
    let held = json!({"strategy": strategy, "minReadySeconds": 1_000_000_000, "progressDeadlineSeconds": i32::MAX});
    token.assert_allowed(Patch(&deployments, "checkout", annotated(&held))).await;
    for patch in [
        json!({"spec": held}),
        json!({"spec": {"strategy": strategy}}),
        json!({"spec": {"minReadySeconds": 30}}),
        annotated(&json!({"strategy": {"type": "Recreate", "rollingUpdate": null}})),
        annotated(&json!({"strategy": {"rollingUpdate": {"maxUnavailable": "100%"}}})),
        annotated(&json!({"strategy": strategy, "replicas": 0})),
    ] {
        token.assert_denied(Patch(&deployments, "checkout", patch), IMAGES_ONLY).await;
    }

    let stateful_sets = apps("shop", "statefulsets");
    let partitioned = json!({"updateStrategy": {"rollingUpdate": {"partition": 1}}});
    token.assert_allowed(Patch(&stateful_sets, "ledger", annotated(&partitioned))).await;
    for patch in [
        json!({"spec": partitioned}),
        annotated(&json!({"updateStrategy": {"type": "OnDelete", "rollingUpdate": null}})),
        annotated(&json!({"replicas": 0})),
    ] {
        token.assert_denied(Patch(&stateful_sets, "ledger", patch), IMAGES_ONLY).await;
    }
}

async fn namespaced_rule_opens_one_resource_in_one_namespace(cluster: &ControlPlane) {
    let entry = |namespace: &str, group: &str, resource: &str| json!({"namespace": namespace, "rules": [{"apiGroups": [group], "resources": [resource]}]});
    let entries =
        [entry("shop", "", "configmaps"), entry("pay", "apps", "deployments"), entry("kube-system", "", "configmaps")];
    let token = install(cluster, "namespaced", &json!({"manifests.namespaced": entries})).await;
    token.assert_denied(Patch(&apps("shop", "daemonsets"), "edge", host_pid()), IMAGES_ONLY).await;
    token.assert_denied(Patch(&apps("shop", "deployments"), "checkout", host_pid()), IMAGES_ONLY).await;
    token.assert_denied(Patch(&apps("pay", "daemonsets"), "edge", host_pid()), IMAGES_ONLY).await;
    token.assert_denied(Patch(&apps("kube-system", "daemonsets"), "edge", json!({})), SYSTEM).await;
    token.assert_allowed(Patch(&apps("pay", "deployments"), "checkout", host_pid())).await;
    for namespace in ["shop", "kube-system"] {
        token.assert_allowed(Create(&core(namespace, "configmaps"), named("any"))).await;
    }
}

async fn cluster_rule_excludes_protected_namespaces(cluster: &ControlPlane) {
    let rules = json!([
        {"apiGroups": ["apps"], "resources": ["deployments"]},
        {"apiGroups": [""], "resources": ["configmaps", "namespaces", "serviceaccounts"]},
        {"apiGroups": ["apiextensions.k8s.io"], "resources": ["customresourcedefinitions"]},
    ]);
    let values = json!({"manifests.cluster.rules": rules, "workloads.namespaces": ["shop", "kube-system"]});
    let token = install(cluster, "cluster-wide", &values).await;
    token.assert_denied(Patch(&apps("shop", "daemonsets"), "edge", host_pid()), IMAGES_ONLY).await;
    token.assert_allowed(Patch(&apps("shop", "deployments"), "checkout", host_pid())).await;
    token.assert_allowed(Create(CRDS, crd("other.example.com"))).await;
    token.assert_allowed(Create("/api/v1/namespaces", named("new"))).await;
    token.assert_denied(Delete(CRDS, ASSIGNMENT_CRD), "may not delete its CRD").await;

    // Listing kube-system allows images there, and nothing else.
    let system = apps("kube-system", "deployments");
    token.assert_allowed(Patch(&system, "checkout", json!({}))).await;
    token.assert_denied(Patch(&system, "checkout", host_pid()), IMAGES_ONLY).await;
    token.assert_denied(Create(&core("kube-system", "configmaps"), named("any")), SYSTEM).await;
    let hub = HUB_NAMESPACES.map(|namespace| (namespace, "reserved for the hub"));
    for (namespace, expected) in [("kube-system", SYSTEM), (AGENT, SYSTEM)].into_iter().chain(hub) {
        token.assert_denied(Delete(&apps(namespace, "deployments"), "checkout"), expected).await;
        token.assert_denied(Create(&core(namespace, "serviceaccounts"), named("any")), expected).await;
        token.assert_denied(Patch("/api/v1/namespaces", namespace, json!({})), expected).await;
    }
}

async fn other_limits_remain_without_images_only(cluster: &ControlPlane) {
    let values = json!({"workloads.imagesOnly": false, "admission.ignoredMetadataKeys": ["example.com/injected"]});
    let token = install(cluster, "any-field", &values).await;
    let daemon_sets = apps("shop", "daemonsets");
    token.assert_allowed(Patch(&daemon_sets, "edge", host_pid())).await;
    let [(owners, expected), ..] = harmful_metadata();
    token.assert_denied(Patch(&daemon_sets, "edge", json!({"metadata": owners})), expected).await;
    token.assert_denied(Patch(&apps("kube-system", "daemonsets"), "edge", json!({})), SYSTEM).await;
    let injected = json!({"metadata": {"name": "cluster-agent-fences", "labels": {"example.com/injected": "true"}}});
    token.assert_allowed(Create(&core(AGENT, "configmaps"), injected)).await;
}

#[tokio::test]
async fn member_chart_rejects_hub_namespaces_and_open_ended_rules() {
    let assets = assets().await;
    let reserved = "is reserved for the hub's components";
    for (value, expected) in [
        ("--set=hub.namespace=rollout-system", reserved),
        ("--set=namespace=rollout-members", reserved),
        ("--set=namespace=rollout-agent,workloads.namespaces={rollout-system}", reserved),
        (
            r#"--set-json=manifests.namespaced=[{"namespace": "rollout-enrollment", "rules": [{"apiGroups": [""], "resources": ["pods"]}]}]"#,
            reserved,
        ),
        (r#"--set-json=manifests.cluster.rules=[{"apiGroups": ["apps"], "resources": ["*"]}]"#, "schema"),
        (r#"--set-json=manifests.cluster.rules=[{"apiGroups": ["*"], "resources": ["pods"]}]"#, "schema"),
        (
            r#"--set-json=manifests.cluster.rules=[{"apiGroups": [""], "resources": ["pods"], "resourceNames": ["a"]}]"#,
            "schema",
        ),
    ] {
        let error = charts::template(&assets, "rollout-member", &[value]).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{value}: {error}");
    }
}
