//! Keeps a change from deleting or overlapping a hook that an earlier change has left running (rule 64).
//!
//! A migration that is cut off halfway is the one thing that neither a rollback nor the next revision can repair.

use crds::pod_canary::{is_referenced_by, is_used_by};
use crds::{Hook, Intent, ObjectRef, OnDrift, ROLLOUT_LABEL};
use field_ownership::{entry_string, managed_entries};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use crate::apply::desired::{DesiredObjects, runs_to_completion};
use crate::apply::images::field_manager_name;
use crate::apply::snapshot::ManifestState;
use crate::apply::state_machine::is_outcome_final;
use crate::cluster::assignment::Assignment;
use crate::health::live_objects::LiveObjects;
use crate::health::readiness::{items_at, string_at};

/// The field manager that creates hook objects and does nothing else. A manifest cannot set managed fields, so it proves
/// that the agent created an object. No rollout can have this name.
pub const CREATE_MANAGER: &str = "rollout.example.com:(hook)";
/// The annotation with the token of the event for which an object was created.
pub const TOKEN_ANNOTATION: &str = "rollout.example.com/hook-run";
/// How long a deleted hook may take to stop. That is four default grace periods. A pod on a failed node never does.
const STOP_SECONDS: i64 = 120;

/// A Job or Pod that the agent has started as a hook, and that has not finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningHook {
    /// The Job or Pod.
    pub object: ObjectRef,
    /// The end of the wait for it, in Unix seconds.
    pub until: i64,
    /// True if it has been deleted, and its pods are stopping.
    pub is_stopping: bool,
}

impl RunningHook {
    /// Formats the message of a change that waits for the hook.
    pub fn describe_wait(&self) -> String {
        let Self { object, until, is_stopping } = self;
        if *is_stopping {
            return format!("waiting for hook {object} to stop");
        }
        let until = Timestamp::from_second(*until).unwrap_or(Timestamp::MAX);
        format!("waiting for hook {object} of an earlier run to finish, until {until} at the latest")
    }
}

/// What a change does about a running hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HookStep {
    /// Change nothing yet.
    Wait(RunningHook),
    /// Delete the hook, which is overdue or aborted.
    Stop(ObjectRef),
    /// Roll back, but [leave the objects](hold_hook_objects) that the hook may need.
    Spare(RunningHook),
}

/// Returns true if the agent has created the object for a hook.
pub fn is_created_by_agent(live: &Value) -> bool {
    managed_entries(live).any(|entry| entry_string(entry, "manager") == CREATE_MANAGER)
}

/// Decides what the assignment does about the hook of an earlier change, if one is running. `now` is in Unix seconds.
pub fn plan_running_hook(
    assignment: &Assignment,
    desired: &DesiredObjects,
    state: &ManifestState,
    live_objects: &LiveObjects,
    now: i64,
) -> Option<HookStep> {
    let spec = &assignment.spec;
    if spec.intent == Intent::Observe || spec.on_drift == OnDrift::Report || is_outcome_final(assignment) {
        return None;
    }
    let has_begun = state.has_started(&desired.hash, &spec.rollout) || assignment.applied_hash() == Some(&desired.hash);
    // A return to the accepted revision runs no hook, and may be what ends an outage.
    if !desired.is_rollback && (has_begun || assignment.returns_to_earlier_state()) {
        return None;
    }
    let change = state.applying.as_ref().filter(|change| change.hash == desired.hash);
    let own_token = change.and_then(|change| change.hooks.as_ref()).map(|progress| progress.token.as_str());
    let is_aborted = spec.manifests.as_ref().is_some_and(|manifests| manifests.stop_hooks);
    let hook = list_running_hooks(assignment, state, live_objects, own_token).max_by_key(|hook| hook.until)?;
    let is_overdue = now >= hook.until;
    match (desired.is_rollback, hook.is_stopping) {
        (false, _) if !is_overdue => Some(HookStep::Wait(hook)),
        (false, false) => Some(HookStep::Stop(hook.object)),
        (true, false) if is_aborted => Some(HookStep::Stop(hook.object)),
        // An overdue hook stays for `kubectl logs`, until the next update.
        (true, false) if !is_overdue => Some(HookStep::Spare(hook)),
        _ => None,
    }
}

/// Lists the running hooks of the rollout, except those of the event with `own_token`, which the change continues.
fn list_running_hooks<'a>(
    assignment: &'a Assignment,
    state: &'a ManifestState,
    live_objects: &'a LiveObjects,
    own_token: Option<&'a str>,
) -> impl Iterator<Item = RunningHook> {
    let candidates = live_objects.0.iter().filter(|(object, _)| runs_to_completion(object));
    candidates.filter_map(move |(object, live)| {
        let live = live.as_ref()?.value.unpack();
        let metadata = &live["metadata"];
        let is_earlier = is_created_by_agent(&live)
            && metadata["labels"][ROLLOUT_LABEL] == assignment.spec.rollout.name
            && own_token.is_none_or(|token| metadata["annotations"][TOKEN_ANNOTATION] != token);
        if !is_earlier || has_finished(&live) {
            return None;
        }
        let time_of = |field: &str| Some(metadata[field].as_str()?.parse::<Timestamp>().ok()?.as_second());
        let recorded = state.last_hook.as_ref().filter(|last| last.object.is_same(object));
        let deadline_seconds = recorded.map_or(assignment.spec.deadline_seconds, |last| last.deadline_seconds);
        let deleted_at = time_of("deletionTimestamp");
        let until = match deleted_at {
            Some(deleted_at) => deleted_at.saturating_add(STOP_SECONDS),
            None => time_of("creationTimestamp")?.saturating_add(deadline_seconds),
        };
        Some(RunningHook { object: object.clone(), until, is_stopping: deleted_at.is_some() })
    })
}

/// The conditions of a finished Job.
pub(in crate::apply) const JOB_FINISHED_CONDITIONS: [&str; 2] = ["Complete", "Failed"];

fn has_finished(live: &Value) -> bool {
    let is_result = |condition: &Value| {
        JOB_FINISHED_CONDITIONS.contains(&string_at(condition, "/type")) && condition["status"] == "True"
    };
    matches!(string_at(live, "/status/phase"), "Succeeded" | "Failed")
        || items_at(live, "/status/conditions").any(is_result)
}

/// Removes from a rollback the changes that could break the running `hook`, and returns their objects.
///
/// Those are the other hook objects, and the deletions of permissions and of what the hook's pod uses. Workloads, and the
/// configuration that they read, are never delayed.
pub fn hold_hook_objects(
    assignment: &Assignment,
    hook: &ObjectRef,
    desired: &mut DesiredObjects,
    state: &ManifestState,
    live_objects: &LiveObjects,
) -> Vec<ObjectRef> {
    let manager = field_manager_name(&assignment.spec.rollout.name);
    let mut user = live_objects.value(hook).unwrap_or_default();
    if hook.kind == "Pod" {
        user["spec"] = serde_json::json!({"template": user.clone()});
    }
    let is_hook = |object: &ObjectRef| live_objects.value(object).is_some_and(|live| Hook::parse(&live).is_some());
    let is_read_by_workload = |object: &ObjectRef| {
        let live = live_objects.value(object).unwrap_or_default();
        let mut workloads = desired.objects.iter().filter(|target| target.has_pod_template);
        object.is_config_map() && workloads.any(|target| is_used_by(&live, &target.manifest.unpack()))
    };
    let is_needed = |object: &ObjectRef| {
        let Some(live) = live_objects.value(object) else { return false };
        is_referenced_by(&live, &user) || object.group() == "rbac.authorization.k8s.io" || is_hook(object)
    };
    let mut held: Vec<ObjectRef> = desired.to_prune.iter().filter(|object| is_needed(object)).cloned().collect();
    for target in &desired.objects {
        let object = &target.object;
        if !target.is_in_sync(state.entry(object), live_objects.get(object), &manager)
            && is_hook(object)
            && !is_read_by_workload(object)
        {
            held.push(object.clone());
        }
    }
    desired.to_prune.retain(|object| !held.contains(object));
    desired.objects.retain(|target| !held.contains(&target.object));
    held
}

#[cfg(test)]
#[path = "hooks_test.rs"]
mod tests;
