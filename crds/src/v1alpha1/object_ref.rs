//! References to Kubernetes objects, and static facts about their kinds.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A reference to a Kubernetes object.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ObjectRef {
    /// The API group and version of the object, for example apps/v1.
    #[schemars(length(min = 1, max = 317))]
    pub api_version: String,
    /// The kind of the object.
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,
    /// The namespace of the object. Empty for cluster-scoped objects.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub namespace: String,
    /// The name of the object.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

impl ObjectRef {
    /// Creates a reference for which the API version does not matter, such as an entry in the status of Argo CD or Flux.
    pub fn in_group(group: &str, kind: &str, namespace: &str, name: &str) -> Self {
        Self {
            api_version: format!("{group}/v1").trim_start_matches('/').to_owned(),
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }

    /// Returns true for an Argo CD `Application`.
    pub fn is_application(&self) -> bool {
        self.group() == "argoproj.io" && self.kind == "Application"
    }

    /// Returns true for a Flux `HelmRelease`.
    pub fn is_helm_release(&self) -> bool {
        self.group() == "helm.toolkit.fluxcd.io" && self.kind == "HelmRelease"
    }

    /// Returns true for a `Rollout` of Argo Rollouts.
    pub fn is_argo_rollout(&self) -> bool {
        self.group() == "argoproj.io" && self.kind == "Rollout"
    }

    /// Returns true for a ConfigMap.
    pub fn is_config_map(&self) -> bool {
        self.group().is_empty() && self.kind == "ConfigMap"
    }

    /// Returns the API group, which is empty for the core group.
    pub fn group(&self) -> &str {
        self.api_version.split_once('/').map_or("", |(group, _)| group)
    }

    /// Returns true if the object is a `CronJob`.
    pub fn is_cron_job(&self) -> bool {
        (self.group(), self.kind.as_str()) == ("batch", "CronJob")
    }

    /// Returns true if the object is a Namespace.
    pub fn is_namespace(&self) -> bool {
        (self.group(), self.kind.as_str()) == ("", "Namespace")
    }

    /// Returns the namespace that the object is part of. A Namespace is part of itself.
    pub fn scope_namespace(&self) -> &str {
        if self.is_namespace() { &self.name } else { &self.namespace }
    }

    /// Returns true if the object is a Secret.
    pub fn is_secret(&self) -> bool {
        (self.group(), self.kind.as_str()) == ("", "Secret")
    }

    /// Returns the dot-separated path at which an object of this kind has its pod spec, if it has one.
    pub fn pod_spec_path(&self) -> &'static str {
        if self.is_cron_job() { "spec.jobTemplate.spec.template.spec" } else { "spec.template.spec" }
    }

    /// Returns the object's identity without its API version, such as `Deployment.apps/shop/checkout` or `Namespace//shop`.
    pub fn key(&self) -> String {
        format!("{}/{}/{}", self.qualified_kind(), self.namespace, self.name)
    }

    /// Returns the kind with its API group, such as `Deployment.apps`.
    pub fn qualified_kind(&self) -> String {
        match self.group() {
            "" => self.kind.clone(),
            group => format!("{}.{group}", self.kind),
        }
    }

    /// Returns true if both references identify the same object, ignoring the API version.
    pub fn is_same(&self, other: &Self) -> bool {
        let Self { api_version: _, kind, namespace, name } = self;
        // Large payloads compare a million pairs, and most of them differ in the name.
        *name == other.name && *kind == other.kind && *namespace == other.namespace && self.group() == other.group()
    }
}

/// Formats the reference as "Deployment shop/checkout", or as "Namespace shop" for a cluster-scoped object.
impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { api_version: _, kind, namespace, name } = self;
        match namespace.as_str() {
            "" => write!(f, "{kind} {name}"),
            namespace => write!(f, "{kind} {namespace}/{name}"),
        }
    }
}

/// The API groups and kinds of objects that serve requests or manage workloads that do.
const SERVING_KINDS: [(&str, &str); 11] = [
    ("apps", "Deployment"),
    ("apps", "StatefulSet"),
    ("apps", "DaemonSet"),
    ("argoproj.io", "Rollout"),
    ("argoproj.io", "Application"),
    ("apps.kruise.io", "CloneSet"),
    ("apps.kruise.io", "StatefulSet"),
    ("apps.kruise.io", "DaemonSet"),
    ("kustomize.toolkit.fluxcd.io", "Kustomization"),
    ("helm.toolkit.fluxcd.io", "HelmRelease"),
    ("serving.knative.dev", "Service"),
];

impl ObjectRef {
    /// Returns true if Argo CD or Flux deploys other objects on behalf of this one, possibly to other namespaces.
    pub fn deploys_other_objects(&self) -> bool {
        match self.group() {
            "argoproj.io" => matches!(self.kind.as_str(), "Application" | "ApplicationSet"),
            "source.toolkit.fluxcd.io" | "kustomize.toolkit.fluxcd.io" | "helm.toolkit.fluxcd.io" => true,
            _ => false,
        }
    }

    /// Returns true for a Flux `HelmRelease` or `Kustomization`, whose content Flux applies with its own permissions.
    pub fn is_applied_by_flux(&self) -> bool {
        matches!(self.group(), "helm.toolkit.fluxcd.io" | "kustomize.toolkit.fluxcd.io")
    }

    /// Returns true if objects of this kind serve requests or manage workloads that do.
    pub fn serves_requests(&self) -> bool {
        SERVING_KINDS.contains(&(self.group(), self.kind.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_26_workloads_and_their_owners_serve_requests() {
        for (api_version, kind, expected) in [
            ("apps/v1", "Deployment", true),
            ("argoproj.io/v1alpha1", "Rollout", true),
            ("helm.toolkit.fluxcd.io/v2", "HelmRelease", true),
            ("v1", "ConfigMap", false),
            ("v1", "Service", false),
            ("batch/v1", "Job", false),
            ("apiextensions.k8s.io/v1", "CustomResourceDefinition", false),
            ("example.com/v1", "Deployment", false),
        ] {
            let object = ObjectRef { api_version: api_version.into(), kind: kind.into(), ..ObjectRef::default() };
            assert_eq!(object.serves_requests(), expected, "{api_version} {kind}");
        }
    }
}
