//! An agentless member whose kubeconfig belongs to an administrator, as those from Cluster API and Argo CD usually do.
//! RBAC then restricts nothing, so only the remote agent's policy stands between a rollout and the cluster.

use crds::Phase;
use e2e::playground::{Options, Playground};
use serde_json::{Value, json};

use super::SECRET;
use crate::common::{
    apply, assert_contains_all, kubectl_on, member_kubectl, rollout_of, wait_for_output, wait_for_reason, wait_for_run,
};

const RBAC: &str = "rbac.authorization.k8s.io";

/// Enables the kinds that these tests use.
pub fn with_manifests(options: Options) -> Options {
    let shop = json!([{"apiGroups": [RBAC], "resources": ["roles", "rolebindings"]}]);
    let cluster = json!([
        {"apiGroups": [""], "resources": ["configmaps", "namespaces"]},
        {"apiGroups": ["apps"], "resources": ["deployments"]},
    ]);
    Options {
        cluster_manifests: cluster,
        analysis_jobs: json!({"enabled": true}),
        ..options.with_manifests("shop", shop)
    }
}

pub async fn admin_kubeconfig_gives_rollouts_only_what_the_values_name(playground: &Playground) {
    let limited = std::fs::read_to_string(playground.member_kubeconfig(SECRET).unwrap()).unwrap();
    let admin = kubectl_on(playground, SECRET, &["config", "view", "--raw", "--flatten", "--minify"]).await;
    store_kubeconfig(playground, &admin).await;
    allowed_objects_are_applied_and_forged_state_is_ignored(playground).await;
    tokio::join!(
        everything_else_is_rejected(playground),
        Box::pin(crate::job_analysis::remote_agent_runs_jobs(playground, SECRET))
    );
    store_kubeconfig(playground, &limited).await;
}

pub(super) async fn store_kubeconfig(playground: &Playground, kubeconfig: &str) {
    let (secret, patch) =
        (format!("{SECRET}-kubeconfig"), json!({"stringData": {"kubeconfig": kubeconfig}}).to_string());
    let arguments = ["patch", "secret", "-n", "rollout-members", &secret, "--type=merge", "-p", &patch];
    playground.kubectl().ok(&arguments).await.unwrap();
}

async fn roll_out(playground: &Playground, name: &str, payload: &str) {
    let strategy = "{canary: {steps: [{setWeight: 100}], soak: 0}}";
    apply(playground, &rollout_of(name, &format!("targetClusters: [{SECRET}]"), payload, strategy)).await;
}

fn manifests(objects: &[Value]) -> String {
    format!("manifests: {}", json!(objects))
}

fn config_map(namespace: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": namespace, "name": "settings"}})
}

fn role(name: &str, resource: &str) -> Value {
    json!({"apiVersion": format!("{RBAC}/v1"), "kind": "Role", "metadata": {"namespace": "shop", "name": name},
           "rules": [{"apiGroups": [""], "resources": [resource], "verbs": ["get"]}]})
}

fn binding(kind: &str, role: &str) -> Value {
    json!({"apiVersion": format!("{RBAC}/v1"), "kind": "RoleBinding", "metadata": {"namespace": "shop", "name": role},
           "roleRef": {"apiGroup": RBAC, "kind": kind, "name": role},
           "subjects": [{"kind": "ServiceAccount", "namespace": "shop", "name": "default"}]})
}

/// The stored state lists the objects to prune and to restore. An entry for `kube-system` must have no effect.
async fn allowed_objects_are_applied_and_forged_state_is_ignored(playground: &Playground) {
    let objects = [role("reader", "configmaps"), binding("Role", "reader"), config_map("shop")];
    roll_out(playground, "allowed", &manifests(&objects)).await;
    wait_for_run(playground, "allowed", 1, Phase::Succeeded).await;

    let kubectl = member_kubectl(playground, SECRET);
    let create = ["create", "configmap", "settings", "-n", "kube-system", "-o", "jsonpath={.metadata.uid}"];
    let uid = kubectl.ok(&create).await.unwrap();
    let stored = ["configmap", "cluster-agent-manifests-allowed", "-n", "rollout-system"];
    let text = kubectl.ok(&[&["get"], &stored[..], &["-o", "jsonpath={.data.state}"]].concat()).await.unwrap();
    let mut state: Value = serde_json::from_str(&text).unwrap();
    let object = crds::Manifest(config_map("kube-system")).object();
    state["inventory"].as_array_mut().unwrap().push(json!({"object": object, "uid": uid, "created": true}));
    let patch = json!({"data": {"state": state.to_string()}}).to_string();
    kubectl.ok(&[&["patch"], &stored[..], &["--type=merge", "-p", &patch]].concat()).await.unwrap();

    roll_out(playground, "allowed", &manifests(&objects[..2])).await;
    wait_for_run(playground, "allowed", 2, Phase::Succeeded).await;
    let remaining =
        ["get", "configmaps", "-A", "--field-selector=metadata.name=settings", "-o", "jsonpath={..namespace}"];
    wait_for_output(&kubectl, &remaining, "kube-system").await;
}

async fn everything_else_is_rejected(playground: &Playground) {
    let kubectl = member_kubectl(playground, SECRET);
    kubectl.ok(&["create", "deployment", "dns", "-n", "kube-system", "--image=dns:v1", "--replicas=0"]).await.unwrap();
    let dns = "workload: {kind: Deployment, namespace: kube-system, name: dns, \
               set: [{path: spec.template.spec.hostPID, value: true}]}";
    let label = r#"workload: {apiVersion: v1, kind: Namespace, name: shop,
                   set: [{path: 'metadata.labels["pod-security.kubernetes.io/enforce"]', value: privileged}]}"#;
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"namespace": "shop", "name": "a"}});
    let escalation = ".rbacEscalation in the hub";
    let cases = [
        ("bind-admin", manifests(&[binding("ClusterRole", "cluster-admin")]), escalation),
        ("bind-future", manifests(&[binding("Role", "future")]), escalation),
        ("read-secrets", manifests(&[role("secrets", "secrets")]), escalation),
        ("other-kind", manifests(&[account]), "serviceaccounts (namespace shop)"),
        ("hub-namespace", manifests(&[config_map("rollout-members")]), "reserved for the hub"),
        ("system", dns.to_owned(), "remoteAgents.manifests.namespaced for namespace 'kube-system'"),
        ("pod-security", label.to_owned(), "remoteAgents.manifests.podSecurityLabels"),
    ];
    for (name, payload, _) in &cases {
        roll_out(playground, name, payload).await;
    }
    for (name, _, expected) in cases {
        let waiting = wait_for_reason(playground, name, "Rejected").await.waiting_on.unwrap();
        assert_contains_all(&waiting.message, &[expected]);
    }
    let bindings =
        kubectl.ok(&["get", "rolebinding/cluster-admin", "role/secrets", "-n", "shop", "--ignore-not-found"]);
    assert_eq!(bindings.await.unwrap(), "");
    let host_pid = ["get", "deployment", "dns", "-n", "kube-system", "-o", "jsonpath={.spec.template.spec.hostPID}"];
    assert_eq!(kubectl.ok(&host_pid).await.unwrap(), "");
}
