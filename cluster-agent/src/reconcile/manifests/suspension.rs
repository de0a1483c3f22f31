//! Objects that a person has suspended, so that their controllers do nothing. If the manifest suspends one, the rollout
//! doesn't wait for it to be ready. If somebody else does, the change has not taken effect. No I/O.

use serde_json::Value;

/// The message about an object that its manifest does not suspend.
pub(super) const BY_OTHERS: &str = "somebody else has suspended it, so nothing happens";

/// The fields by which people keep controllers from working on an object.
const SWITCHES: [&str; 8] = [
    // Jobs and CronJobs, Flux, workflows of Argo.
    "/spec/suspend",
    // Deployments, Argo's rollouts, clusters and their machines, operators of databases and metrics.
    "/spec/paused",
    // OpenKruise.
    "/spec/updateStrategy/paused",
    "/spec/updateStrategy/rollingUpdate/paused",
    "/metadata/annotations/cluster.x-k8s.io~1paused",
    "/metadata/annotations/autoscaling.keda.sh~1paused",
    "/metadata/annotations/crossplane.io~1paused",
    "/metadata/annotations/strimzi.io~1pause-reconciliation",
];

/// True if an object, or its manifest, keeps its controller from working on it. An empty annotation counts too.
pub(super) fn is_suspended(object: &Value) -> bool {
    SWITCHES.iter().filter_map(|path| object.pointer(path)).any(|switch| match switch {
        Value::Bool(is_on) => *is_on,
        Value::String(text) => text != "false",
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_is_suspended_by_a_field_or_by_an_annotation_of_its_project() {
        for (object, expected) in [
            (json!({"spec": {"suspend": true}}), true),
            (json!({"spec": {"suspend": false}}), false),
            (json!({"spec": {"paused": true}}), true),
            (json!({"spec": {"updateStrategy": {"rollingUpdate": {"paused": true}}}}), true),
            (json!({"metadata": {"annotations": {"cluster.x-k8s.io/paused": ""}}}), true),
            (json!({"metadata": {"annotations": {"crossplane.io/paused": "false"}}}), false),
            (json!({"spec": {"replicas": 0}}), false),
        ] {
            assert_eq!(is_suspended(&object), expected, "{object}");
        }
    }
}
