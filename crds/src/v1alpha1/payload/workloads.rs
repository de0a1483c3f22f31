//! What a manifest deploys through Flux or Argo CD, which the hub cannot see: workloads and their namespaces.

use crate::{Manifest, MeasuredWorkload, ObjectRef, is_dns_label, is_dns_part};

/// The annotation that lists those workloads as `KIND/NAMESPACE/NAME`, separated by white space. The gate measures them as
/// if the payload contained them.
pub const WORKLOADS_ANNOTATION: &str = "rollout.example.com/workloads";

/// The fields of a Flux `HelmRelease` or `Kustomization` that name a namespace in which Flux writes.
pub const TARGET_NAMESPACE_FIELDS: [&str; 2] = ["targetNamespace", "storageNamespace"];

const KINDS: [&str; 6] = ["Deployment", "StatefulSet", "DaemonSet", "Rollout", "CloneSet", "KnativeService"];
const MAX_NAME_BYTES: usize = 253;

impl MeasuredWorkload {
    /// Returns the workload for an object that serves requests with pods of its own.
    pub fn of(object: &ObjectRef) -> Option<Self> {
        if !object.serves_requests() || object.deploys_other_objects() {
            return None;
        }
        let kind = if object.kind == "Service" { "KnativeService" } else { &object.kind };
        Some(Self { kind: kind.to_owned(), namespace: object.namespace.clone(), name: object.name.clone() })
    }

    /// Formats the workload as an entry of [`WORKLOADS_ANNOTATION`].
    pub fn to_entry(&self) -> String {
        format!("{}/{}/{}", self.kind, self.namespace, self.name)
    }

    fn from_entry(entry: &str) -> Option<Self> {
        let (kind, rest) = entry.split_once('/')?;
        let (namespace, name) = rest.split_once('/')?;
        let is_name = name.len() <= MAX_NAME_BYTES && name.split('.').all(is_dns_part);
        let is_valid = KINDS.contains(&kind) && is_dns_label(namespace) && is_name;
        is_valid.then(|| Self { kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() })
    }
}

impl Manifest {
    /// Returns the values of the [`TARGET_NAMESPACE_FIELDS`]. Scopes and policies count them like the object's own namespace.
    pub fn target_namespaces(&self) -> Vec<&str> {
        if !self.object().is_applied_by_flux() {
            return Vec::new();
        }
        let names = TARGET_NAMESPACE_FIELDS.iter().filter_map(|field| self.0["spec"][field].as_str());
        names.filter(|name| !name.is_empty()).collect()
    }

    /// Returns the entries of [`WORKLOADS_ANNOTATION`], or `None` without it. A malformed entry is an error with its text.
    pub fn declared_workloads(&self) -> Option<impl Iterator<Item = Result<MeasuredWorkload, &str>>> {
        let text = self.0["metadata"]["annotations"][WORKLOADS_ANNOTATION].as_str()?;
        Some(text.split_whitespace().map(|entry| MeasuredWorkload::from_entry(entry).ok_or(entry)))
    }
}
