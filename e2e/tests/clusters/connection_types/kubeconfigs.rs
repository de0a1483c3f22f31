//! Kubeconfigs as distributions write them, and errors that block a member.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crds::Phase;
use e2e::playground::Playground;
use serde_json::{Value, json};

use super::{DIRECTORY, SECRET, STREAM, wait_for_condition};
use crate::common::{
    apply, assert_contains_all, assert_fails, eventually, kubectl_on, member_kubectl, members_with, rollout,
    rollout_of, wait_for_output, wait_for_reason, wait_for_run, wait_for_status,
};

/// A key with `EC PARAMETERS`, and a self-signed X.509 v1 certificate for the group `system:masters`.
const V1_IDENTITY: &str = include_str!("../../../../libs/kubeconfig/tests/fixtures/sec1.pem");

/// Replaces the members [`DIRECTORY`] and [`SECRET`].
pub async fn kubeconfigs_work_or_show_their_error(playground: &Playground) {
    tokio::join!(
        enroll_keeps_the_member_of_another_cluster(playground),
        enroll_keeps_the_agent_of_another_member(playground),
        credentials_are_not_sent_without_tls(playground)
    );
    tokio::join!(files_with_one_context_name_are_two_members(playground), missing_permission_is_shown(playground));
}

/// kube-rs/kube#1593: a context for `kubectl proxy` has a user whose credentials the API server rejects.
async fn credentials_are_not_sent_without_tls(playground: &Playground) {
    let (_proxy, line) = playground.kubectl().start(&["proxy", "--port=0"]).await.unwrap();
    let server = format!("http://{}", line.rsplit(' ').next().unwrap());
    let text = json!({
        "clusters": [{"name": "proxy", "cluster": {"server": server, "insecure-skip-tls-verify": true}}],
        "users": [{"name": "proxy", "user": {"username": "a", "password": "a"}}],
        "contexts": [{"name": "proxy", "context": {"cluster": "proxy", "user": "proxy"}}],
        "current-context": "proxy",
    });
    let file = playground.dir().join("kubectl-proxy.yaml");
    std::fs::write(&file, text.to_string()).unwrap();
    playground.plugin().ok(&["get", "--kubeconfig", file.to_str().unwrap()]).await.unwrap();
}

/// karmada-io/karmada#4579: to rename a member, its cluster is joined again under the new name.
async fn enroll_keeps_the_agent_of_another_member(playground: &Playground) {
    let same = playground.member(STREAM).unwrap().kubeconfig().to_str().unwrap();
    let output =
        playground.plugin().run(&["enroll", "renamed", "--agentless", "--wait=0", "--member-kubeconfig", same]).await;
    assert_fails(&output.unwrap(), &["nothing was changed", &format!("kubectl delete membercluster {STREAM}")]);
}

/// karmada-io/karmada#6229: a new cluster is joined under the name of an existing member.
async fn enroll_keeps_the_member_of_another_cluster(playground: &Playground) {
    let other = playground.member(DIRECTORY).unwrap().kubeconfig().to_str().unwrap();
    let output =
        playground.plugin().run(&["enroll", SECRET, "--agentless", "--wait=0", "--member-kubeconfig", other]).await;
    assert_fails(&output.unwrap(), &["nothing was changed", "rebind"]);
}

/// Makes an API server trust [`V1_IDENTITY`], and returns a kubeconfig with it in which every name is `default`.
async fn k3s_kubeconfig(plane: &e2e::control_plane::ControlPlane, scratch: &std::path::Path) -> String {
    let (server, identity) = (plane.server(), STANDARD.encode(V1_IDENTITY));
    let trusted = plane.kubeconfig().with_file_name("tls").join("ca.crt");
    std::fs::write(trusted, format!("{}{}", server.ca, &V1_IDENTITY[V1_IDENTITY.find("-----BEGIN CERT").unwrap()..]))
        .unwrap();
    let cluster = json!({"server": server.url, "tls-server-name": "kubernetes.default.svc",
                         "certificate-authority-data": STANDARD.encode(&server.ca)});
    let text = json!({
        "clusters": [{"name": "default", "cluster": cluster}],
        "users": [{"name": "default", "user": {"client-certificate-data": identity, "client-key-data": identity}}],
        "contexts": [{"name": "default", "context": {"cluster": "default", "user": "default"}}],
        "current-context": "default",
    });
    std::fs::write(scratch, text.to_string()).unwrap();
    let list = ["--kubeconfig", scratch.to_str().unwrap(), "get", "namespace", "default"];
    eventually("kubectl to be accepted", || async {
        Ok(plane.kubectl().ok(&list).await.map_err(|error| error.to_string()))
    })
    .await;
    text.to_string()
}

async fn files_with_one_context_name_are_two_members(playground: &Playground) {
    let (dir, scratch) = (playground.kubeconfig_dir(), playground.dir().join("k3s.yaml"));
    let first = k3s_kubeconfig(playground.member(DIRECTORY).unwrap(), &scratch).await;
    let second = k3s_kubeconfig(playground.member(SECRET).unwrap(), &scratch).await;
    k3s_kubeconfig(playground.hub(), &scratch).await;
    playground.plugin().ok(&["get", "--kubeconfig", scratch.to_str().unwrap()]).await.unwrap();

    std::fs::remove_file(dir.join("clusters.yaml")).unwrap();
    std::fs::write(dir.join("store-20.yaml"), &first).unwrap();
    wait_for_condition(playground, DIRECTORY, "Listed", "False").await;
    playground.kubectl().ok(&["delete", "membercluster", DIRECTORY, SECRET]).await.unwrap();
    let wrong_ca = second.replace(
        &STANDARD.encode(&playground.member(SECRET).unwrap().server().ca),
        &STANDARD.encode(playground.ca().certificate()),
    );
    std::fs::write(dir.join("store-10.yaml"), wrong_ca).unwrap();
    let message = wait_for_condition(playground, "store-10", "Blocked", "True").await;
    assert_contains_all(&message, &["not signed by the configured certificate authority"]);

    std::fs::write(dir.join("store-10.yaml"), &second).unwrap();
    wait_for_condition(playground, "store-10", "Reachable", "True").await;
    // The second cluster moves to a new file, and the first one to the file that it leaves.
    std::fs::rename(dir.join("store-10.yaml"), dir.join("store-30.yaml")).unwrap();
    std::fs::rename(dir.join("store-20.yaml"), dir.join("store-10.yaml")).unwrap();
    let origins = r"jsonpath={.items[*].metadata.annotations.rollout\.example\.com/origin}";
    let expected = "Context store-30.yaml/default Context store-10.yaml/default";
    wait_for_output(&playground.kubectl(), &["get", "membercluster", "store-10", "store-20", "-o", origins], expected)
        .await;
    let image = "registry.example.com/checkout:store-20";
    let strategy = "{canary: {steps: [{setWeight: 100}], soak: 0}}";
    apply(playground, &rollout("store", "targetClusters: [store-20]", image, strategy)).await;
    wait_for_run(playground, "store", 1, Phase::Succeeded).await;
    assert_eq!(members_with(playground, image).await, [DIRECTORY]);
    wait_until_unblocked(playground, "store-10").await;
}

/// The agent can reach the hub, but cannot store an assignment, and so has nothing to report on.
async fn missing_permission_is_shown(playground: &Playground) {
    let role: Value = serde_json::from_str(
        &kubectl_on(playground, STREAM, &["get", "clusterrole", "cluster-agent", "-o=json"]).await,
    )
    .unwrap();
    let set_rules = async |rules: &Value| {
        let patch = json!({"rules": rules}).to_string();
        member_kubectl(playground, STREAM)
            .ok(&["patch", "clusterrole", "cluster-agent", "--type=merge", "-p", &patch])
            .await
            .unwrap();
    };
    let mut reduced = role["rules"].clone();
    for rule in reduced.as_array_mut().unwrap().iter_mut().filter(|rule| rule["resources"][0] == "rolloutassignments") {
        rule["verbs"] = json!(["get", "list", "watch", "update"]);
    }
    set_rules(&reduced).await;
    let payload = "workload: {kind: Deployment, namespace: shop, name: absent, images: {app: 'app:v2'}}";
    let strategy = "{canary: {steps: [{setWeight: 100}]}}";
    apply(playground, &rollout_of("blocked", &format!("targetClusters: [{STREAM}]"), payload, strategy)).await;
    let message = wait_for_condition(playground, STREAM, "Blocked", "True").await;
    assert_contains_all(&message, &["forbidden", "rolloutassignments"]);
    wait_for_status(playground, "blocked", "to show the agent's error", |status| {
        status.waiting_on.as_ref().is_some_and(|waiting| waiting.message.contains("forbidden"))
    })
    .await;
    set_rules(&role["rules"]).await;
    wait_for_reason(playground, "blocked", "WorkloadMissing").await;
    wait_until_unblocked(playground, STREAM).await;
}

async fn wait_until_unblocked(playground: &Playground, member: &str) {
    let message = r#"jsonpath={.status.conditions[?(@.type=="Blocked")].message}"#;
    wait_for_output(&playground.kubectl(), &["get", "membercluster", member, "-o", message], "").await;
}
