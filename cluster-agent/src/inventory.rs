//! Imports clusters that are registered in other systems as members, and keeps them in sync.
//!
//! An [`Inventory`] reads the cluster objects of one project. The [`InventorySyncer`] creates `MemberCluster` objects
//! and kubeconfig Secrets from them, and cordons members that have been removed. A remote agent's kubeconfig directory
//! is synced in the same way.

mod argo_cd;
mod cluster_api;
mod cluster_profile;
mod events;
mod karmada;
mod kubefed;
mod open_cluster_management;
mod plan;
mod reader;
mod run;
pub mod sync;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, Time};
use kube::ResourceExt;
use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::{Value, json};

use crate::cluster::resource;

pub(crate) use plan::ExistingMember;
pub use run::run;
pub use sync::InventorySyncer;

/// The label that names the owning inventory, on a member and on its kubeconfig Secret.
pub const INVENTORY_LABEL: &str = "rollout.example.com/inventory";
/// The member annotation that records the origin: the object that the member is imported from. On a credentials Secret,
/// it names an origin that may use the Secret.
const ORIGIN_ANNOTATION: &str = "rollout.example.com/origin";
/// The member label for the region that the inventory reports.
const REGION_LABEL: &str = "topology.kubernetes.io/region";
/// The member labels for the provider and the Kubernetes version that the inventory reports.
const PROVIDER_LABEL: &str = "rollout.example.com/provider";
const VERSION_LABEL: &str = "rollout.example.com/kubernetes-version";
/// The maximum length of a label value.
const MAX_LABEL_BYTES: usize = 63;
/// The maximum memory of one parsed object. A real one needs a twentieth of this, and a page stays under 100 MiB.
const MAX_PARSED_BYTES: usize = 4 * 1024 * 1024;

/// The settings of the `inventory` command.
#[derive(Clone, Debug)]
pub struct InventorySettings {
    /// The names of the inventories.
    pub inventories: Vec<String>,
    /// The namespaces to search. Empty means all namespaces.
    pub namespaces: Vec<String>,
    /// The name of the hub's own member, which the importer never creates.
    pub hub_member: String,
    /// The hub's kubeconfig, or `None` for in-cluster configuration.
    pub hub_kubeconfig: Option<PathBuf>,
    /// The listen address of the operations server.
    pub operations: SocketAddr,
}

/// The data of a Secret.
pub(crate) type SecretData = BTreeMap<String, ByteString>;

/// A cluster as described by an inventory.
#[derive(Clone, Debug, PartialEq)]
pub struct ListedCluster {
    /// The name of the `MemberCluster`.
    pub name: String,
    /// The labels of the `MemberCluster`.
    pub labels: BTreeMap<String, String>,
    /// How to connect to the cluster.
    pub connection: ConnectionMethod,
}

/// The content of an inventory.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Listing {
    /// The objects by origin. An origin is a human-readable reference to the object that registers a cluster.
    pub entries: BTreeMap<String, Entry>,
    /// The namespaces or files that could not be read, keyed by the prefix of their origins. Their members are not
    /// cordoned.
    pub unreadable: BTreeMap<String, Unreadable>,
}

/// An object that registers a cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The object on the hub, which receives the Events. `None` for a context in a kubeconfig file.
    pub source: Option<ObjectReference>,
    /// The creation time. The oldest object gets a name that no member has yet.
    pub created: Option<Time>,
    /// The cluster, or the reason why the object is unusable. The member of an unusable object is left unchanged.
    pub cluster: Result<ListedCluster, String>,
}

/// A part of an inventory that could not be read.
#[derive(Clone, Debug, PartialEq)]
pub struct Unreadable {
    /// The object on the hub that receives the Event, if any.
    pub source: Option<ObjectReference>,
    /// The part and the error.
    pub message: String,
}

/// The inventory and the origin that a member belongs to. Only an operator changes the owner of an existing member,
/// except that a member follows its context to a renamed kubeconfig file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) inventory: String,
    pub(crate) origin: String,
}

impl Owner {
    /// Returns the owner that is recorded on a member, or `None` if the member was not imported.
    pub(crate) fn of(member: &impl ResourceExt) -> Option<Self> {
        let inventory = member.labels().get(INVENTORY_LABEL)?;
        let origin = member.annotations().get(ORIGIN_ANNOTATION)?;
        Some(Self { inventory: inventory.clone(), origin: origin.clone() })
    }

    /// Returns the metadata that records this owner on a member.
    fn to_metadata(&self) -> Value {
        json!({"labels": {INVENTORY_LABEL: self.inventory}, "annotations": {ORIGIN_ANNOTATION: self.origin}})
    }
}

/// Returns the name of an imported member's kubeconfig Secret.
pub(crate) fn secret_name(member: &str) -> String {
    format!("member-{member}")
}

/// How to connect to a cluster.
#[derive(Clone, PartialEq)]
pub enum ConnectionMethod {
    /// Through this kubeconfig, which is stored in a Secret.
    Kubeconfig(String),
    /// Through a kubeconfig in a remote agent's directory.
    KubeconfigDir,
    /// Through an in-cluster agent, because the inventory says that the hub cannot reach the cluster.
    Agent,
    /// The inventory has no credentials. A new member needs an agent, and an existing member keeps its connection.
    NoCredentials,
}

impl std::fmt::Debug for ConnectionMethod {
    /// Omits the credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Kubeconfig(_) => "Kubeconfig(..)",
            Self::KubeconfigDir => "KubeconfigDir",
            Self::Agent => "Agent",
            Self::NoCredentials => "NoCredentials",
        })
    }
}

/// The location of the Secret that holds a cluster's credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CredentialsRef {
    /// There is no Secret, because the object embeds its credentials or has none.
    None,
    /// The Secret with this (namespace, name).
    Secret(String, String),
    /// The first Secret that matches this (namespace, label selector).
    Labeled(String, String),
}

/// A source of clusters. It defines which objects to list and how to interpret them.
pub(crate) trait Inventory: Send + Sync {
    /// Returns the name of the inventory, as used in options and labels.
    fn name(&self) -> &'static str;
    /// Returns the kind to list and watch in each supported version, newest first.
    fn resources(&self) -> Vec<ApiResource>;
    /// Returns true if the objects are namespaced.
    fn is_namespaced(&self) -> bool {
        true
    }
    /// Returns the label selector for the objects, if any.
    fn selector(&self) -> Option<&'static str> {
        None
    }
    /// Returns the location of an object's credentials.
    fn credentials(&self, object: &DynamicObject) -> CredentialsRef;
    /// Returns true if the inventory's own tools created the Secret for this object. An inventory whose objects choose
    /// their Secret must override this, or an object could have another cluster's token sent to its own server.
    fn owns_secret(&self, _object: &DynamicObject, _secret: &ObjectMeta) -> bool {
        true
    }
    /// Returns the cluster that an object describes, or a human-readable error.
    fn cluster(&self, object: &DynamicObject, secret: Option<&SecretData>) -> Result<ListedCluster, String>;
}

/// Returns all supported inventories.
pub(crate) fn all_inventories() -> Vec<Box<dyn Inventory>> {
    vec![
        Box::new(kubefed::KubeFed),
        Box::new(cluster_profile::ClusterProfiles),
        Box::new(open_cluster_management::OpenClusterManagement),
        Box::new(karmada::Karmada),
        Box::new(cluster_api::ClusterApi),
        Box::new(argo_cd::ArgoCd),
    ]
}

/// Returns the non-empty string at a JSON pointer in an object.
fn string_at<'a>(object: &'a DynamicObject, pointer: &str) -> Option<&'a str> {
    object.data.pointer(pointer).and_then(Value::as_str).filter(|text| !text.is_empty())
}

/// Returns the trimmed, non-empty value of a Secret key.
fn secret_text(data: &SecretData, key: &str) -> Option<String> {
    let text = String::from_utf8(data.get(key)?.0.clone()).ok()?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

/// Returns an object's labels merged with the `extra` labels. Labels with this project's prefix are not copied.
fn labels(object: &DynamicObject, extra: &[(&str, Option<&str>)]) -> BTreeMap<String, String> {
    let source_labels = object.metadata.labels.clone().unwrap_or_default();
    let mut labels: BTreeMap<_, _> =
        source_labels.into_iter().filter(|(key, _)| !key.starts_with(crds::GROUP)).collect();
    for (key, value) in extra {
        let value = value.map(label_value).filter(|value| !value.is_empty());
        labels.extend(value.map(|value| ((*key).to_owned(), value)));
    }
    labels
}

/// Converts text to a valid label value by replacing invalid characters with hyphens.
fn label_value(text: &str) -> String {
    let is_valid = |character: char| character.is_ascii_alphanumeric() || "-_.".contains(character);
    let sanitized: String =
        text.chars().take(MAX_LABEL_BYTES).map(|character| if is_valid(character) { character } else { '-' }).collect();
    sanitized.trim_matches(|character: char| !character.is_ascii_alphanumeric()).to_owned()
}

/// Converts a name to a DNS label by lowercasing it and replacing invalid characters with hyphens. Returns `None` if
/// nothing remains.
pub(crate) fn member_name(text: &str) -> Option<String> {
    let is_valid = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    let sanitized: String =
        text.to_lowercase().chars().map(|character| if is_valid(character) { character } else { '-' }).collect();
    let parts: Vec<&str> = sanitized.split('-').filter(|part| !part.is_empty()).collect();
    let mut name = parts.join("-");
    name.truncate(crds::MAX_NAME_BYTES);
    let name = name.trim_end_matches('-').to_owned();
    crds::is_dns_label(&name).then_some(name)
}

/// Builds a kubeconfig with a single context.
fn kubeconfig_connection(cluster: &Value, user: &Value) -> ConnectionMethod {
    let kubeconfig = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "member",
        "contexts": [{"name": "member", "context": {"cluster": "member", "user": "member"}}],
        "clusters": [{"name": "member", "cluster": cluster}],
        "users": [{"name": "member", "user": user}],
    });
    ConnectionMethod::Kubeconfig(kubeconfig.to_string())
}

/// Builds a kubeconfig with a bearer token. `ca_data` is the server's base64-encoded CA certificate.
fn token_connection(server: &str, ca_data: Option<&str>, token: &str) -> ConnectionMethod {
    let mut cluster = json!({"server": server});
    if let Some(ca_data) = ca_data {
        cluster["certificate-authority-data"] = json!(ca_data);
    }
    kubeconfig_connection(&cluster, &json!({"token": token}))
}

/// Encodes bytes as base64 for a kubeconfig.
fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

#[cfg(test)]
mod inventories_test;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_converted_to_dns_labels() {
        for (text, name) in [
            ("kind-east", "kind-east"),
            ("arn:aws:eks:eu-west-1:123:cluster/Prod", "arn-aws-eks-eu-west-1-123-cluster-prod"),
            ("admin@prod_eu", "admin-prod-eu"),
            (&"a".repeat(70), &"a".repeat(63)),
        ] {
            assert_eq!(member_name(text).as_deref(), Some(name));
        }
        assert_eq!(member_name("@@"), None);
    }

    #[test]
    fn label_values_are_sanitized() {
        assert_eq!(label_value("v1.30.2+k3s1"), "v1.30.2-k3s1");
        assert_eq!(label_value(" (eu) "), "eu");
        assert!(label_value(&"x".repeat(100)).len() <= MAX_LABEL_BYTES);
    }
}
