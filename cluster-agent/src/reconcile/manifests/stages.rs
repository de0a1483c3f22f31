//! Changes that go on in stages: an object that is refused only because another one of the same change is not there
//! yet. No I/O.

use crds::ObjectRef;
use serde_json::Value;

use super::phases;
use super::wanted::WantedObject;
use crate::cluster::Error;

/// An object that has to wait for others of the same change.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Pending {
    /// The object.
    pub(super) object: ObjectRef,
    /// The reason why the object can't be set until then, for people.
    pub(super) refusal: String,
    /// Objects that have to be applied first.
    pub(super) needs: Vec<ObjectRef>,
}

/// Kinds by which a cluster says what it takes, with their API groups: what they refuse before a change they may take
/// after it.
const RULES: [(&str, &str); 8] = [
    ("", "LimitRange"),
    ("", "ResourceQuota"),
    ("admissionregistration.k8s.io", "MutatingAdmissionPolicy"),
    ("admissionregistration.k8s.io", "MutatingAdmissionPolicyBinding"),
    ("admissionregistration.k8s.io", "MutatingWebhookConfiguration"),
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicy"),
    ("admissionregistration.k8s.io", "ValidatingAdmissionPolicyBinding"),
    ("admissionregistration.k8s.io", "ValidatingWebhookConfiguration"),
];

/// True if this object defines the kind of the other one.
pub(super) fn defines(target: &WantedObject, object: &ObjectRef) -> bool {
    let text = |pointer: &str| target.manifest.pointer(pointer).and_then(Value::as_str);
    target.object.kind == "CustomResourceDefinition"
        && text("/spec/group") == Some(object.group())
        && text("/spec/names/kind") == Some(&object.kind)
}

/// True if this object has somebody else define the kind of the other one, or serve it: an operator by a template, or a
/// server of its own.
pub(super) fn brings(target: &WantedObject, object: &ObjectRef) -> bool {
    if target.object.kind == "APIService" {
        let [group, version] = ["/spec/group", "/spec/version"].map(|path| target.manifest.pointer(path));
        let served = [group, version].map(|part| part.and_then(Value::as_str).unwrap_or_default()).join("/");
        return served == object.api_version;
    }
    !target.object.is_same(object) && names_kind(&target.manifest, &object.kind)
}

/// True if a manifest has the names of this kind, as definitions have them and all that definitions are made from.
fn names_kind(manifest: &Value, kind: &str) -> bool {
    match manifest {
        Value::Array(elements) => elements.iter().any(|element| names_kind(element, kind)),
        Value::Object(fields) => fields.iter().any(|(name, value)| {
            let is_named = name.to_lowercase().ends_with("names") && value["kind"] == kind;
            is_named || names_kind(value, kind)
        }),
        _ => false,
    }
}

/// The API group of rights, which whoever is needed may need, and which name him, not the other way round.
pub(super) const RIGHTS: &str = "rbac.authorization.k8s.io";

/// The objects that are applied while others have to wait: those that these need, and all that they name in turn.
pub(super) fn first(all: &[WantedObject], pending: &[Pending]) -> Vec<WantedObject> {
    let waits = |target: &WantedObject| pending.iter().any(|one| one.object.is_same(&target.object));
    let is_needed = |object: &ObjectRef| pending.iter().flat_map(|one| &one.needs).any(|needed| needed.is_same(object));
    let is_first = |target: &WantedObject| {
        is_needed(&target.object) || phases::is_first(&target.object) || target.object.group() == RIGHTS
    };
    let (mut chosen, mut rest): (Vec<_>, Vec<_>) =
        all.iter().filter(|target| !waits(target)).cloned().partition(is_first);
    let mut looked_at = 0;
    while let Some(manifest) = chosen.get(looked_at).map(|target| target.manifest.clone()) {
        let (named, others): (Vec<_>, Vec<_>) =
            rest.into_iter().partition(|other| names(&manifest, &other.object.name));
        chosen.extend(named);
        rest = others;
        looked_at += 1;
    }
    // What others are judged by comes with its parameters, or the API server refuses them all.
    let comes_later = |target: &WantedObject| {
        let parameter = target.manifest.pointer("/spec/paramRef/name").and_then(Value::as_str);
        parameter.is_some_and(|name| pending.iter().any(|one| one.object.name == name))
    };
    let now: Vec<WantedObject> = chosen.iter().filter(|target| !comes_later(target)).cloned().collect();
    if now.iter().any(|target| is_needed(&target.object)) { now } else { chosen }
}

/// True if this text is anywhere in a manifest.
fn names(manifest: &Value, name: &str) -> bool {
    match manifest {
        Value::String(text) => text == name,
        Value::Array(elements) => elements.iter().any(|element| names(element, name)),
        Value::Object(fields) => fields.values().any(|value| names(value, name)),
        _ => false,
    }
}

/// True if a change of `other` may have the API server take `object`, or read it, which it refuses with this error.
pub(super) fn may_cure(other: &WantedObject, object: &ObjectRef, error: &Error) -> bool {
    if let Some(message) = error.unanswered() {
        return !other.object.is_same(object) && may_answer(other, object, message);
    }
    let Some(message) = error.refusal().or_else(|| error.untyped()) else { return false };
    // Nothing that others do makes a field mutable.
    if other.object.is_same(object) || message.contains("immutable") {
        return false;
    }
    let ObjectRef { kind, name, .. } = &other.object;
    let is_rule = RULES.contains(&(other.object.group(), kind.as_str())) && is_blamed(other, message);
    let is_denied = error.is_forbidden() || message.contains("denied");
    let is_around = kind == "Namespace" && *name == object.namespace;
    // "no PriorityClass with name slow was found", "error looking up service account shop/web: …".
    let words = message.to_lowercase().replace(' ', "");
    let is_named = words.contains(&kind.to_lowercase()) && message.contains(name.as_str());
    defines(other, object) || (is_rule && is_denied) || (is_around && is_denied) || (is_named && is_missed(message))
}

/// True if a refusal names this rule, or is one of a kind that never does. Any other rule has nothing to do with it, and
/// one that is new would only come into force before what it needs.
fn is_blamed(rule: &WantedObject, message: &str) -> bool {
    let hooks = rule.manifest["webhooks"].as_array().into_iter().flatten().filter_map(|hook| hook["name"].as_str());
    let mut names = hooks.chain([rule.object.name.as_str()]);
    ["LimitRange", "MutatingAdmissionPolicy", "MutatingAdmissionPolicyBinding"].contains(&rule.object.kind.as_str())
        || names.any(|name| message.contains(name))
}

/// True if a change of `other` may have a webhook answer, or have the API server not ask it any more.
fn may_answer(other: &WantedObject, object: &ObjectRef, message: &str) -> bool {
    let ObjectRef { kind, namespace, name, .. } = &other.object;
    let is_asked_by = if message.contains("conversion webhook") {
        defines(other, object)
    } else {
        // A namespace may be left out by its labels.
        kind.ends_with("WebhookConfiguration") || (kind == "Namespace" && *name == object.namespace)
    };
    // Whatever is beside the service: itself, what runs behind it, and what that needs.
    let is_beside = !namespace.is_empty() && message.contains(&format!(".{namespace}.svc"));
    is_asked_by || is_beside
}

/// True if a message says that something is not there.
fn is_missed(message: &str) -> bool {
    ["not found", "was found", "looking up", "does not exist"].iter().any(|words| message.contains(words))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::config_ref;
    use super::*;
    use crate::cluster::api_error;

    fn target(api_version: &str, kind: &str, name: &str) -> WantedObject {
        let manifest = json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}});
        WantedObject::of(&crds::Manifest(manifest))
    }

    #[test]
    fn what_an_earlier_object_of_the_same_change_may_cure_is_not_final() {
        let pod = ObjectRef { kind: "Pod".to_owned(), ..config_ref("a") };
        // As API servers of Kubernetes 1.37 say it.
        let class = "pods \"a\" is forbidden: no PriorityClass with name slow was found";
        let account =
            "pods \"a\" is forbidden: error looking up service account shop/web: serviceaccount \"web\" not found";
        let quota = "pods \"a\" is forbidden: exceeded quota: small, requested: pods=1, used: pods=1, limited: pods=1";
        let policy = "configmaps \"a\" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: no";
        let mut hook = target("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "rules");
        hook.manifest["webhooks"] = json!([{"name": "images.example.com"}]);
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
            assert_eq!(may_cure(&other, &pod, &error), expected, "{} {error}", other.object);
        }
    }

    #[test]
    fn a_webhook_that_does_not_answer_is_cured_by_its_configuration_its_service_and_what_runs_behind_it() {
        // As API servers of Kubernetes 1.37 say it.
        let message = "Internal error occurred: failed calling webhook \"rules.example.com\": failed to call webhook: Post \
                       \"https://operator.plant.svc:443/validate?timeout=3s\": service \"operator\" not found";
        let within = |namespace: &str, mut target: WantedObject| {
            target.object.namespace = namespace.to_owned();
            target
        };
        for (other, expected) in [
            (target("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "rules"), true),
            (target("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", "rules"), true),
            (within("plant", target("v1", "Service", "operator")), true),
            (within("plant", target("apps/v1", "Deployment", "anything")), true),
            (within("shop", target("apps/v1", "Deployment", "operator")), false),
            (target("v1", "Namespace", "shop"), true),
            (target("v1", "Namespace", "plant"), false),
            (target("v1", "ResourceQuota", "rules"), false),
        ] {
            assert_eq!(may_cure(&other, &config_ref("a"), &api_error(500, message)), expected, "{}", other.object);
        }
        let itself = within("plant", target("v1", "ConfigMap", "a"));
        assert!(!may_cure(&itself, &itself.object, &api_error(500, message)));
        assert!(!may_cure(&itself, &config_ref("a"), &api_error(500, "etcdserver: request timed out")));
    }

    #[test]
    fn objects_that_a_broken_definition_hides_are_cured_by_the_definition_and_by_what_converts_them() {
        // As API servers of Kubernetes 1.37 say it.
        let message = "Internal error occurred: StorageError: corrupt object, Code: 7, Key: /plant.example.com/valves/shop/main, \
                       ResourceVersion: 0, AdditionalErrorMsg: object not decodable revision=1910: conversion webhook for \
                       plant.example.com/v1, Kind=Valve failed: Post \"https://operator.plant.svc:443/convert?timeout=30s\": \
                       service \"operator\" not found";
        let mut definition = target("apiextensions.k8s.io/v1", "CustomResourceDefinition", "valves.plant.example.com");
        definition.manifest["spec"] = json!({"group": "plant.example.com", "names": {"kind": "Valve"}});
        let mut service = target("v1", "Service", "operator");
        service.object.namespace = "plant".to_owned();
        let hook = target("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration", "rules");
        let valve = target("plant.example.com/v1", "Valve", "main").object;
        let cured = [definition, service, hook].map(|other| may_cure(&other, &valve, &api_error(500, message)));
        assert_eq!(cured, [true, true, false]);
    }

    #[test]
    fn what_others_are_judged_by_comes_after_its_parameters_also_when_it_goes_first() {
        let mut binding = target("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicyBinding", "limits");
        binding.manifest["spec"] =
            json!({"policyName": "limits", "paramRef": {"namespace": "shop", "name": "limits-4"}});
        let all = [
            binding,
            target("apps/v1", "Deployment", "web"),
            target("apps/v1", "Deployment", "other"),
            target("v1", "ConfigMap", "limits-4"),
            target("v1", "ConfigMap", "other-settings"),
        ];
        // As API servers of Kubernetes 1.37 say it.
        let denied = "deployments.apps \"web\" is forbidden: ValidatingAdmissionPolicy 'limits' with binding 'limits' denied \
                      request: at most 2 replicas";
        let web = all[1].object.clone();
        let needs = all.iter().filter(|other| may_cure(other, &web, &api_error(422, denied)));
        let needs = needs.map(|other| other.object.clone()).collect();
        let pending = [Pending { object: web, refusal: denied.to_owned(), needs }];
        let mut chosen = first(&all, &pending);
        phases::sort_for_apply(&mut chosen, |target| target.object.clone());
        let names: Vec<&str> = chosen.iter().map(|target| target.object.name.as_str()).collect();
        assert_eq!(names, ["limits-4", "limits"]);
    }

    #[test]
    fn a_kind_may_come_from_a_template_or_from_a_server_of_its_own() {
        let labels = ObjectRef {
            api_version: "constraints.example.com/v1".to_owned(),
            kind: "NeededLabels".to_owned(),
            ..config_ref("all")
        };
        let mut template = target("templates.example.com/v1", "ConstraintTemplate", "neededlabels");
        template.manifest["spec"] = json!({"crd": {"spec": {"names": {"kind": "NeededLabels"}}}});
        let mut served = target("apiregistration.k8s.io/v1", "APIService", "v1.constraints.example.com");
        served.manifest["spec"] = json!({"group": "constraints.example.com", "version": "v1"});
        let mut scaler = target("autoscaling/v2", "HorizontalPodAutoscaler", "web");
        scaler.manifest["spec"] = json!({"scaleTargetRef": {"kind": "NeededLabels", "name": "all"}});
        assert_eq!([template, served, scaler].map(|other| brings(&other, &labels)), [true, true, false]);
    }

    #[test]
    fn a_field_that_a_definition_has_yet_to_learn_is_not_final() {
        let mut definition = target("apiextensions.k8s.io/v1", "CustomResourceDefinition", "valves.plant.example.com");
        definition.manifest["spec"] = json!({"group": "plant.example.com", "names": {"kind": "Valve"}});
        let error = api_error(
            500,
            "failed to create typed patch object (shop/main; plant.example.com/v1, Kind=Valve): .spec.mode: \
                                 field not declared in schema",
        );
        let valve = |group: &str| ObjectRef {
            api_version: format!("{group}/v1"),
            kind: "Valve".to_owned(),
            ..config_ref("main")
        };
        assert!(may_cure(&definition, &valve("plant.example.com"), &error));
        assert!(!may_cure(&definition, &valve("other.example.com"), &error));
    }
}
