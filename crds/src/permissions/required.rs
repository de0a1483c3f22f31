//! Collects the permissions that the objects of a payload require.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::rbac;
use super::rules::ManifestRules;
use crate::v1alpha1::object_ref::ObjectRef;
use crate::v1alpha1::payload::manifest::Manifest;

/// The prefix of the Pod Security admission labels on a namespace.
pub const POD_SECURITY_LABEL_PREFIX: &str = "pod-security.kubernetes.io/";
/// The label with the Pod Security level that a namespace enforces.
pub const POD_SECURITY_ENFORCE_LABEL: &str = "pod-security.kubernetes.io/enforce";

/// The permissions that a payload requires. Objects are added one at a time, and only RBAC objects are kept.
#[derive(Debug, Default)]
pub struct RequiredPermissions {
    /// One object for each namespace, group and kind.
    samples: BTreeMap<(String, String, String), ObjectRef>,
    /// The resource names that the payload's CRDs define, by group and kind.
    defined: BTreeMap<(String, String), String>,
    /// An object occurs repeatedly if several revisions were added.
    rbac_objects: Vec<(ObjectRef, Value)>,
    /// True if a Namespace has a Pod Security label.
    pub pod_security_labels: bool,
}

impl RequiredPermissions {
    /// Adds an object of which only the reference is known.
    pub fn add_reference(&mut self, object: ObjectRef) {
        let key = (object.scope_namespace().to_owned(), object.group().to_owned(), object.kind.clone());
        self.samples.insert(key, object);
    }

    /// Adds an object that members receive.
    pub fn add(&mut self, manifest: &Manifest) {
        let object = manifest.object();
        let content = &manifest.0;
        let text = |pointer: &str| content.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        match (object.group(), object.kind.as_str()) {
            ("apiextensions.k8s.io", "CustomResourceDefinition") => {
                self.defined.insert((text("/spec/group"), text("/spec/names/kind")), text("/spec/names/plural"));
            }
            ("", "Namespace") => {
                let mut labels = content["metadata"]["labels"].as_object().into_iter().flatten();
                self.pod_security_labels |= labels.any(|(key, _)| key.starts_with(POD_SECURITY_LABEL_PREFIX));
            }
            (rbac::GROUP, _) => self.rbac_objects.push((object.clone(), content.clone())),
            _ => {}
        }
        self.add_reference(object);
    }

    /// Reduces a manifest to what [`Self::add`] reads, and to what decides how an Argo Rollout rolls back.
    pub fn outline(manifest: Manifest) -> Manifest {
        let object = manifest.object();
        if object.group() == rbac::GROUP || object.is_namespace() {
            return manifest;
        }
        let Manifest(content) = manifest;
        let metadata = json!({"namespace": object.namespace, "name": object.name});
        let mut outline = json!({"apiVersion": object.api_version, "kind": object.kind, "metadata": metadata});
        if object.kind == "CustomResourceDefinition" {
            outline["spec"] = json!({"group": content["spec"]["group"], "names": content["spec"]["names"]});
        }
        if object.is_application() {
            outline["spec"]["syncPolicy"]["automated"] = content["spec"]["syncPolicy"]["automated"].clone();
        }
        if object.is_argo_rollout() {
            for field in ["strategy", "rollbackWindow", "revisionHistoryLimit"] {
                outline["spec"][field] = content["spec"][field].clone();
            }
        }
        Manifest(outline)
    }

    /// Returns one object for each namespace and kind, with its resource name if a CRD in the payload defines it.
    pub fn kinds(&self) -> Vec<(&ObjectRef, Option<&str>)> {
        let defined = |object: &ObjectRef| self.defined.get(&(object.group().to_owned(), object.kind.clone()));
        self.samples.values().map(|object| (object, defined(object).map(String::as_str))).collect()
    }

    /// Returns the roles and bindings that need `rbacEscalation` and lack it: they grant more than `rules` name, or bind a
    /// role that is not in the payload.
    pub fn escalating(&self, rules: &ManifestRules) -> Vec<&ObjectRef> {
        let escalating = self.rbac_objects.iter().filter(|(object, content)| {
            let bound = rbac::bound_role(object, content);
            let role = self.rbac_objects.iter().find(|(other, _)| bound.as_ref() == Some(other)).map(|(_, role)| role);
            !rules.allows_escalation(object) && rbac::check_grant(object, content, role, rules).is_err()
        });
        escalating.map(|(object, _)| object).collect()
    }
}
