//! The objects that tests begin with, and ways to vary them.

use crds::{ClusterScopeRollout, FINALIZER, RolloutAction};
use serde_json::{Value, json};

/// The members of the hub.
pub(crate) const MEMBERS: [&str; 2] = ["m1", "m2"];
/// The store's epoch.
pub(crate) const EPOCH: i64 = 7;

/// The rollout `checkout` of uid `u` over the members, with our finalizer, after this merge patch.
pub(crate) fn checkout(patch: &Value) -> ClusterScopeRollout {
    let mut object = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": "checkout", "uid": "u", "generation": 1, "finalizers": [FINALIZER]},
        "spec": {
            "targetClusters": MEMBERS,
            "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
            "rolloutStrategy": {"canary": {"steps": [{"setWeight": 50}]}},
        },
    });
    merge(&mut object, patch);
    serde_json::from_value(object).unwrap()
}

/// The action `a1` of uid `a` about the first step of `checkout`, after this merge patch.
pub(crate) fn action(kind: &str, patch: &Value) -> RolloutAction {
    let mut object = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "RolloutAction",
        "metadata": {"name": "a1", "uid": "a"},
        "spec": {"rollout": {"name": "checkout", "uid": "u"}, "run": 1, "step": 1, "revision": "7a", "action": kind,
                 "who": "alice"},
    });
    merge(&mut object, patch);
    serde_json::from_value(object).unwrap()
}

/// A whole object of a rollout.
pub(crate) fn config_map(colour: &str) -> Value {
    let metadata = json!({"namespace": "shop", "name": "theme"});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"colour": colour}})
}

/// The specification of a member's assignment to observe a rollout, under [`EPOCH`].
pub(crate) fn assigned(member: &str, rollout: &str, uid: &str) -> Value {
    json!({
        "member": member, "rollout": {"name": rollout, "uid": uid, "run": 1}, "revision": "7a", "intent": "Observe",
        "fence": {"epoch": EPOCH, "generation": 0}, "deadlineSeconds": 600,
    })
}

/// The object with another value at a path such as `status.fence.epoch`.
pub(crate) fn set(mut object: Value, path: &str, value: impl Into<Value>) -> Value {
    *path.split('.').fold(&mut object, |inner, name| &mut inner[name]) = value.into();
    object
}

/// Applies a merge patch; a null is set, and removes nothing.
pub(crate) fn merge(object: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else { return object.clone_from(patch) };
    for (name, value) in fields {
        merge(&mut object[name], value);
    }
}
