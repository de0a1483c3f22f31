//! The places where a rollout changes something: by them people are given rights on it.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ClusterScopeRolloutSpec, ObjectRef};

/// The resource of [`crate::GROUP`] on whose names people are given rights in namespaces. No object of it exists.
pub const NAMESPACES: &str = "namespaces";
/// The resource of [`crate::GROUP`] on whose names people are given rights on objects without a namespace, by their kind. No
/// object of it exists.
pub const KINDS: &str = "kinds";

/// The places where a rollout changes something in its members. Whoever does something to the rollout needs the right to
/// do so in each of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Places {
    /// Namespaces of its objects, by name, none twice. At most 100.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(schema_with = "names_schema")]
    pub namespaces: BTreeSet<String>,
    /// Kinds of its objects that are in no namespace, in small letters and with their API group, for example
    /// storageclass.storage.k8s.io; none twice. At most 100.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    #[schemars(schema_with = "names_schema")]
    pub kinds: BTreeSet<String>,
}

impl Places {
    /// The places where a rollout of this specification changes something.
    pub fn of(spec: &ClusterScopeRolloutSpec) -> Self {
        let mut places = Self::default();
        let workload = spec.workload.iter().map(crate::Workload::object);
        for object in workload.chain(spec.manifests.iter().map(crate::Manifest::object)) {
            match object.namespace.as_str() {
                "" => places.kinds.insert(name_of_kind(&object)),
                _ => places.namespaces.insert(object.namespace),
            };
        }
        places
    }

    /// The places of a rollout that can't be read: nobody names them.
    pub fn unknown() -> Self {
        Self { namespaces: BTreeSet::from(["(unknown)".to_owned()]), kinds: BTreeSet::new() }
    }

    /// The resources and names that the rights are given on.
    pub fn resources(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let namespaces = self.namespaces.iter().map(|name| (NAMESPACES, name.as_str()));
        namespaces.chain(self.kinds.iter().map(|name| (KINDS, name.as_str())))
    }
}

/// The places as text: "namespaces shop, pay; kinds storageclass.storage.k8s.io".
impl std::fmt::Display for Places {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let list = |what: &str, names: &BTreeSet<String>| {
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            (!names.is_empty()).then(|| format!("{what} {}", names.join(", ")))
        };
        let both = [list(NAMESPACES, &self.namespaces), list(KINDS, &self.kinds)];
        let text = both.into_iter().flatten().collect::<Vec<_>>().join("; ");
        f.write_str(if text.is_empty() { "none" } else { &text })
    }
}

/// The name of an object's kind in roles, for example `storageclass.storage.k8s.io`, or `namespace`.
fn name_of_kind(object: &ObjectRef) -> String {
    let kind = object.kind.to_lowercase();
    match object.group() {
        "" => kind,
        group => format!("{kind}.{group}"),
    }
}

fn names_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "array",
        "maxItems": 100,
        "x-kubernetes-list-type": "set",
        "items": {"type": "string", "minLength": 1, "maxLength": 317},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(payload: &str) -> Places {
        let text = format!("{{targetClusters: [m], rolloutStrategy: {{canary: {{steps: []}}}}, {payload}}}");
        Places::of(&crate::yaml::from_str(&text).unwrap())
    }

    #[test]
    fn semantics_44_an_object_without_a_namespace_counts_by_its_kind() {
        let images = places("workload: {kind: Deployment, namespace: shop, name: checkout, images: {app: a}}");
        assert_eq!(images.resources().collect::<Vec<_>>(), [(NAMESPACES, "shop")]);
        let objects = places(
            "manifests: [
                {apiVersion: v1, kind: ConfigMap, metadata: {namespace: shop, name: a}},
                {apiVersion: apps/v1, kind: Deployment, metadata: {namespace: pay, name: a}},
                {apiVersion: v1, kind: ConfigMap, metadata: {namespace: pay, name: b}},
                {apiVersion: v1, kind: Namespace, metadata: {name: pay}},
                {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: fast}}]",
        );
        assert_eq!(objects.to_string(), "namespaces pay, shop; kinds namespace, storageclass.storage.k8s.io");
        assert_eq!(places("paused: true").to_string(), "none");
    }
}
