//! Which changes can start with a pod canary (rule 89). The agent and `plan` share these rules.

pub mod bridge;
mod update;

use serde_json::Value;

pub use self::update::Update;
use crate::ObjectRef;
use crate::config_changes::{RESTART_ANNOTATION, list_references};

/// Why an update cannot be limited to some pods. The text follows the name of the object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// The workload is of another kind.
    #[error("is neither a Deployment nor a StatefulSet")]
    Kind,
    /// The payload is a field patch.
    #[error("is changed by a field patch, and pods needs images or manifests")]
    FieldPatch,
    /// The object deploys others, or Argo CD or Flux would revert its manifest.
    #[error("is reconciled by Argo CD or Flux, so pods needs a rollout that sets only the image of the workload")]
    GitOps,
    /// Argo CD or Flux would revert the borrowed fields. The text has the configuration that prevents this.
    #[error("{0}")]
    Reverted(String),
    /// The workload has this strategy instead of `RollingUpdate`.
    #[error("has the {0} strategy")]
    Strategy(String),
    /// The Deployment allows no pod beyond its replicas.
    #[error("has maxSurge 0, and the canary is an additional pod")]
    NoSurge,
    /// The pods of a Deployment mount the claim with this name.
    #[error("mounts the claim {0}, which only one pod or node can hold")]
    Volume(String),
    /// The change is to an immutable field.
    #[error("must be deleted and recreated")]
    Replacement,
    /// The Service would send all requests to the canary.
    #[error("would stop selecting the old pods")]
    Selector,
    /// The Service would drop a port, or change its target or protocol.
    #[error("would no longer forward port {port} to the old pods (targetPort {target})")]
    TargetPort {
        /// The port of the Service.
        port: i64,
        /// The port of the old pods.
        target: i64,
    },
    /// The route or network policy would keep requests from this port.
    #[error("would cut off the requests to port {0} of the old pods")]
    Cutoff(i64),
    /// The workload has no pods yet, and the update drops the one with this name or scales it to zero.
    #[error("would replace {0} with all its pods at once")]
    Successor(String),
    /// The workload has no pods yet, and the existing Service with this name would select them.
    #[error("would start all its pods at once behind the existing {0}")]
    Unlimited(String),
    /// The autoscaler with this name targets a `StatefulSet`. Each new ordinal is above the partition.
    #[error("is scaled by {0}, and every pod that a scale-up adds would get the new version")]
    Autoscaler(String),
    /// The autoscalers could not be listed, for this reason.
    #[error("may have an autoscaler, whose new pods would all get the new version: {0}")]
    UnknownAutoscalers(String),
    /// Reloader restarts the workload for the ConfigMap with this name, and the update does not.
    #[error(
        "would be restarted in full by Reloader for ConfigMap {0}; annotate both with {RESTART_ANNOTATION}: \"true\""
    )]
    Reloader(String),
    /// The update has more workloads than [`crate::CanaryPods::MAX_WORKLOADS`].
    #[error("is beyond the 32 workloads that a pod canary can have")]
    TooMany,
}

/// Returns true for the kinds whose rolling update can be held.
pub fn is_supported_kind(object: &ObjectRef) -> bool {
    object.group() == "apps" && matches!(object.kind.as_str(), "Deployment" | "StatefulSet")
}

/// Returns true for a `StatefulSet` of Kubernetes itself.
pub fn is_stateful_set(object: &ObjectRef) -> bool {
    object.group() == "apps" && object.kind == "StatefulSet"
}

/// Returns the `StatefulSet` that `autoscaler` scales, such as a `HorizontalPodAutoscaler` or a `ScaledObject` of KEDA.
pub fn find_scaled_stateful_set(autoscaler: &Value) -> Option<ObjectRef> {
    let target = &autoscaler["spec"]["scaleTargetRef"];
    let scaled = ObjectRef {
        api_version: target["apiVersion"].as_str().unwrap_or("apps/v1").to_owned(),
        kind: target["kind"].as_str()?.to_owned(),
        namespace: autoscaler["metadata"]["namespace"].as_str()?.to_owned(),
        name: target["name"].as_str()?.to_owned(),
    };
    is_stateful_set(&scaled).then_some(scaled)
}

/// Checks an object whose change replaces pods. `next` is its content after the change, as far as that is known.
///
/// # Errors
///
/// Returns the obstacle that the object itself shows. Only its cluster knows the others.
pub fn check_workload(object: &ObjectRef, next: &Value) -> Result<(), Obstacle> {
    if object.deploys_other_objects() {
        return Err(Obstacle::GitOps);
    }
    if !is_supported_kind(object) {
        return Err(Obstacle::Kind);
    }
    let strategy = &next["spec"][if object.kind == "Deployment" { "strategy" } else { "updateStrategy" }];
    let max_surge = &strategy["rollingUpdate"]["maxSurge"];
    match strategy["type"].as_str() {
        Some(name @ ("Recreate" | "OnDelete")) => Err(Obstacle::Strategy(name.to_owned())),
        _ if max_surge == 0 || max_surge == "0%" => Err(Obstacle::NoSurge),
        _ => Ok(()),
    }
}

/// Returns true if a change from `old` to `next` replaces pods that keep running.
pub fn replaces_pods(object: &ObjectRef, old: &Value, next: &Value) -> bool {
    if object.deploys_other_objects() {
        return has_other_content(old, next);
    }
    object.serves_requests() && old["spec"]["replicas"] != 0 && old["spec"]["template"] != next["spec"]["template"]
}

/// Returns true if a workload has several pods, and asks Stakater's Reloader to restart them when a ConfigMap changes.
pub fn is_reloaded(workload: &Value) -> bool {
    const KEYS: [&str; 4] = [
        "reloader.stakater.com/auto",
        "reloader.stakater.com/search",
        "configmap.reloader.stakater.com/auto",
        "configmap.reloader.stakater.com/reload",
    ];
    let is_annotated = |object: &Value| {
        KEYS.iter().any(|key| object["metadata"]["annotations"][key].as_str().is_some_and(|value| value != "false"))
    };
    workload["spec"]["replicas"] != 0
        && workload["spec"]["replicas"] != 1
        && (is_annotated(workload) || is_annotated(&workload["spec"]["template"]))
}

/// Returns true if two versions of an object differ beyond their metadata. A chart labels all objects with its version.
pub fn has_other_content(old: &Value, next: &Value) -> bool {
    let mut names = [old, next].into_iter().filter_map(Value::as_object).flat_map(|fields| fields.keys());
    names.any(|name| !matches!(name.as_str(), "metadata" | "status") && old[name] != next[name])
}

/// Returns true if the pods of `workload` read `object`, run as it, or are selected by it.
pub fn is_used_by(object: &Value, workload: &Value) -> bool {
    let template = &workload["spec"]["template"];
    let name = &object["metadata"]["name"];
    let selects_pods = |selector: &Value| {
        selector.as_object().into_iter().flatten().all(|(key, value)| template["metadata"]["labels"][key] == *value)
    };
    match object["kind"].as_str() {
        _ if object["metadata"]["namespace"] != workload["metadata"]["namespace"] => false,
        Some("ConfigMap") => list_references(&template["spec"]).iter().any(|reference| reference["name"] == *name),
        Some("ServiceAccount") => template["spec"]["serviceAccountName"] == *name,
        Some("Service") => object["spec"]["selector"].is_object() && selects_pods(&object["spec"]["selector"]),
        Some("NetworkPolicy") => selects_pods(&object["spec"]["podSelector"]["matchLabels"]),
        _ => false,
    }
}

/// Returns true if the pods of `workload` name `object`, so that they cannot start without it.
pub fn is_referenced_by(object: &Value, workload: &Value) -> bool {
    matches!(object["kind"].as_str(), Some("ConfigMap" | "ServiceAccount")) && is_used_by(object, workload)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(api_version: &str, kind: &str) -> ObjectRef {
        ObjectRef { api_version: api_version.into(), kind: kind.into(), ..ObjectRef::default() }
    }

    #[test]
    fn rule_89_only_a_rolling_update_can_be_held() {
        let strategy = |name: &str| Err(Obstacle::Strategy(name.to_owned()));
        for (kind, spec, expected) in [
            ("Deployment", json!({}), Ok(())),
            ("StatefulSet", json!({}), Ok(())),
            ("DaemonSet", json!({}), Err(Obstacle::Kind)),
            ("Deployment", json!({"strategy": {"type": "Recreate"}}), strategy("Recreate")),
            ("StatefulSet", json!({"updateStrategy": {"type": "OnDelete"}}), strategy("OnDelete")),
            ("Deployment", json!({"strategy": {"rollingUpdate": {"maxSurge": 0}}}), Err(Obstacle::NoSurge)),
            ("Deployment", json!({"strategy": {"rollingUpdate": {"maxSurge": "0%"}}}), Err(Obstacle::NoSurge)),
        ] {
            assert_eq!(check_workload(&object("apps/v1", kind), &json!({"spec": spec})), expected, "{kind} {spec}");
        }
        assert_eq!(check_workload(&object("example.com/v1", "Deployment"), &json!({})), Err(Obstacle::Kind));
        assert_eq!(check_workload(&object("argoproj.io/v1alpha1", "Application"), &json!({})), Err(Obstacle::GitOps));
    }

    #[test]
    fn rule_89_only_a_new_template_replaces_running_pods() {
        let content = |replicas: i32, template: &str| json!({"spec": {"replicas": replicas, "template": template}});
        let deployment = object("apps/v1", "Deployment");
        assert!(replaces_pods(&deployment, &content(2, "v1"), &content(2, "v2")));
        assert!(!replaces_pods(&deployment, &content(2, "v1"), &content(5, "v1")));
        assert!(!replaces_pods(&deployment, &content(0, "v1"), &content(2, "v2")));
        assert!(!replaces_pods(&object("batch/v1", "Job"), &content(2, "v1"), &content(2, "v2")));
    }

    #[test]
    fn rule_89_only_the_autoscaler_of_a_stateful_set_counts() {
        for (target, expected) in [
            (json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db"}), Some("StatefulSet shop/db")),
            (json!({"kind": "StatefulSet", "name": "db"}), Some("StatefulSet shop/db")),
            (json!({"apiVersion": "apps.kruise.io/v1beta1", "kind": "StatefulSet", "name": "db"}), None),
            (json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "db"}), None),
        ] {
            let autoscaler = json!({"metadata": {"namespace": "shop"}, "spec": {"scaleTargetRef": target}});
            assert_eq!(find_scaled_stateful_set(&autoscaler).map(|set| set.to_string()).as_deref(), expected);
        }
    }

    #[test]
    fn rule_89_metadata_and_status_are_not_content() {
        let old = json!({"metadata": {"labels": {"chart": "1"}}, "data": {"a": "1"}, "status": {}});
        assert!(!has_other_content(&old, &json!({"data": {"a": "1"}})));
        assert!(has_other_content(&old, &json!({})) && has_other_content(&json!({}), &old));
    }

    #[test]
    fn rule_89_pods_use_what_they_reference_and_what_selects_them() {
        let workload = json!({"metadata": {"namespace": "shop"}, "spec": {"template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": {"serviceAccountName": "web", "volumes": [{"configMap": {"name": "settings"}}]},
        }}});
        for (kind, name, spec, expected) in [
            ("ConfigMap", "settings", json!({}), true),
            ("ConfigMap", "web", json!({}), false),
            ("ServiceAccount", "web", json!({}), true),
            ("Service", "web", json!({"selector": {"app": "web"}}), true),
            ("Service", "web", json!({"selector": {"app": "web", "version": "2"}}), false),
            ("Service", "web", json!({}), false),
            ("NetworkPolicy", "all", json!({"podSelector": {}}), true),
        ] {
            let mut used = json!({"kind": kind, "metadata": {"namespace": "shop", "name": name}, "spec": spec});
            assert_eq!(is_used_by(&used, &workload), expected, "{used}");
            used["metadata"]["namespace"] = "other".into();
            assert!(!is_used_by(&used, &workload), "{used}");
        }
    }
}
