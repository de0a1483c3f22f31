//! Resolves dependencies within a change, where an object is rejected only because another has not been applied yet. No
//! I/O.

use std::collections::BTreeSet;

use crds::ObjectRef;
use serde_json::Value;

use crate::apply::desired::{DesiredObject, order};
use crate::cluster::Error;

/// An object that must wait for other objects in the same change.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingObject {
    /// The waiting object.
    pub(crate) object: ObjectRef,
    /// Human-readable reason the object cannot be applied yet.
    pub(crate) rejection: String,
    /// Objects that have to be applied first.
    pub(crate) depends_on: Vec<ObjectRef>,
}

/// Kinds that control admission, as (group, kind). Changing one can turn a rejection into an acceptance.
const ADMISSION_KINDS: [(&str, &str); 8] = [
    ("", "LimitRange"),
    ("", "ResourceQuota"),
    ("admissionregistration.k8s.io", "MutatingAdmissionPolicy"),
    ("admissionregistration.k8s.io", "MutatingAdmissionPolicyBinding"),
    ("admissionregistration.k8s.io", "MutatingWebhookConfiguration"),
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy"),
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicyBinding"),
    ("admissionregistration.k8s.io", "ValidatingWebhookConfiguration"),
];

/// Returns true if `target` is the CRD for `object`.
pub(crate) fn is_crd_for(target: &DesiredObject, object: &ObjectRef) -> bool {
    // The API server requires the name to be PLURAL.GROUP.
    target.object.kind == "CustomResourceDefinition"
        && target.object.name.split_once('.').is_some_and(|(_, group)| group == object.group())
        && target.declared_kinds.contains(&object.kind)
}

/// Returns true if `target` provides the kind of `object` indirectly, through an operator's template or an aggregated
/// API server.
pub(crate) fn provides_kind(target: &DesiredObject, object: &ObjectRef) -> bool {
    if target.object.kind == "APIService" {
        let manifest = target.manifest.unpack();
        let [group, version] = ["/spec/group", "/spec/version"].map(|path| manifest.pointer(path));
        let served = [group, version].map(|part| part.and_then(Value::as_str).unwrap_or_default()).join("/");
        return served == object.api_version;
    }
    !target.object.is_same(object) && target.declared_kinds.contains(&object.kind)
}

/// The RBAC API group. RBAC objects are always applied in the first stage: a dependency may need them but does not
/// reference them, so they cannot be found by following references.
pub(crate) const RBAC_GROUP: &str = "rbac.authorization.k8s.io";

/// Returns the objects to apply while others are pending: their dependencies and, transitively, every object that those
/// reference.
pub(crate) fn first_stage(desired_objects: &[DesiredObject], pending: &[PendingObject]) -> Vec<DesiredObject> {
    let is_pending = |target: &DesiredObject| pending.iter().any(|entry| entry.object.is_same(&target.object));
    let is_needed =
        |object: &ObjectRef| pending.iter().flat_map(|entry| &entry.depends_on).any(|needed| needed.is_same(object));
    let is_first = |target: &DesiredObject| {
        is_needed(&target.object) || order::is_applied_first(&target.object) || target.object.group() == RBAC_GROUP
    };
    let (mut stage_objects, mut remaining): (Vec<_>, Vec<_>) =
        desired_objects.iter().filter(|target| !is_pending(target)).cloned().partition(is_first);
    let mut visited = 0;
    while let Some(manifest) = stage_objects.get(visited).map(|target| target.manifest.unpack()) {
        let names = string_values(&manifest);
        let (referenced, others): (Vec<_>, Vec<_>) =
            remaining.into_iter().partition(|other| names.contains(other.object.name.as_str()));
        stage_objects.extend(referenced);
        remaining = others;
        visited += 1;
    }
    // Defer a policy binding whose parameter object is pending. Otherwise the API server would reject every object that
    // it matches.
    let is_deferred = |target: &DesiredObject| {
        let manifest = target.manifest.unpack();
        let parameter = manifest.pointer("/spec/paramRef/name").and_then(Value::as_str);
        parameter.is_some_and(|name| pending.iter().any(|entry| entry.object.name == name))
    };
    let undeferred: Vec<DesiredObject> = stage_objects.iter().filter(|target| !is_deferred(target)).cloned().collect();
    if undeferred.iter().any(|target| is_needed(&target.object)) { undeferred } else { stage_objects }
}

/// Returns all string values in a manifest.
fn string_values(manifest: &Value) -> BTreeSet<&str> {
    match manifest {
        Value::String(text) => [text.as_str()].into(),
        Value::Array(elements) => elements.iter().flat_map(string_values).collect(),
        Value::Object(fields) => fields.values().flat_map(string_values).collect(),
        _ => BTreeSet::new(),
    }
}

/// Returns true if applying `other` could resolve this error from reading or writing `object`.
pub(crate) fn may_resolve(other: &DesiredObject, object: &ObjectRef, error: &Error) -> bool {
    if let Some(message) = error.webhook_failure() {
        return !other.object.is_same(object) && may_fix_webhook(other, object, message);
    }
    let Some(message) = error.rejection().or_else(|| error.schema_mismatch()) else { return false };
    // No other object can make an immutable field mutable.
    if other.object.is_same(object) || message.contains("immutable") {
        return false;
    }
    let ObjectRef { kind, name, .. } = &other.object;
    let is_admission =
        ADMISSION_KINDS.contains(&(other.object.group(), kind.as_str())) && is_named_in_rejection(other, message);
    let is_denied = is_denial(error);
    let is_own_namespace = kind == "Namespace" && *name == object.namespace;
    // Matches "no PriorityClass with name slow was found" and "error looking up service account shop/web: …".
    let normalized = message.to_lowercase().replace(' ', "");
    let is_named = normalized.contains(&kind.to_lowercase()) && message.contains(name.as_str());
    is_crd_for(other, object)
        || (is_admission && is_denied)
        || (is_own_namespace && is_denied)
        || (is_named && reports_missing(message))
}

/// Like [`may_resolve`], for restoring `other`. A restored CRD only accepts more values, which lifts no denial.
pub(crate) fn may_resolve_in_rollback(other: &DesiredObject, object: &ObjectRef, error: &Error) -> bool {
    may_resolve(other, object, error) && !(is_crd_for(other, object) && is_denial(error))
}

/// Returns true if authorization or admission denied the request.
fn is_denial(error: &Error) -> bool {
    error.is_forbidden() || error.rejection().is_some_and(|message| message.contains("denied"))
}

/// Returns true if the rejection names this admission object, or if its kind is never named in rejections.
///
/// Other admission objects are unrelated, and applying a new one early would activate it before its dependencies.
fn is_named_in_rejection(rule: &DesiredObject, message: &str) -> bool {
    let manifest = rule.manifest.unpack();
    let hooks = manifest["webhooks"].as_array().into_iter().flatten().filter_map(|hook| hook["name"].as_str());
    let mut candidates = hooks.chain([rule.object.name.as_str()]);
    ["LimitRange", "MutatingAdmissionPolicy", "MutatingAdmissionPolicyBinding"].contains(&rule.object.kind.as_str())
        || candidates.any(|name| message.contains(name))
}

/// Returns true if applying `other` could make a webhook reachable or stop the API server from calling it.
fn may_fix_webhook(other: &DesiredObject, object: &ObjectRef, message: &str) -> bool {
    let ObjectRef { kind, namespace, name, .. } = &other.object;
    let configures_webhook = if message.contains("conversion webhook") {
        is_crd_for(other, object)
    } else {
        // A namespace can be exempted by its labels.
        kind.ends_with("WebhookConfiguration") || (kind == "Namespace" && *name == object.namespace)
    };
    // Anything in the webhook Service's namespace: the Service, its backend, and their dependencies.
    let is_in_webhook_namespace = !namespace.is_empty() && message.contains(&format!(".{namespace}.svc"));
    configures_webhook || is_in_webhook_namespace
}

/// Returns true if a message reports a missing object.
fn reports_missing(message: &str) -> bool {
    ["not found", "was found", "looking up", "does not exist"].iter().any(|phrase| message.contains(phrase))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::api_error;
    use crate::testing::objects::config_map_ref;

    fn set(target: &mut DesiredObject, field: &str, value: Value) {
        let mut manifest = target.manifest.unpack();
        manifest[field] = value;
        *target = DesiredObject::from_manifest(&crds::Manifest(manifest));
    }

    fn target(api_version: &str, kind: &str, name: &str) -> DesiredObject {
        let manifest = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}});
        DesiredObject::from_manifest(&crds::Manifest(manifest))
    }

    #[test]
    fn rejection_may_be_resolved_by_object_in_same_change() {
        let pod = ObjectRef { kind: "Pod".to_owned(), ..config_map_ref("a") };
        // Messages from Kubernetes 1.37.
        let class = "pods \"a\" is forbidden: no PriorityClass with name slow was found";
        let account =
            "pods \"a\" is forbidden: error looking up service account shop/web: serviceaccount \"web\" not found";
        let quota = "pods \"a\" is forbidden: exceeded quota: small, requested: pods=1, used: pods=1, limited: pods=1";
        let policy = "configmaps \"a\" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: no";
        let mut hook = target("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "rules");
        set(&mut hook, "webhooks", json!([{"name": "images.example.com"}]));
        let immutable = "Job.batch \"a\" is invalid: spec.template: Invalid value: {}: field is immutable";
        for (other, error, expected) in [
            (target("scheduling.k8s.io/v1", "PriorityClass", "slow"), api_error(403, class), true),
            (target("scheduling.k8s.io/v1", "PriorityClass", "fast"), api_error(403, class), false),
            (target("v1", "ServiceAccount", "web"), api_error(403, account), true),
            (target("v1", "ConfigMap", "web"), api_error(403, account), false),
            (target("v1", "ResourceQuota", "small"), api_error(403, quota), true),
            (target("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy", "p"), api_error(422, policy), true),
            (
                target("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicy", "x"),
                api_error(422, policy),
                false,
            ),
            (hook.clone(), api_error(403, "admission webhook \"images.example.com\" denied the request: no"), true),
            (hook, api_error(403, policy), false),
            (target("v1", "Namespace", "shop"), api_error(403, "violates PodSecurity \"restricted:latest\""), true),
            (target("v1", "Namespace", "shop"), api_error(422, immutable), false),
            (target("v1", "ResourceQuota", "small"), api_error(503, "no"), false),
        ] {
            assert_eq!(may_resolve(&other, &pod, &error), expected, "{} {error}", other.object);
        }
    }

    #[test]
    fn unreachable_webhook_depends_on_configuration_service_and_backend() {
        // Message from Kubernetes 1.37.
        let message = "Internal error occurred: failed calling webhook \"rules.example.com\": failed to call webhook: Post \
                       \"https://operator.plant.svc:443/validate?timeout=3s\": service \"operator\" not found";
        let in_namespace = |namespace: &str, mut target: DesiredObject| {
            target.object.namespace = namespace.to_owned();
            target
        };
        for (other, expected) in [
            (target("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "rules"), true),
            (target("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", "rules"), true),
            (in_namespace("plant", target("v1", "Service", "operator")), true),
            (in_namespace("plant", target("apps/v1", "Deployment", "anything")), true),
            (in_namespace("shop", target("apps/v1", "Deployment", "operator")), false),
            (target("v1", "Namespace", "shop"), true),
            (target("v1", "Namespace", "plant"), false),
            (target("v1", "ResourceQuota", "rules"), false),
        ] {
            assert_eq!(
                may_resolve(&other, &config_map_ref("a"), &api_error(500, message)),
                expected,
                "{}",
                other.object
            );
        }
        let itself = in_namespace("plant", target("v1", "ConfigMap", "a"));
        assert!(!may_resolve(&itself, &itself.object, &api_error(500, message)));
        assert!(!may_resolve(&itself, &config_map_ref("a"), &api_error(500, "etcdserver: request timed out")));
    }

    #[test]
    fn conversion_failure_depends_on_crd_and_webhook_service() {
        // Message from Kubernetes 1.37.
        let message = "Internal error occurred: StorageError: corrupt object, Code: 7, Key: /plant.example.com/valves/shop/main, \
                       ResourceVersion: 0, AdditionalErrorMsg: object not decodable revision=1910: conversion webhook for \
                       plant.example.com/v1, Kind=Valve failed: Post \"https://operator.plant.svc:443/convert?timeout=30s\": \
                       service \"operator\" not found";
        let mut crd = target("apiextensions.k8s.io/v1", "CustomResourceDefinition", "valves.plant.example.com");
        set(&mut crd, "spec", json!({"group": "plant.example.com", "names": {"kind": "Valve"}}));
        let mut service = target("v1", "Service", "operator");
        service.object.namespace = "plant".to_owned();
        let hook = target("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "rules");
        let valve = target("plant.example.com/v1", "Valve", "main").object;
        let resolved = [crd, service, hook].map(|other| may_resolve(&other, &valve, &api_error(500, message)));
        assert_eq!(resolved, [true, true, false]);
    }

    #[test]
    fn policy_binding_is_applied_after_its_parameters() {
        let mut binding = target("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicyBinding", "limits");
        set(
            &mut binding,
            "spec",
            json!({"policyName": "limits", "paramRef": {"namespace": "shop", "name": "limits-4"}}),
        );
        let all = [
            binding,
            target("apps/v1", "Deployment", "web"),
            target("apps/v1", "Deployment", "other"),
            target("v1", "ConfigMap", "limits-4"),
            target("v1", "ConfigMap", "other-settings"),
        ];
        // Message from Kubernetes 1.37.
        let denied = "deployments.apps \"web\" is forbidden: ValidatingAdmissionPolicy 'limits' with binding 'limits' denied \
                      request: at most 2 replicas";
        let web = all[1].object.clone();
        let depends_on = all.iter().filter(|other| may_resolve(other, &web, &api_error(422, denied)));
        let depends_on = depends_on.map(|other| other.object.clone()).collect();
        let pending = [PendingObject { object: web, rejection: denied.to_owned(), depends_on }];
        let mut stage_objects = first_stage(&all, &pending);
        order::sort_for_apply(&mut stage_objects, |target| target.object.clone());
        let applied_names: Vec<&str> = stage_objects.iter().map(|target| target.object.name.as_str()).collect();
        assert_eq!(applied_names, ["limits-4", "limits"]);
    }

    #[test]
    fn kind_can_be_provided_by_template_or_api_service() {
        let labels = ObjectRef {
            api_version: "constraints.example.com/v1".to_owned(),
            kind: "NeededLabels".to_owned(),
            ..config_map_ref("all")
        };
        let mut template = target("templates.example.com/v1", "ConstraintTemplate", "neededlabels");
        set(&mut template, "spec", json!({"crd": {"spec": {"names": {"kind": "NeededLabels"}}}}));
        let mut served = target("apiregistration.k8s.io/v1", "APIService", "v1.constraints.example.com");
        set(&mut served, "spec", json!({"group": "constraints.example.com", "version": "v1"}));
        let mut scaler = target("autoscaling/v2", "HorizontalPodAutoscaler", "web");
        set(&mut scaler, "spec", json!({"scaleTargetRef": {"kind": "NeededLabels", "name": "all"}}));
        assert_eq!([template, served, scaler].map(|other| provides_kind(&other, &labels)), [true, true, false]);
    }

    #[test]
    fn unknown_field_depends_on_crd_update() {
        let mut crd = target("apiextensions.k8s.io/v1", "CustomResourceDefinition", "valves.plant.example.com");
        set(&mut crd, "spec", json!({"group": "plant.example.com", "names": {"kind": "Valve"}}));
        let error = api_error(
            500,
            "failed to create typed patch object (shop/main; plant.example.com/v1, Kind=Valve): .spec.mode: \
                                 field not declared in schema",
        );
        let valve = |group: &str| ObjectRef {
            api_version: format!("{group}/v1"),
            kind: "Valve".to_owned(),
            ..config_map_ref("main")
        };
        assert!(may_resolve(&crd, &valve("plant.example.com"), &error));
        assert!(!may_resolve(&crd, &valve("other.example.com"), &error));
        let denial = api_error(400, "admission webhook denied the request: cannot downgrade");
        assert!(may_resolve_in_rollback(&crd, &valve("plant.example.com"), &error));
        assert!(!may_resolve_in_rollback(&crd, &valve("plant.example.com"), &denial));
    }
}
