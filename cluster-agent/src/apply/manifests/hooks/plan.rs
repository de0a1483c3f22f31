//! Decides which hooks run, in which order, and what happens to an object that already has a hook's name. No I/O.

use crds::{HookDeletePolicy, HookEvent, ObjectRef, short_sha256};
use serde_json::Value;

use crate::apply::desired::{DesiredHook, DesiredObjects, order, runs_to_completion};
use crate::apply::diff::completed_jobs::is_job;
use crate::apply::plan::hooks::{TOKEN_ANNOTATION, is_created_by_agent};
use crate::apply::snapshot::hooks::HookProgress;
use crate::cluster::objects::{self, is_terminating};
use crate::health::live_objects::LiveObjects;

/// The field manager that updates existing objects for hooks.
pub(super) const UPDATE_MANAGER: &str = "rollout.example.com:(hook-update)";
pub(super) const TTL_POINTER: &str = "/spec/ttlSecondsAfterFinished";
/// A Job's minimum TTL until its result is stored. It equals the longest progress deadline.
const MIN_TTL_SECONDS: i64 = 86_400;

/// What to do with an object that has the name of a hook that is about to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Existing {
    /// Use it as it is.
    Keep,
    /// Apply the manifest to it.
    Update,
    /// Delete it and create the hook's object.
    Replace,
    /// Leave it alone and use another name, because a Job or Pod runs only once.
    Avoid,
}

/// Decides what happens to `live`. `token` identifies the current event, if it has started.
pub(super) fn handle_existing(hook: &DesiredHook, live: &Value, token: Option<&str>) -> Existing {
    let object = &hook.target.object;
    let is_current = token.is_some_and(|token| live["metadata"]["annotations"][TOKEN_ANNOTATION] == token);
    let is_replaced = hook.settings.delete_policies.contains(&HookDeletePolicy::BeforeCreation);
    if is_current && is_created_by_agent(live) {
        Existing::Keep
    } else if may_delete(object, live) && (is_replaced || runs_to_completion(object) || is_terminating(live)) {
        Existing::Replace
    } else if runs_to_completion(object) {
        Existing::Avoid
    } else {
        Existing::Update
    }
}

/// Decides what happens to an object that a hook would replace, but that must not be deleted.
pub(super) fn handle_retained(object: &ObjectRef) -> Existing {
    // Updating a snapshot would succeed without taking a new one.
    let is_snapshot = ["VolumeSnapshot", "VolumeGroupSnapshot"].contains(&object.kind.as_str());
    if is_snapshot || runs_to_completion(object) { Existing::Avoid } else { Existing::Update }
}

/// Returns true if deletion policies apply to the object.
pub(super) fn may_delete(object: &ObjectRef, live: &Value) -> bool {
    order::may_delete(object) && is_created_by_agent(live)
}

/// Returns the names that a hook's object may have, in order of preference. A dry run has no `token`.
pub(super) fn candidate_names(name: &str, token: Option<&str>) -> [String; 3] {
    // Each run of a Job with a keep annotation needs a name of its own. With another salt, an agent that is upgraded during
    // the event would not find the Job, and would run the hook twice.
    let salt = match token {
        Some(token) => format!(r#"Some("{token}")"#),
        None => "None".to_owned(),
    };
    [name.to_owned(), alternate_name(name, ""), alternate_name(name, &salt)]
}

/// Returns the name for a hook whose own name is taken. It has at most 63 characters, the limit for a Job.
fn alternate_name(name: &str, salt: &str) -> String {
    format!("{}-{:.8}", format!("{name:.54}").trim_end_matches('.'), short_sha256(&format!("{name}{salt}")))
}

/// Builds the object to create for a hook.
pub(super) fn creation_body(hook: &DesiredHook, name: &str, rollout: &str, token: &str) -> Value {
    let mut body = objects::body(hook.target.manifest.unpack(), rollout, None);
    body["metadata"]["name"] = name.into();
    body["metadata"]["annotations"][TOKEN_ANNOTATION] = token.into();
    if is_job(&hook.target.object)
        && let Some(ttl) = body.pointer_mut(TTL_POINTER)
        && ttl.as_i64().is_some_and(|seconds| (0..MIN_TTL_SECONDS).contains(&seconds))
    {
        *ttl = MIN_TTL_SECONDS.into();
    }
    body
}

/// Returns `PreUpgrade` if one of the release's objects exists, and `PreInstall` otherwise.
///
/// Kinds that are never deleted outlive a failed installation, so they count only if the payload has no others.
pub(super) fn first_event(desired: &DesiredObjects, live_objects: &LiveObjects) -> HookEvent {
    let objects = || desired.objects.iter().map(|target| &target.object).chain(&desired.to_prune);
    let counts_all = !objects().any(order::may_delete);
    let exists = |object: &ObjectRef| live_objects.get(object).is_some_and(|live| !live.is_terminating);
    if objects().filter(|object| counts_all || order::may_delete(object)).any(exists) {
        HookEvent::PreUpgrade
    } else {
        HookEvent::PreInstall
    }
}

/// Returns the hooks of an event, ordered by weight, kind and name.
pub(super) fn hooks_of(desired: &DesiredObjects, event: HookEvent) -> Vec<DesiredHook> {
    let mut hooks: Vec<_> =
        desired.hooks.iter().filter(|hook| hook.settings.events.contains(&event)).cloned().collect();
    hooks.sort_by(|first, second| first.target.object.name.cmp(&second.target.object.name));
    order::sort_for_apply(&mut hooks, |hook| hook.target.object.clone());
    hooks.sort_by_key(|hook| hook.settings.weight);
    hooks
}

/// Returns true if post hooks must wait for objects that are not ready. `now` is in Unix milliseconds.
///
/// Some workloads need a post hook to become ready. An installation has nothing to damage, so it waits for only half of
/// the deadline. An upgrade must not run hooks for a revision that is about to be rolled back.
pub(super) fn awaits_objects(hooks: &[DesiredHook], progress: &HookProgress, deadline_seconds: i64, now: i64) -> bool {
    let has_waited = now.saturating_sub(progress.since) / 1_000 >= deadline_seconds / 2;
    let is_overruled = progress.event == HookEvent::PostInstall && has_waited;
    !hooks.is_empty()
        && progress.started.is_empty()
        && hooks.iter().all(|hook| hook.settings.waits_for_objects)
        && !is_overruled
}

#[cfg(test)]
mod tests {
    use crds::Manifest;
    use serde_json::json;

    use super::*;
    use crate::apply::desired::DesiredObject;
    use crate::apply::plan::hooks::CREATE_MANAGER;
    use crate::cluster::assignment::fixtures::assignment;

    fn hook(kind: &str, annotations: &str) -> DesiredHook {
        let version = if kind == "Job" { "batch/v1" } else { "v1" };
        let text = format!(
            "{{apiVersion: {version}, kind: {kind}, metadata: {{name: a, annotations: {{helm.sh/hook: post-install, {annotations}}}}}}}"
        );
        let manifest: Manifest = crds::yaml::from_str(&text).unwrap();
        DesiredHook { target: DesiredObject::from_manifest(&manifest), settings: manifest.hook().unwrap() }
    }

    #[test]
    fn only_objects_that_the_agent_created_are_replaced() {
        let keeps = "helm.sh/hook-delete-policy: hook-failed";
        for (kind, policy, manager, token, expected) in [
            ("Job", "", CREATE_MANAGER, "current", Existing::Keep),
            ("Job", keeps, CREATE_MANAGER, "earlier", Existing::Replace),
            ("Job", "", "helm", "current", Existing::Avoid),
            ("ConfigMap", "", CREATE_MANAGER, "earlier", Existing::Replace),
            ("ConfigMap", keeps, CREATE_MANAGER, "earlier", Existing::Update),
            ("ConfigMap", "", UPDATE_MANAGER, "earlier", Existing::Update),
            ("PersistentVolumeClaim", "", CREATE_MANAGER, "earlier", Existing::Update),
        ] {
            let live = json!({"metadata": {"annotations": {TOKEN_ANNOTATION: token}, "managedFields": [{"manager": manager}]}});
            assert_eq!(handle_existing(&hook(kind, policy), &live, Some("current")), expected, "{kind} {live}");
        }
        assert_eq!(alternate_name(&"a".repeat(63), "").len(), 63);
    }

    #[test]
    fn candidate_names_are_the_same_in_every_release() {
        let names = candidate_names("migrate", Some("pre-upgrade 1/7 1700000000"));
        assert_eq!(names, ["migrate", "migrate-3bc801a3", "migrate-6ce502b8"]);
        assert_eq!(candidate_names("migrate", None)[2], "migrate-09b7a9c7");
    }

    #[test]
    fn post_hooks_stop_waiting_only_in_an_installation_or_on_request() {
        for (event, annotation, now, expected) in [
            (HookEvent::PostInstall, "", 299_000, true),
            (HookEvent::PostInstall, "", 300_000, false),
            (HookEvent::PostUpgrade, "", 599_000, true),
            (HookEvent::PostUpgrade, "rollout.example.com/hook-wait: 'false'", 0, false),
        ] {
            let progress = HookProgress::new(event, &assignment(1).spec, 0);
            assert_eq!(awaits_objects(&[hook("Job", annotation)], &progress, 600, now), expected, "{event} {now}");
        }
    }

    #[test]
    fn rule_64_retained_snapshot_is_taken_again_under_another_name() {
        let actions = ["VolumeSnapshot", "Job", "ConfigMap"].map(|kind| handle_retained(&hook(kind, "").target.object));
        assert_eq!(actions, [Existing::Avoid, Existing::Avoid, Existing::Update]);
    }
}
