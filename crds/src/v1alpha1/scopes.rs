//! The scopes that a rollout changes. Users are granted RBAC permissions on rollouts by scope.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ObjectRef;

/// The virtual resource in [`crate::GROUP`] whose resource names grant permissions for namespaces. It has no objects.
pub const NAMESPACES_RESOURCE: &str = "namespaces";
/// The virtual resource in [`crate::GROUP`] whose resource names grant permissions for cluster-scoped kinds. It has no
/// objects.
pub const KINDS_RESOURCE: &str = "kinds";

/// The maximum number of names in each list of [`Scopes`] in an object on the hub.
const MAX_NAMES: usize = 100;

/// The namespaces and cluster-scoped kinds that a rollout changes in its member clusters. A user who acts on the
/// rollout needs permission in each of these scopes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Scopes {
    /// The namespaces of the rollout's objects, without duplicates. At most 100.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(schema_with = "names_schema")]
    pub namespaces: BTreeSet<String>,
    /// The kinds of the rollout's cluster-scoped objects, in lowercase and qualified with their API group, for example
    /// storageclass.storage.k8s.io. No duplicates. At most 100.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(schema_with = "names_schema")]
    pub kinds: BTreeSet<String>,
}

impl Scopes {
    /// Returns the scopes that contain these objects.
    pub fn from_objects(objects: &[ObjectRef]) -> Self {
        let mut scopes = Self::default();
        for object in objects {
            match object.namespace.as_str() {
                "" => scopes.kinds.insert(kind_resource_name(object)),
                _ => scopes.namespaces.insert(object.namespace.clone()),
            };
        }
        scopes
    }

    /// Adds the `other` scopes, until a list is full. Admission requires permission in all scopes for a full list.
    #[must_use]
    pub fn union(mut self, other: &Self) -> Self {
        for (own, other) in [(&mut self.namespaces, &other.namespaces), (&mut self.kinds, &other.kinds)] {
            let added: Vec<_> = other.difference(own).take(MAX_NAMES.saturating_sub(own.len())).cloned().collect();
            own.extend(added);
        }
        self
    }

    /// Returns true if an action that lists these scopes was authorized for the `required` ones.
    pub fn covers(&self, required: &Self) -> bool {
        let covers = |own: &BTreeSet<String>, required| own.len() >= MAX_NAMES || own.is_superset(required);
        covers(&self.namespaces, &required.namespaces) && covers(&self.kinds, &required.kinds)
    }

    /// Returns true if there are no scopes.
    pub fn is_empty(&self) -> bool {
        self.namespaces.is_empty() && self.kinds.is_empty()
    }

    /// Returns true if the object is in one of these scopes.
    pub fn includes(&self, object: &ObjectRef) -> bool {
        match object.namespace.as_str() {
            "" => self.kinds.contains(&kind_resource_name(object)),
            namespace => self.namespaces.contains(namespace),
        }
    }

    /// Returns the scopes of a rollout that cannot be parsed. No role grants them by name.
    pub fn unknown() -> Self {
        Self { namespaces: BTreeSet::from(["(unknown)".to_owned()]), kinds: BTreeSet::new() }
    }

    /// Returns the resource and resource name to authorize for each scope.
    pub fn resources(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let namespaces = self.namespaces.iter().map(|name| (NAMESPACES_RESOURCE, name.as_str()));
        namespaces.chain(self.kinds.iter().map(|name| (KINDS_RESOURCE, name.as_str())))
    }
}

/// Formats the scopes as "namespaces pay, shop; kinds storageclass.storage.k8s.io".
impl std::fmt::Display for Scopes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let list = |resource: &str, names: &BTreeSet<String>| {
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            (!names.is_empty()).then(|| format!("{resource} {}", names.join(", ")))
        };
        let parts = [list(NAMESPACES_RESOURCE, &self.namespaces), list(KINDS_RESOURCE, &self.kinds)];
        let text = parts.into_iter().flatten().collect::<Vec<_>>().join("; ");
        f.write_str(if text.is_empty() { "none" } else { &text })
    }
}

/// Returns the RBAC resource name of an object's kind, such as `storageclass.storage.k8s.io` or `namespace`.
fn kind_resource_name(object: &ObjectRef) -> String {
    let kind = object.kind.to_lowercase();
    match object.group() {
        "" => kind,
        group => format!("{kind}.{group}"),
    }
}

pub(super) fn names_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "array",
        "maxItems": MAX_NAMES,
        "x-kubernetes-list-type": "set",
        "items": {"type": "string", "minLength": 1, "maxLength": 317},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scopes(payload: &str) -> Scopes {
        let text = format!("{{targetClusters: [m], rolloutStrategy: {{canary: {{steps: []}}}}, {payload}}}");
        Scopes::from_spec(&crate::yaml::from_str(&text).unwrap())
    }

    #[test]
    fn rule_44_cluster_scoped_object_is_scoped_by_kind() {
        let images = scopes("workload: {kind: Deployment, namespace: shop, name: checkout, images: {app: a}}");
        assert_eq!(images.resources().collect::<Vec<_>>(), [(NAMESPACES_RESOURCE, "shop")]);
        let objects = scopes(
            "manifests: [
                {apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: a}},
                {apiVersion: apps/v1, kind: Deployment, metadata: {namespace: pay, name: a}},
                {apiVersion: v1, kind: ConfigMap, metadata: {namespace: pay, name: b}},
                {apiVersion: v1, kind: Namespace, metadata: {name: pay}},
                {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: fast}}]",
        );
        assert_eq!(objects.to_string(), "namespaces pay, shop; kinds namespace, storageclass.storage.k8s.io");
        assert_eq!(scopes("paused: true").to_string(), "none");
    }

    #[test]
    fn rule_44_namespaces_that_flux_writes_to_are_scopes() {
        let spec = "metadata: {namespace: shop}, spec: {targetNamespace: pay, storageNamespace: helm}";
        let of =
            |version: &str| scopes(&format!("manifests: [{{apiVersion: {version}, kind: A, {spec}}}]")).to_string();
        assert_eq!(of("helm.toolkit.fluxcd.io/v2"), "namespaces helm, pay, shop");
        assert_eq!(of("kustomize.toolkit.fluxcd.io/v1"), "namespaces helm, pay, shop");
        assert_eq!(of("example.com/v1"), "namespaces shop");
    }
}
