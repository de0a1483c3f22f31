//! The command `enroll --hosted`: a cluster joins in which nothing of ours runs.
//!
//! The cluster gets the agent's account with its rights, and a token of it that doesn't end. The hub gets a kubeconfig with
//! that token, in a Secret that only hosts read, and a `MemberCluster` that names it.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use crds::{ConnectionType, HOSTS_NAMESPACE, KUBECONFIG_KEY, KUBECONFIG_LABEL, KubeconfigSecret, KubeconfigSource};
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use people::{FIELD_MANAGER, Hub, answer};
use serde_json::{Value, json};

use crate::arguments::{Connection, Newcomer};
use crate::enroll::{AGENT, apply, other_manager};
use crate::kubectl::{MISSING, kubectl, printed};

/// Account of the agent, and the Secret with its token.
const ACCOUNT: &str = "cluster-agent";
const TOKEN: &str = "cluster-agent-hosted";
/// The template by which kubectl prints it, once it is there.
const TEMPLATE: &str = "--output=go-template={{with .data}}{{base64decode .token}}{{end}}";
/// The number of attempts to read the token, a second apart: the cluster's controllers make it at once.
const ATTEMPTS: usize = 30;

/// Brings account, kubeconfig and token to where they belong; returns the connection for the `MemberCluster`.
pub(crate) async fn prepare(hub: &Hub, member: &Connection, newcomer: &Newcomer) -> Result<crds::Connection> {
    let Newcomer { name, namespace, .. } = newcomer;
    let cluster = address(member).await?;
    if let Some(manager) = other_manager(member, namespace).await? {
        bail!("{name} has an agent that is managed by {manager}, whose rights would be overwritten: remove it first");
    }
    apply(member, &account(namespace)?).await?;
    let kubeconfig = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": name,
        "contexts": [{"name": name, "context": {"cluster": name, "user": ACCOUNT}}],
        "clusters": [{"name": name, "cluster": cluster}],
        "users": [{"name": ACCOUNT, "user": {"token": token(member, namespace).await?}}],
    });
    let secret = format!("{name}-kubeconfig");
    let object = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": secret, "labels": {KUBECONFIG_LABEL: "true"}},
        "stringData": {KUBECONFIG_KEY: kubeconfig.to_string()},
    });
    let secrets: Api<Secret> = Api::namespaced(hub.client(), HOSTS_NAMESPACE);
    let (parameters, patch) = (PatchParams::apply(FIELD_MANAGER).force(), Patch::Apply(object));
    answer(secrets.patch(&secret, &parameters, &patch)).await.with_context(|| {
        format!("to let hosts look after a cluster you need create and patch of secrets in namespace {HOSTS_NAMESPACE}")
    })?;
    let secret_ref = KubeconfigSecret { name: secret, key: KubeconfigSecret::default_key() };
    let kubeconfig = Some(KubeconfigSource { secret_ref });
    Ok(crds::Connection { connection_type: ConnectionType::Kubeconfig, kubeconfig, endpoint: None })
}

/// The cluster's entry in the user's kubeconfig, with the files that it names embedded.
async fn address(member: &Connection) -> Result<Value> {
    let output = kubectl(member).args(["config", "view", "--raw", "--flatten", "--minify", "--output=json"]).output();
    let output = output.await.context(MISSING)?;
    let text = printed(&output).map_err(|words| anyhow!("your kubeconfig can't be read: {words}"))?;
    let kubeconfig: Value = serde_json::from_slice(text).context("kubectl prints a kubeconfig that can't be read")?;
    let cluster = kubeconfig["clusters"][0]["cluster"].clone();
    if let Some(proxy) = cluster.get("proxy-url") {
        bail!(
            "your way to the cluster goes through a proxy ({proxy}), and hosts support no proxy: give it an agent instead"
        );
    }
    Ok(cluster)
}

/// The agent's account with its rights, without what would run, and a Secret that gets its token.
fn account(namespace: &str) -> Result<String> {
    let text = AGENT.replace("rollout-system", namespace);
    let mut objects: Vec<Value> = crds::yaml::documents(&text).context("the agent's manifests can't be read")?;
    objects.retain(|object| !["DaemonSet", "Service"].iter().any(|kind| object["kind"] == *kind));
    objects.push(json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "type": "kubernetes.io/service-account-token",
        "metadata": {
            "name": TOKEN,
            "namespace": namespace,
            "annotations": {"kubernetes.io/service-account.name": ACCOUNT},
        },
    }));
    let texts: Result<Vec<String>, _> = objects.iter().map(crds::yaml::to_string).collect();
    Ok(texts.context("the agent's manifests can't be written")?.join("---\n"))
}

async fn token(member: &Connection, namespace: &str) -> Result<String> {
    for _ in 0..ATTEMPTS {
        let get = ["--namespace", namespace, "get", "secret", TOKEN, TEMPLATE];
        let output = kubectl(member).args(get).output().await.context(MISSING)?;
        let token = printed(&output).map_err(|words| anyhow!("the token can't be read: {words}"))?;
        if !token.is_empty() {
            return String::from_utf8(token.to_vec()).context("the token is no text");
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    bail!("the cluster makes no token for Secret {namespace}/{TOKEN}: is its controller manager running?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hosted_cluster_gets_an_account_and_nothing_that_runs() {
        let text = account("elsewhere").unwrap();
        let objects: Vec<Value> = crds::yaml::documents(&text).unwrap();
        let kinds: Vec<&str> = objects.iter().filter_map(|object| object["kind"].as_str()).collect();
        assert!(kinds.contains(&"ServiceAccount") && kinds.contains(&"ClusterRoleBinding"), "{kinds:?}");
        assert!(!kinds.iter().any(|kind| ["DaemonSet", "Service"].contains(kind)), "{kinds:?}");
        assert_eq!(objects.last().unwrap()["metadata"]["namespace"], "elsewhere");
    }
}
