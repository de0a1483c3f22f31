//! Which objects another object needs in order to keep working. No I/O.

use std::collections::BTreeMap;

use crds::ObjectRef;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::health::live_objects::LiveObjects;
use crate::health::readiness::items_at;

/// Returns true if one of the `holders` [`needs`] `object`.
pub(super) fn is_needed_by(object: &ObjectRef, holders: &[ObjectRef], live_objects: &LiveObjects) -> bool {
    holders
        .iter()
        .any(|holder| live_objects.value(holder).is_some_and(|content| needs(holder, &content, object, live_objects)))
}

/// Returns true if the pods of `holder`, which has this content, need `object` to restart, to find each other, or to stay
/// authorized and protected.
pub(super) fn needs(holder: &ObjectRef, content: &Value, object: &ObjectRef, live_objects: &LiveObjects) -> bool {
    if !object.namespace.is_empty() && holder.namespace != object.namespace {
        return false;
    }
    let live = || live_objects.value(object).unwrap_or_default();
    let template = &content["spec"]["template"];
    match object.kind.as_str() {
        "Service" => content["spec"]["serviceName"] == *object.name,
        "NetworkPolicy" => selects_pods(&live()["spec"]["podSelector"], template),
        "PodDisruptionBudget" => selects_pods(&live()["spec"]["selector"], template),
        "RoleBinding" | "ClusterRoleBinding" => template["spec"]["serviceAccountName"]
            .as_str()
            .is_some_and(|account| binds_account(&live(), &holder.namespace, account)),
        "Role" | "ClusterRole" => {
            content["roleRef"]["kind"] == *object.kind && content["roleRef"]["name"] == *object.name
        }
        _ => references_object(&content["spec"], object) || is_flux_input(&content["spec"], object),
    }
}

/// Returns true if `holder` is an Ingress or a Service with this content, and sends requests to `object`.
pub(super) fn routes_to(holder: &ObjectRef, content: &Value, object: &ObjectRef, live_objects: &LiveObjects) -> bool {
    let spec = &content["spec"];
    match holder.kind.as_str() {
        _ if holder.namespace != object.namespace => false,
        "Ingress" if object.kind == "Service" => {
            let paths = items_at(spec, "/rules").flat_map(|rule| items_at(rule, "/http/paths"));
            let mut backends = paths.map(|path| &path["backend"]).chain([&spec["defaultBackend"]]);
            backends.any(|backend| backend["service"]["name"] == *object.name)
        }
        "Service" if object.serves_requests() => live_objects
            .value(object)
            .is_some_and(|live| selects_pods(&json!({"matchLabels": spec["selector"]}), &live["spec"]["template"])),
        _ => false,
    }
}

/// Returns true if the spec of a Flux object names `object` as its source or for its values.
fn is_flux_input(spec: &Value, object: &ObjectRef) -> bool {
    let sources = [&spec["sourceRef"], &spec["chartRef"], &spec["chart"]["spec"]["sourceRef"]];
    let mut inputs = spec["valuesFrom"].as_array().into_iter().flatten().chain(sources);
    inputs.any(|input| input["kind"] == *object.kind && input["name"] == *object.name)
}

/// Returns true if a selector matches a pod template by its labels. A policy for all pods does not belong to one workload,
/// and may be what a rollback has to remove.
fn selects_pods(selector: &Value, template: &Value) -> bool {
    let Ok(Ok(selector)) = LabelSelector::deserialize(selector).map(Selector::try_from) else { return false };
    let labels = BTreeMap::<String, String>::deserialize(&template["metadata"]["labels"]);
    !selector.selects_all() && labels.is_ok_and(|labels| selector.matches(&labels))
}

pub(in crate::apply) fn binds_account(binding: &Value, namespace: &str, name: &str) -> bool {
    binding["subjects"].as_array().into_iter().flatten().any(|subject| {
        let subject_namespace = subject.get("namespace").unwrap_or(&binding["metadata"]["namespace"]);
        subject["kind"] == "ServiceAccount" && subject["name"] == name && subject_namespace == namespace
    })
}

/// Returns the field through which pods reference this kind, or `None` if there is none or the kind is never deleted.
pub(in crate::apply) fn reference_field(object: &ObjectRef) -> Option<&'static str> {
    match (object.group(), object.kind.as_str()) {
        // A prefix that matches `configMap`, `configMapRef` and `configMapKeyRef` in volumes and env vars.
        ("", "ConfigMap") => Some("configMap"),
        ("", "ServiceAccount") => Some("serviceAccountName"),
        ("scheduling.k8s.io", "PriorityClass") => Some("priorityClassName"),
        ("node.k8s.io", "RuntimeClass") => Some("runtimeClassName"),
        ("resource.k8s.io", "ResourceClaim") => Some("resourceClaimName"),
        ("resource.k8s.io", "ResourceClaimTemplate") => Some("resourceClaimTemplateName"),
        ("secrets-store.csi.x-k8s.io", "SecretProviderClass") => Some("secretProviderClass"),
        _ => None,
    }
}

/// Returns true if a pod spec, or a value that contains one, references the object.
pub(in crate::apply) fn references_object(value: &Value, object: &ObjectRef) -> bool {
    let Some(field_prefix) = reference_field(object) else { return false };
    match value {
        Value::Object(fields) => fields.iter().any(|(field, value)| {
            let name = if field_prefix == "configMap" { &value["name"] } else { value };
            (field.starts_with(field_prefix) && *name == object.name.as_str()) || references_object(value, object)
        }),
        Value::Array(elements) => elements.iter().any(|element| references_object(element, object)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::live_objects::LiveObject;
    use crate::health::readiness::Readiness;
    use crate::testing::objects::{config_map_ref, object_ref};

    #[test]
    fn class_is_in_use_while_referenced() {
        let cron_job = json!({"jobTemplate": {"spec": {"template": {"spec":
            {"priorityClassName": "slow", "runtimeClassName": "gvisor", "containers": [],
            "volumes": [{"csi": {"volumeAttributes": {"secretProviderClass": "keys-h1"}}}]}}}}});
        for (api_version, kind, name, expected) in [
            ("scheduling.k8s.io/v1", "PriorityClass", "slow", true),
            ("scheduling.k8s.io/v1", "PriorityClass", "gvisor", false),
            ("node.k8s.io/v1", "RuntimeClass", "gvisor", true),
            ("example.com/v1", "PriorityClass", "slow", false),
            ("secrets-store.csi.x-k8s.io/v1", "SecretProviderClass", "keys-h1", true),
        ] {
            assert_eq!(
                references_object(&cron_job, &object_ref(api_version, kind, "", name)),
                expected,
                "{api_version} {kind}"
            );
        }
    }

    #[test]
    fn rule_20_retained_workload_keeps_its_permissions_and_policies() {
        let template = json!({"metadata": {"labels": {"app": "db"}}, "spec": {"serviceAccountName": "db"}});
        let binding = |name| {
            json!({"metadata": {"namespace": "shop"}, "subjects": [{"kind": "ServiceAccount", "name": name}],
                "roleRef": {"kind": "Role", "name": name}})
        };
        let has_app = json!({"key": "app", "operator": "Exists"});
        let rows = [
            ("StatefulSet", "db", json!({"spec": {"template": template}}), false),
            ("RoleBinding", "db", binding("db"), true),
            ("RoleBinding", "web", binding("web"), false),
            ("Role", "db", json!({}), true),
            ("Role", "web", json!({}), false),
            ("NetworkPolicy", "db", json!({"spec": {"podSelector": {"matchLabels": {"app": "db"}}}}), true),
            ("NetworkPolicy", "any", json!({"spec": {"podSelector": {"matchExpressions": [has_app]}}}), true),
            ("NetworkPolicy", "all", json!({"spec": {"podSelector": {}}}), false),
            ("PodDisruptionBudget", "web", json!({"spec": {"selector": {"matchLabels": {"app": "web"}}}}), false),
        ];
        let objects = rows.each_ref().map(|(kind, name, ..)| object_ref("v1", kind, "shop", name));
        let values = rows.iter().map(|(_, _, value, _)| Some(LiveObject::new(value.clone(), Readiness::Unchecked)));
        let live_objects = LiveObjects(objects.iter().cloned().zip(values).collect());
        for (object, (.., is_needed)) in objects.iter().zip(&rows) {
            assert_eq!(is_needed_by(object, &objects[..2], &live_objects), *is_needed, "{object}");
        }
    }

    #[test]
    fn config_map_and_service_account_references_are_found() {
        let account = ObjectRef { kind: "ServiceAccount".to_owned(), ..config_map_ref("a") };
        for (pod, expected) in [
            (json!({"containers": [{"envFrom": [{"configMapRef": {"name": "a"}}]}]}), [true, false]),
            (
                json!({"containers": [{"env": [{"valueFrom": {"configMapKeyRef": {"name": "a", "key": "x"}}}]}]}),
                [true, false],
            ),
            (json!({"volumes": [{"projected": {"sources": [{"configMap": {"name": "a"}}]}}]}), [true, false]),
            (json!({"volumes": [{"secret": {"name": "a"}}, {"configMap": {"name": "b"}}]}), [false, false]),
            (json!({"spec": {"template": {"spec": {"serviceAccountName": "a"}}}}), [false, true]),
        ] {
            assert_eq!(
                [&config_map_ref("a"), &account].map(|object| references_object(&pod, object)),
                expected,
                "{pod}"
            );
        }
    }
}
