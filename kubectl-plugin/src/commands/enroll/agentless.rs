//! `enroll --agentless`: adds a cluster that runs no agent.
//!
//! The member cluster gets the agent's `ServiceAccount`, its RBAC rules and a long-lived token. The hub gets a
//! kubeconfig with that token, in a Secret that only remote agents can read, and a `MemberCluster` that refers to the
//! Secret.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use crds::{
    AGENT_EXTENSION, ConnectionType, KUBECONFIG_KEY, KUBECONFIG_LABEL, KubeconfigSecret, KubeconfigSource,
    REMOTE_AGENT_NAMESPACE,
};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use rollout_client::{FIELD_MANAGER, HubClient, with_timeout};
use serde_json::{Value, json};

use super::agent::apply_manifests;
use super::takeover::{NameHolder, check_secret};
use crate::arguments::Connection;
use crate::kubectl::{KUBECTL_NOT_FOUND, check_output, kubectl};

/// Names of the agent's `ServiceAccount` and of its token Secret.
const ACCOUNT: &str = "cluster-agent";
const TOKEN_SECRET: &str = "cluster-agent-remote";
/// The kubectl output template that prints the token once it exists.
const TOKEN_TEMPLATE: &str = "--output=go-template={{with .data}}{{base64decode .token}}{{end}}";
/// Attempts to read the token, one second apart. The token controller normally populates it immediately.
const MAX_ATTEMPTS: usize = 30;

/// Creates the `ServiceAccount` in the member and the kubeconfig Secret on the hub. Returns the connection for the
/// `MemberCluster`.
pub(super) async fn prepare(
    hub: &HubClient,
    member_access: &Connection,
    name: &str,
    holder: NameHolder,
    namespace: &str,
    agent_objects: Vec<Value>,
) -> Result<crds::Connection> {
    let cluster = cluster_entry(member_access).await?;
    let secret_name = format!("{name}-kubeconfig");
    check_secret(hub, name, holder, &secret_name, &cluster).await?;
    apply_manifests(member_access, &account_manifests(namespace, agent_objects)?).await?;
    let extension = json!({"name": AGENT_EXTENSION, "extension": {"namespace": namespace}});
    let kubeconfig = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": name,
        "contexts": [{"name": name, "context": {"cluster": name, "user": ACCOUNT, "extensions": [extension]}}],
        "clusters": [{"name": name, "cluster": cluster}],
        "users": [{"name": ACCOUNT, "user": {"token": wait_for_token(member_access, namespace).await?}}],
    });
    let object = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": secret_name, "labels": {KUBECONFIG_LABEL: "true"}},
        "stringData": {KUBECONFIG_KEY: kubeconfig.to_string()},
    });
    let secrets: Api<Secret> = Api::namespaced(hub.client(), REMOTE_AGENT_NAMESPACE);
    let parameters = PatchParams::apply(FIELD_MANAGER).force();
    let patch = Patch::Apply(object);
    with_timeout(secrets.patch(&secret_name, &parameters, &patch)).await.with_context(|| {
        format!(
            "enrolling an agentless cluster requires create and patch on secrets in namespace {REMOTE_AGENT_NAMESPACE}"
        )
    })?;
    let secret_ref = KubeconfigSecret { name: secret_name, key: KubeconfigSecret::default_key() };
    let kubeconfig = Some(KubeconfigSource { secret_ref });
    Ok(crds::Connection { connection_type: ConnectionType::Kubeconfig, kubeconfig, endpoint: None })
}

/// Returns the cluster entry from the user's kubeconfig, with referenced files embedded.
async fn cluster_entry(member_access: &Connection) -> Result<Value> {
    let output =
        kubectl(member_access).args(["config", "view", "--raw", "--flatten", "--minify", "--output=json"]).output();
    let output = output.await.context(KUBECTL_NOT_FOUND)?;
    let text = check_output(&output).map_err(|stderr| anyhow!("failed to read the kubeconfig: {stderr}"))?;
    let kubeconfig: Value =
        serde_json::from_slice(text).context("failed to parse the output of kubectl config view")?;
    let cluster = kubeconfig["clusters"][0]["cluster"].clone();
    if cluster.get("proxy-url").is_some() {
        bail!(
            "the kubeconfig has a proxy-url, which is not allowed in a Secret; enroll the cluster with an agent instead"
        );
    }
    Ok(cluster)
}

/// Renders the agent's `ServiceAccount`, RBAC rules and token Secret, without any workload. The rules for Secrets are
/// left out, because a remote agent stores no certificate in the member.
fn account_manifests(namespace: &str, mut objects: Vec<Value>) -> Result<String> {
    let own = objects.iter_mut().filter(|object| object["metadata"]["name"] == ACCOUNT);
    for rules in own.filter_map(|object| object.get_mut("rules")?.as_array_mut()) {
        rules.retain(|rule| rule["resources"] != json!(["secrets"]));
    }
    objects.retain(|object| !["DaemonSet", "Service"].iter().any(|kind| object["kind"] == *kind));
    objects.push(json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "type": "kubernetes.io/service-account-token",
        "metadata": {
            "name": TOKEN_SECRET,
            "namespace": namespace,
            "annotations": {"kubernetes.io/service-account.name": ACCOUNT},
        },
    }));
    let documents: Result<Vec<String>, _> = objects.iter().map(crds::yaml::to_string).collect();
    Ok(documents.context("failed to serialize the agent manifests")?.join("---\n"))
}

async fn wait_for_token(member_access: &Connection, namespace: &str) -> Result<String> {
    for _ in 0..MAX_ATTEMPTS {
        let get_arguments = ["--namespace", namespace, "get", "secret", TOKEN_SECRET, TOKEN_TEMPLATE];
        let output = kubectl(member_access).args(get_arguments).output().await.context(KUBECTL_NOT_FOUND)?;
        let token =
            check_output(&output).map_err(|stderr| anyhow!("failed to read the ServiceAccount token: {stderr}"))?;
        if !token.is_empty() {
            return String::from_utf8(token.to_vec()).context("the ServiceAccount token is not valid UTF-8");
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    bail!(
        "timed out waiting for a token in Secret {namespace}/{TOKEN_SECRET}; check that kube-controller-manager is running"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::enroll::chart::default_objects;

    #[test]
    fn agentless_cluster_gets_an_account_but_no_workload() {
        let text = account_manifests("elsewhere", default_objects("elsewhere")).unwrap();
        let objects: Vec<Value> = crds::yaml::documents(&text).unwrap();
        let kinds: Vec<&str> = objects.iter().filter_map(|object| object["kind"].as_str()).collect();
        assert!(kinds.contains(&"ServiceAccount") && kinds.contains(&"ClusterRoleBinding"), "{kinds:?}");
        assert!(!kinds.iter().any(|kind| ["DaemonSet", "Service"].contains(kind)), "{kinds:?}");
        let rules: Vec<String> = objects.iter().filter_map(|object| Some(object.get("rules")?.to_string())).collect();
        assert!(!rules.concat().contains("secrets"), "{rules:?}");
        assert_eq!(objects.last().unwrap()["metadata"]["namespace"], "elsewhere");
    }
}
