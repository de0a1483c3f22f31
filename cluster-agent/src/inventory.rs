//! Inventories: clusters that are registered elsewhere become members, and follow what is said of them there.
//!
//! An [`Inventory`] reads the objects of one project. The [`Keeper`] makes `MemberCluster`s of what it finds, and Secrets
//! with kubeconfigs, and cordons what is gone. A host's folder of kubeconfigs is kept in the same way.

mod argo_cd;
mod cluster_api;
mod cluster_profile;
mod karmada;
pub mod keeper;
mod kubefed;
mod open_cluster_management;
mod options;
mod run;

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::ByteString;
use kube::api::DynamicObject;
use kube::core::ApiResource;
use serde_json::{Value, json};

use crate::cluster::resource;

pub use keeper::Keeper;
pub use options::{InventoryOptions, InventorySettings};
pub use run::run;

/// Label of members with the region that their inventory names.
const REGION_LABEL: &str = "topology.kubernetes.io/region";
/// Labels of members with the provider and the version of Kubernetes that their inventory names.
const PROVIDER_LABEL: &str = "rollout.example.com/provider";
const VERSION_LABEL: &str = "rollout.example.com/kubernetes-version";
/// Longest value of a label.
const MAX_LABEL_BYTES: usize = 63;

/// The data of a Secret.
pub(crate) type SecretData = BTreeMap<String, ByteString>;

/// A cluster as an inventory tells of it.
#[derive(Clone, Debug, PartialEq)]
pub struct ListedCluster {
    /// Name for the `MemberCluster`.
    pub name: String,
    /// Labels for the `MemberCluster`.
    pub labels: BTreeMap<String, String>,
    /// The way to the cluster.
    pub way: Way,
}

/// The clusters of an inventory, each with the place where it is registered, for people.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Listing {
    /// The clusters that can be members, by place.
    pub clusters: BTreeMap<String, ListedCluster>,
    /// The places of clusters that can't be used at the moment. Their members stay as they are.
    pub unusable: BTreeSet<String>,
}

/// The way to a cluster.
#[derive(Clone, PartialEq)]
pub enum Way {
    /// This kubeconfig, which a Secret is to hold.
    Kubeconfig(Value),
    /// A kubeconfig in a host's folder.
    Folder,
    /// An agent, as the inventory has no credentials.
    Agent,
}

impl std::fmt::Debug for Way {
    /// Leaves the credentials out.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Kubeconfig(_) => "Kubeconfig(..)",
            Self::Folder => "Folder",
            Self::Agent => "Agent",
        })
    }
}

/// The Secrets that an object needs for its credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Credentials {
    /// None: it has its own, or none at all.
    None,
    /// The one of this namespace and name.
    Secret(String, String),
    /// The first in this namespace with these labels.
    Labelled(String, String),
}

/// An inventory of clusters: the objects that it consists of, and what they say.
pub(crate) trait Inventory: Send + Sync {
    /// The name of the inventory, as options and labels have it.
    fn name(&self) -> &'static str;
    /// The kind whose objects are listed and watched, in each version that is known, the newest first.
    fn resources(&self) -> Vec<ApiResource>;
    /// True if the objects are in namespaces.
    fn is_namespaced(&self) -> bool {
        true
    }
    /// Labels that the objects must have.
    fn selector(&self) -> Option<&'static str> {
        None
    }
    /// The place of an object's credentials.
    fn credentials(&self, object: &DynamicObject) -> Credentials;
    /// The cluster that an object tells of; else, for people, what is wrong with it.
    fn cluster(&self, object: &DynamicObject, secret: Option<&SecretData>) -> Result<ListedCluster, String>;
}

/// All inventories.
pub(crate) fn all() -> Vec<Box<dyn Inventory>> {
    vec![
        Box::new(kubefed::KubeFed),
        Box::new(cluster_profile::ClusterProfiles),
        Box::new(open_cluster_management::OpenClusterManagement),
        Box::new(karmada::Karmada),
        Box::new(cluster_api::ClusterApi),
        Box::new(argo_cd::ArgoCd),
    ]
}

/// The text at a JSON pointer of an object; none where it is empty.
fn text<'a>(object: &'a DynamicObject, pointer: &str) -> Option<&'a str> {
    object.data.pointer(pointer).and_then(Value::as_str).filter(|text| !text.is_empty())
}

/// The text of a Secret's key, without white space around it.
fn secret_text(data: &SecretData, key: &str) -> Option<String> {
    let text = String::from_utf8(data.get(key)?.0.clone()).ok()?;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

/// An object's labels, and what else is known of its cluster. Labels of our own are not taken from others.
fn labels(object: &DynamicObject, further: &[(&str, Option<&str>)]) -> BTreeMap<String, String> {
    let own = object.metadata.labels.clone().unwrap_or_default();
    let mut labels: BTreeMap<_, _> = own.into_iter().filter(|(key, _)| !key.starts_with(crds::GROUP)).collect();
    for (key, value) in further {
        let value = value.map(label_value).filter(|value| !value.is_empty());
        labels.extend(value.map(|value| ((*key).to_owned(), value)));
    }
    labels
}

/// A text as the value of a label: what doesn't fit becomes a hyphen.
fn label_value(text: &str) -> String {
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    let fitting: String =
        text.chars().take(MAX_LABEL_BYTES).map(|letter| if fits(letter) { letter } else { '-' }).collect();
    fitting.trim_matches(|letter: char| !letter.is_ascii_alphanumeric()).to_owned()
}

/// A name as a DNS label: small letters, and a hyphen for all that doesn't fit. None where nothing is left.
pub(crate) fn member_name(text: &str) -> Option<String> {
    let fits = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let fitting: String = text.to_lowercase().chars().map(|letter| if fits(letter) { letter } else { '-' }).collect();
    let parts: Vec<&str> = fitting.split('-').filter(|part| !part.is_empty()).collect();
    let mut name = parts.join("-");
    name.truncate(crds::MAX_NAME_BYTES);
    let name = name.trim_end_matches('-').to_owned();
    crds::is_dns_label(&name).then_some(name)
}

/// A kubeconfig of one context.
fn kubeconfig(cluster: &Value, user: &Value) -> Way {
    Way::Kubeconfig(json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "member",
        "contexts": [{"name": "member", "context": {"cluster": "member", "user": "member"}}],
        "clusters": [{"name": "member", "cluster": cluster}],
        "users": [{"name": "member", "user": user}],
    }))
}

/// A kubeconfig with a token, for a server whose authority is in base64.
fn with_token(server: &str, authority: Option<&str>, token: &str) -> Way {
    let mut cluster = json!({"server": server});
    if let Some(authority) = authority {
        cluster["certificate-authority-data"] = json!(authority);
    }
    kubeconfig(&cluster, &json!({"token": token}))
}

/// Bytes as a kubeconfig has them.
fn base64(bytes: &[u8]) -> String {
    STANDARD.encode(bytes)
}

#[cfg(test)]
mod inventories_test;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_becomes_that_of_a_member() {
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
    fn versions_and_regions_fit_into_labels() {
        assert_eq!(label_value("v1.30.2+k3s1"), "v1.30.2-k3s1");
        assert_eq!(label_value(" (eu) "), "eu");
        assert!(label_value(&"x".repeat(100)).len() <= MAX_LABEL_BYTES);
    }
}
