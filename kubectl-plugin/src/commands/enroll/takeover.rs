//! Keeps `enroll` from giving the name or the Secret of one cluster to another. Two kubeconfigs often have the same
//! context name, so a wrong `--member-context` is easy to miss.

use anyhow::{Context as _, Result, bail};
use crds::{
    BINDING_ANNOTATION, Binding, FENCES_CONFIG_MAP, FENCES_KEY, KUBECONFIG_KEY, MemberCluster, REMOTE_AGENT_NAMESPACE,
};
use k8s_openapi::api::core::v1::Secret;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use rollout_client::{HubClient, with_timeout};
use serde_json::Value;

use crate::arguments::Connection;
use crate::kubectl::{KUBECTL_NOT_FOUND, check_output, kubectl};
use crate::output::sanitize_line;

/// The maximum size of a Secret, in bytes.
const MAX_SECRET_BYTES: usize = 1024 * 1024;

/// What is known about the cluster that has a name now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NameHolder {
    /// The name is free, or belongs to the cluster that is enrolled.
    NoOtherCluster,
    /// A member has the name, but one of the two cluster IDs is unknown.
    Unknown,
}

/// Returns the cluster's ID, which is empty if the user may not read it.
pub(super) async fn read_cluster_id(member_access: &Connection) -> Result<String> {
    let get = ["namespace", "kube-system", "--output=jsonpath={.metadata.uid}"];
    Ok(sanitize_line(&get_if_permitted(member_access, &get).await?))
}

/// Fails if the member `name` is bound to another cluster than the one with the ID `actual`, or if the agent in that
/// cluster's `namespace` serves another member.
pub(super) async fn check_name(
    hub: &HubClient,
    member_access: &Connection,
    name: &str,
    namespace: &str,
    actual: &str,
) -> Result<NameHolder> {
    let bound = find_bound_id(hub, name).await?;
    if !actual.is_empty() && bound.as_deref().is_none_or(str::is_empty) {
        check_owner(hub, member_access, namespace, actual).await?;
    }
    let Some(bound) = bound else { return Ok(NameHolder::NoOtherCluster) };
    if bound.is_empty() || actual.is_empty() {
        return Ok(NameHolder::Unknown);
    }
    if bound != actual {
        bail!(
            "member {name} is cluster ID {}, but the kubeconfig leads to cluster ID {actual}; nothing was changed. Choose \
            another name. If the cluster was rebuilt, first run: {}",
            sanitize_line(&bound),
            crds::command!("kubectl clusterrollout rebind {name} --cluster-id {actual}", name, actual)
        );
    }
    Ok(NameHolder::NoOtherCluster)
}

/// Fails if a member manages the cluster, because enrolling would replace that member's agent or its permissions. The ID
/// alone does not show that, since clones share it.
async fn check_owner(hub: &HubClient, member_access: &Connection, namespace: &str, cluster_id: &str) -> Result<()> {
    if let Some(owner) = find_owner(member_access, namespace).await?
        && find_bound_id(hub, &owner).await?.as_deref() == Some(cluster_id)
    {
        bail!(
            "the cluster is already member {owner} (cluster ID {cluster_id}); nothing was changed. If it is a clone of that \
            member, first delete ConfigMap {namespace}/{FENCES_CONFIG_MAP} in the clone. To rename the member, first run: \
            {}",
            crds::command!("kubectl delete membercluster {owner}", owner)
        );
    }
    Ok(())
}

/// Returns the member for which an agent last worked in the cluster's `namespace`, if that is known.
pub(super) async fn find_owner(member_access: &Connection, namespace: &str) -> Result<Option<String>> {
    let template = format!("--output=go-template={{{{index .data \"{FENCES_KEY}\"}}}}");
    let get = ["configmap", FENCES_CONFIG_MAP, "--namespace", namespace, template.as_str()];
    let fences: Value = serde_json::from_str(&get_if_permitted(member_access, &get).await?).unwrap_or_default();
    Ok(fences["owner"]["member"].as_str().filter(|owner| crds::is_dns_label(owner)).map(str::to_owned))
}

/// Returns the cluster ID of a member, which is empty if the member is unbound, or `None` if there is no such member.
async fn find_bound_id(hub: &HubClient, name: &str) -> Result<Option<String>> {
    let Some(member) = with_timeout(Api::<MemberCluster>::all(hub.client()).get_opt(name)).await? else {
        return Ok(None);
    };
    // `rebind` writes the annotation, and the status follows.
    let requested =
        member.annotations().get(BINDING_ANNOTATION).and_then(|value| Binding::from_annotation(name, value));
    Ok(Some(requested.map(|(binding, _)| binding.cluster_id).or_else(|| member.status?.cluster_id).unwrap_or_default()))
}

/// Returns the output of `kubectl get`, which is empty on failure. `--no-agent` requires no permission to read.
async fn get_if_permitted(member_access: &Connection, arguments: &[&str]) -> Result<String> {
    let output = kubectl(member_access).arg("get").args(arguments).output().await.context(KUBECTL_NOT_FOUND)?;
    Ok(String::from_utf8_lossy(check_output(&output).unwrap_or_default()).into_owned())
}

/// Fails if another member uses the Secret, or if the Secret may lead to another cluster than the entry `cluster`.
pub(super) async fn check_secret(
    hub: &HubClient,
    name: &str,
    holder: NameHolder,
    secret: &str,
    cluster: &Value,
) -> Result<()> {
    let members = with_timeout(Api::<MemberCluster>::all(hub.client()).list(&ListParams::default())).await;
    let uses_secret = |member: &MemberCluster| {
        member.spec.connection.kubeconfig.as_ref().is_some_and(|source| source.secret_ref.name == secret)
    };
    // Enrolling requires neither listing members nor reading Secrets.
    let users: Vec<String> =
        members.iter().flatten().filter(|member| uses_secret(member)).map(MemberCluster::name_any).collect();
    if let Some(other) = users.iter().find(|user| *user != name) {
        bail!(
            "Secret {REMOTE_AGENT_NAMESPACE}/{secret} belongs to member {other}; nothing was changed. Choose another name"
        );
    }
    let secrets: Api<Secret> = Api::namespaced(hub.client(), REMOTE_AGENT_NAMESPACE);
    let stored = with_timeout(secrets.get(secret)).await.ok().and_then(|found| found.data?.remove(KUBECONFIG_KEY));
    let stored = stored.and_then(|text| kubeconfig::parse(&text.0, MAX_SECRET_BYTES).ok());
    if holder != NameHolder::Unknown {
        return Ok(());
    }
    let Some(stored) = stored else { return Ok(()) };
    let is_same = |old: &kube::config::Cluster| {
        old.server.as_deref() == cluster["server"].as_str()
            && old.certificate_authority_data.as_deref() == cluster["certificate-authority-data"].as_str()
    };
    if !stored.clusters.iter().filter_map(|entry| entry.cluster.as_ref()).any(is_same) {
        bail!(
            "the kubeconfig of member {name} has another server or CA; nothing was changed. Choose another name. To replace \
            the kubeconfig, first run: {}",
            crds::command!(
                "kubectl --namespace {REMOTE_AGENT_NAMESPACE} delete secret {secret}",
                REMOTE_AGENT_NAMESPACE,
                secret
            )
        );
    }
    Ok(())
}
