//! Checks whether the agent has RBAC permission to create objects of a kind.
//!
//! A remote agent has one policy for all its members, and a member's RBAC can be narrower. Permission to patch workloads,
//! which the agent has for image rollouts, must not be enough to apply manifests (rule 47). The agent therefore requires
//! the `create` permission even for objects that already exist.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crds::ObjectRef;
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec, SubjectAccessReviewStatus,
};
use kube::api::PostParams;
use kube::{Api, Client};
use parking_lot::Mutex;

use crate::cluster::{Error, call};

/// How long a granted permission is cached. Denials are rechecked on every reconcile, because the permission may have
/// been granted since.
const CACHE_TTL: Duration = Duration::from_mins(1);
/// Maximum number of cached permissions. Exceeds the kind and namespace combinations that any member has under rollout.
const MAX_CACHED: usize = 4_096;

/// Cache of granted permissions, keyed by API group, resource and namespace.
#[derive(Debug, Default)]
pub struct PermissionCache(Mutex<HashMap<(String, String, String), Instant>>);

impl PermissionCache {
    /// Returns true if the agent may create objects of this resource in the object's namespace.
    pub async fn may_create(&self, client: &Client, object: &ObjectRef, resource: &str) -> Result<bool, Error> {
        let group = object.group().to_owned();
        let resource = resource.to_owned();
        let key = (group.clone(), resource.clone(), object.scope_namespace().to_owned());
        if self.0.lock().get(&key).is_some_and(|since| since.elapsed() < CACHE_TTL) {
            return Ok(true);
        }
        let resource_attributes = Some(ResourceAttributes {
            group: Some(group),
            resource: Some(resource),
            namespace: Some(object.namespace.clone()),
            // The agent's role may list single Namespace objects.
            name: object.is_namespace().then(|| object.name.clone()),
            verb: Some("create".to_owned()),
            ..ResourceAttributes::default()
        });
        let spec = SelfSubjectAccessReviewSpec { resource_attributes, ..SelfSubjectAccessReviewSpec::default() };
        let review = SelfSubjectAccessReview { spec, ..SelfSubjectAccessReview::default() };
        let api: Api<SelfSubjectAccessReview> = Api::all(client.clone());
        let response = call("check a permission", api.create(&PostParams::default(), &review)).await?;
        let is_allowed = response.status.is_some_and(|SubjectAccessReviewStatus { allowed, .. }| allowed);
        let mut cache = self.0.lock();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        if is_allowed {
            cache.insert(key, Instant::now());
        }
        Ok(is_allowed)
    }
}
