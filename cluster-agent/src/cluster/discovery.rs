//! API discovery for the member cluster, with a cache.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crds::ObjectRef;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::DynamicObject;
use kube::core::GroupVersionKind;
use kube::discovery::{ApiCapabilities, ApiResource, Scope, pinned_kind};
use kube::{Api, Client};
use parking_lot::Mutex;

use super::scale::ReplicasPath;
use crate::cluster::{Error, call, limits};

/// How long a discovered kind is cached. Missing kinds are looked up on every reconcile, because their CRD may have
/// been installed.
const CACHE_TTL: Duration = Duration::from_mins(5);
/// The maximum number of cached kinds. It exceeds the number of kinds that any member has under rollout.
const MAX_CACHED: usize = 1_024;
/// The maximum length of a discovered group, version and plural name together. Valid ones have 253, 63 and 63 bytes.
const MAX_RESOURCE_BYTES: usize = 379;

/// A kind that the API server serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kind {
    /// The API resource for this kind.
    pub resource: ApiResource,
    /// True if the kind is namespaced.
    pub is_namespaced: bool,
    /// True if the kind has a status subresource.
    pub has_status: bool,
    /// The path of the replica count.
    pub replicas: ReplicasPath,
}

impl Kind {
    /// Returns a kind of `apps/v1`, which needs no discovery.
    pub fn of_workload(kind: crds::WorkloadKind) -> Self {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("apps", "v1", kind.as_str()));
        Self { resource, is_namespaced: true, has_status: true, replicas: ReplicasPath::default() }
    }

    /// Checks that the object's namespace matches the kind's scope.
    pub fn check_scope(&self, object: &ObjectRef) -> Result<(), String> {
        match (self.is_namespaced, object.namespace.is_empty()) {
            (true, true) => Err(format!("{object} requires metadata.namespace because its kind is namespaced")),
            (false, false) => {
                Err(format!("{object} must not have metadata.namespace because its kind is cluster-scoped"))
            }
            _ => Ok(()),
        }
    }
}

/// The discovery cache. Maps (`apiVersion`, kind) to the kind and the time at which it was discovered.
#[derive(Debug, Default)]
pub struct DiscoveryCache(Mutex<HashMap<(String, String), (Kind, Instant)>>);

impl DiscoveryCache {
    /// Discovers an object's kind. Returns `None` if the API server does not serve it.
    pub async fn find(&self, client: &Client, object: &ObjectRef) -> Result<Option<Kind>, Error> {
        let key = (object.api_version.clone(), object.kind.clone());
        let cached =
            self.0.lock().get(&key).filter(|(_, since)| since.elapsed() < CACHE_TTL).map(|(kind, _)| kind.clone());
        if cached.is_some() {
            return Ok(cached);
        }
        let version = object.api_version.rsplit('/').next().unwrap_or_default();
        let gvk = GroupVersionKind::gvk(object.group(), version, &object.kind);
        let discover = async {
            match pinned_kind(client, &gvk).await {
                Err(kube::Error::Discovery(_)) => Ok(None),
                found => found.map(Some),
            }
        };
        let found = match limits::hold_responses(call("discover a kind", discover)).await {
            Err(error) if error.is_not_found() => None,
            found => found?,
        };
        let is_valid = |resource: &ApiResource| {
            resource.group.len() + resource.version.len() + resource.plural.len() <= MAX_RESOURCE_BYTES
        };
        let kind = match found.filter(|(resource, _)| is_valid(resource)) {
            None => None,
            Some((resource, capabilities)) => {
                let replicas = replicas(client, &resource, &capabilities).await?;
                let has_status =
                    capabilities.subresources.iter().any(|(subresource, _)| subresource.plural == "status");
                Some(Kind { resource, is_namespaced: capabilities.scope == Scope::Namespaced, has_status, replicas })
            }
        };
        let mut cache = self.0.lock();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        match kind.clone() {
            Some(kind) => cache.insert(key, (kind, Instant::now())),
            None => cache.remove(&key),
        };
        Ok(kind)
    }

    /// Returns the replicas path for an object whose kind has already been discovered.
    pub fn replicas_path(&self, object: &ObjectRef) -> ReplicasPath {
        let key = (object.api_version.clone(), object.kind.clone());
        self.0.lock().get(&key).map(|(kind, _)| kind.replicas.clone()).unwrap_or_default()
    }
}

/// Reads the replicas path from the kind's CRD. Falls back to `.spec.replicas` if the agent may not read CRDs.
async fn replicas(
    client: &Client,
    resource: &ApiResource,
    capabilities: &ApiCapabilities,
) -> Result<ReplicasPath, Error> {
    let has_scale_subresource = capabilities.subresources.iter().any(|(subresource, _)| subresource.plural == "scale");
    // A group without a dot is built in and has no CRD.
    if !has_scale_subresource || !resource.group.contains('.') {
        return Ok(ReplicasPath::default());
    }
    // A schema takes far more memory as a Rust type than the limits for responses assume.
    let crd_api: Api<DynamicObject> =
        Api::all_with(client.clone(), &ApiResource::erase::<CustomResourceDefinition>(&()));
    let name = format!("{}.{}", resource.plural, resource.group);
    let found = match limits::hold_responses(call("read a CRD", crd_api.get_opt(&name))).await {
        Err(error) if error.is_forbidden() => None,
        found => found?,
    };
    Ok(found.and_then(|crd| ReplicasPath::from_crd(&crd.data, &resource.version)).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::objects::config_map_ref;

    #[test]
    fn namespace_must_match_kind_scope() {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk("", "v1", "ConfigMap"));
        let kind = |is_namespaced| Kind {
            resource: resource.clone(),
            is_namespaced,
            has_status: false,
            replicas: ReplicasPath::default(),
        };
        let with = config_map_ref("a");
        let without = ObjectRef { namespace: String::new(), ..config_map_ref("a") };
        assert_eq!((kind(true).check_scope(&with), kind(false).check_scope(&without)), (Ok(()), Ok(())));
        let message = kind(true).check_scope(&without).unwrap_err();
        assert!(message.starts_with("ConfigMap a requires metadata.namespace"), "{message}");
        let message = kind(false).check_scope(&with).unwrap_err();
        assert!(message.starts_with("ConfigMap shop/a must not have metadata.namespace"), "{message}");
    }
}
