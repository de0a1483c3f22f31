//! The kinds that the member's API server has, and where their objects are. Does I/O.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crds::ObjectRef;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::core::GroupVersionKind;
use kube::discovery::{ApiCapabilities, ApiResource, Scope, pinned_kind};
use kube::{Api, Client};

use super::scale::ReplicasPath;
use crate::cluster::{Error, call};
use crate::lock::lock;

/// The time for which nobody asks again for a kind that is there. One that is missing is asked for at each look: its
/// definition may have come.
const FRESH: Duration = Duration::from_mins(5);

/// A kind that is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The API resource under which objects of this kind are found.
    pub resource: ApiResource,
    /// True if objects of this kind are in namespaces.
    pub is_namespaced: bool,
    /// The field with the number of replicas.
    pub replicas: ReplicasPath,
}

impl Kind {
    /// The reason why this can't be an object of this kind, if there is one.
    pub fn misplaced(&self, object: &ObjectRef) -> Option<String> {
        match (self.is_namespaced, object.namespace.is_empty()) {
            (true, true) => Some(format!("{object} needs metadata.namespace: objects of its kind are in namespaces")),
            (false, false) => {
                Some(format!("{object} must not have metadata.namespace: objects of its kind are in no namespace"))
            }
            _ => None,
        }
    }
}

/// The kinds that are known; at most as many as the API server has.
#[derive(Debug, Default)]
pub struct Kinds(Mutex<HashMap<(String, String), (Kind, Instant)>>);

impl Kinds {
    /// Finds the kind of an object; none when there is no such kind.
    pub async fn find(&self, client: &Client, object: &ObjectRef) -> Result<Option<Kind>, Error> {
        let key = (object.api_version.clone(), object.kind.clone());
        let known = lock(&self.0).get(&key).filter(|(_, since)| since.elapsed() < FRESH).map(|(kind, _)| kind.clone());
        if known.is_some() {
            return Ok(known);
        }
        let version = object.api_version.rsplit('/').next().unwrap_or_default();
        let asked = GroupVersionKind::gvk(object.group(), version, &object.kind);
        let ask = async {
            match pinned_kind(client, &asked).await {
                Err(kube::Error::Discovery(_)) => Ok(None),
                found => found.map(Some),
            }
        };
        let found = match call("ask for a kind", ask).await {
            Err(error) if error.is_missing() => None,
            found => found?,
        };
        let kind = match found {
            None => None,
            Some((resource, capabilities)) => {
                let replicas = replicas(client, &resource, &capabilities).await?;
                Some(Kind { resource, is_namespaced: capabilities.scope == Scope::Namespaced, replicas })
            }
        };
        match kind.clone() {
            Some(kind) => lock(&self.0).insert(key, (kind, Instant::now())),
            None => lock(&self.0).remove(&key),
        };
        Ok(kind)
    }

    /// The field with the number of replicas of an object whose kind was looked for before.
    pub fn replicas(&self, object: &ObjectRef) -> ReplicasPath {
        let key = (object.api_version.clone(), object.kind.clone());
        lock(&self.0).get(&key).map(|(kind, _)| kind.replicas.clone()).unwrap_or_default()
    }
}

/// The field with the number of replicas, as the definition of a custom resource names it. Where the agent may not read
/// definitions, it is the usual one.
async fn replicas(
    client: &Client,
    resource: &ApiResource,
    capabilities: &ApiCapabilities,
) -> Result<ReplicasPath, Error> {
    let is_scaled = capabilities.subresources.iter().any(|(subresource, _)| subresource.plural == "scale");
    // Only groups of custom resources have a dot and a definition.
    if !is_scaled || !resource.group.contains('.') {
        return Ok(ReplicasPath::default());
    }
    let definitions: Api<CustomResourceDefinition> = Api::all(client.clone());
    let name = format!("{}.{}", resource.plural, resource.group);
    let found = match call("read a definition", definitions.get_opt(&name)).await {
        Err(error) if error.is_forbidden() => None,
        found => found?,
    };
    Ok(found.and_then(|definition| ReplicasPath::defined(&definition, &resource.version)).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::config_ref;
    use super::*;

    #[test]
    fn an_object_is_in_a_namespace_if_its_kind_says_so() {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", "ConfigMap"));
        let kind =
            |is_namespaced| Kind { resource: resource.clone(), is_namespaced, replicas: ReplicasPath::default() };
        let (with, without) = (config_ref("a"), ObjectRef { namespace: String::new(), ..config_ref("a") });
        assert_eq!((kind(true).misplaced(&with), kind(false).misplaced(&without)), (None, None));
        let said = kind(true).misplaced(&without).unwrap_or_default();
        assert!(said.starts_with("ConfigMap a needs metadata.namespace"), "{said}");
        let said = kind(false).misplaced(&with).unwrap_or_default();
        assert!(said.starts_with("ConfigMap shop/a must not have metadata.namespace"), "{said}");
    }
}
