//! Test fixtures and helpers to modify them.

use crds::{ClusterScopeRollout, FINALIZER, RolloutAction};
use rollout_core::{RunNumber, Timestamp};
use serde_json::{Value, json};

use crate::cache::hub::policies::HubPolicy;
use crate::common::keys;
use crate::common::records::{HeaderRecord, put};

/// The members of the hub.
pub(crate) const MEMBERS: [&str; 2] = ["m1", "m2"];
/// The store's epoch.
pub(crate) const EPOCH: i64 = 7;

/// Returns the rollout `checkout` (UID `u`) over [`MEMBERS`], with the finalizer and the merge patch applied.
pub(crate) fn checkout(patch: &Value) -> ClusterScopeRollout {
    let mut object = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "ClusterScopeRollout",
        "metadata": {"name": "checkout", "uid": "u", "generation": 1, "finalizers": [FINALIZER]},
        "spec": {
            "targetClusters": MEMBERS,
            "workload": {"kind": "Deployment", "namespace": "shop", "name": "checkout", "images": {"app": "v2"}},
            "rolloutStrategy": {"minReadySeconds": 0, "canary": {"steps": [{"setWeight": 50}]}},
        },
    });
    merge(&mut object, patch);
    serde_json::from_value(object).unwrap()
}

/// Returns the action `a1` (UID `a`) for the first step of `checkout`, with the merge patch applied.
pub(crate) fn action(kind: &str, patch: &Value) -> RolloutAction {
    let mut object = json!({
        "apiVersion": "rollout.example.com/v1alpha1",
        "kind": "RolloutAction",
        "metadata": {"name": "a1", "uid": "a"},
        "spec": {"rollout": {"name": "checkout", "uid": "u"}, "run": 1, "step": 1, "revision": "7a", "action": kind,
                 "user": "alice", "scopes": {"namespaces": ["shop"]}},
    });
    merge(&mut object, patch);
    serde_json::from_value(object).unwrap()
}

/// Returns the state of a rollout with one run in progress for each merge patch of [`checkout`].
pub(crate) fn pipeline_state(patches: &[Value]) -> rollout_core::RolloutState {
    let mut state = rollout_core::RolloutState::new(&"checkout".into(), "u");
    for (number, patch) in (1..).zip(patches) {
        let rollout = rollout_core::validate(&checkout(patch)).unwrap();
        let run = rollout_core::Run::new(
            RunNumber::new(number),
            rollout.payload.unwrap(),
            rollout.pipeline,
            Timestamp::from_millis(1),
        );
        state.history.payloads.insert(run.revision.clone(), run.payload.clone());
        state.header.runs_started = RunNumber::new(number);
        state.runs.push(run);
    }
    state
}

/// Returns a `ConfigMap` manifest.
pub(crate) fn config_map(color: &str) -> Value {
    let metadata = json!({"namespace": "shop", "name": "theme"});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"color": color}})
}

/// Returns a list of `count` maps that are nested 50 levels deep. Each has 252 bytes as JSON and takes 33 KiB parsed.
pub(crate) fn nested_maps(count: usize) -> Value {
    Value::Array(vec![(0..50).fold(json!(0), |inner, _| json!({"": inner})); count])
}

/// Returns the spec of an `Observe` assignment in [`EPOCH`].
pub(crate) fn assignment_spec(member: &str, rollout: &str, uid: &str) -> Value {
    json!({
        "member": member, "rollout": {"name": rollout, "uid": uid, "run": 1}, "revision": "7a", "intent": "Observe",
        "fence": {"epoch": EPOCH, "generation": 0}, "deadlineSeconds": 600,
    })
}

/// Returns the object with a value set at a path such as `status.fence.epoch`.
pub(crate) fn set(mut object: Value, path: &str, value: impl Into<Value>) -> Value {
    *path.split('.').fold(&mut object, |inner, name| &mut inner[name]) = value.into();
    object
}

/// Applies a merge patch. A null is stored rather than removing the field.
pub(crate) fn merge(object: &mut Value, patch: &Value) {
    let Some(fields) = patch.as_object() else { return object.clone_from(patch) };
    for (name, value) in fields {
        merge(&mut object[name], value);
    }
}

/// Returns a policy that is always closed on one member.
pub(crate) fn closed_policy(member: &str) -> HubPolicy {
    let spec = json!({"clusterSelector": {"matchLabels": {crds::MEMBER_LABEL: member}}, "windows": [{"kind": "Deny"}]});
    let metadata = kube::api::ObjectMeta { name: Some("closed".to_owned()), ..Default::default() };
    HubPolicy::parse(&metadata, &spec.to_string()).unwrap()
}

/// Returns the header of a rollout without runs, whose UID is its name.
pub(crate) fn empty_header(name: &str) -> store::Op {
    put(keys::header(name), &HeaderRecord::of(&rollout_core::RolloutState::new(&name.into(), name))).unwrap()
}
