//! Compares a rollout's live objects with their desired state and summarizes the result. No I/O.

pub(super) mod completed_jobs;
mod fingerprints;
pub(super) mod removed;
mod undo;

use std::collections::BTreeMap;

use crds::deletion::{ALLOW_DATA_LOSS_ANNOTATION, Retention, may_have_dependents, may_own_data};
use crds::{CanaryPods, Intent, ObjectRef, OnDrift, RetainedObjects, WorkloadObservation, WorkloadSummary};
use field_ownership::{FieldSet, owner_of};
use serde_json::{Value, json};

use super::desired::{DesiredObject, DesiredObjects, pins, preserve};
use super::snapshot::{ManifestState, SavedObject, id};
use crate::apply::contention::{MAX_REVERTS, WINDOW};
use crate::apply::state_machine::LiveState;
use crate::cluster::assignment::{Assignment, truncate_message};
use crate::cluster::gitops::is_gitops_manager;
use crate::cluster::scale::ReplicasPath;
use crate::cluster::workload::{Recreation, Workload};
use crate::common::packed::PackedJson;
use crate::health::live_objects::{LiveObject, LiveObjects};
use crate::health::readiness::Readiness;
use crate::health::{Health, has_outdated_pods, keeps_last_deployment};

/// Maximum number of objects that a message lists by name.
const MAX_LISTED: usize = 3;
/// Stands for a field manager that `managedFields` does not show.
const UNKNOWN_MANAGER: &str = "an unknown client";

/// A rollout's live objects, compared with their desired state.
#[derive(Clone, Copy, Debug)]
pub struct ManifestDiff<'a> {
    /// The assignment that the objects belong to.
    pub assignment: &'a Assignment,
    /// The desired state.
    pub desired: &'a DesiredObjects,
    /// The stored state of the rollout.
    pub state: &'a ManifestState,
    /// The live objects.
    pub live_objects: &'a LiveObjects,
    /// The result of a forced dry-run apply for each existing object that is out of sync.
    pub predicted: &'a BTreeMap<ObjectRef, PackedJson>,
    /// The rollout's field manager.
    pub manager: &'a str,
}

impl ManifestDiff<'_> {
    /// Returns true if the object matches its desired state.
    pub fn is_object_in_sync(&self, target: &DesiredObject) -> bool {
        let live = self.live_objects.get(&target.object);
        // The old template may differ only in a field that the manifest omits.
        if live.is_some_and(|live| live.recreation >= Some(Recreation::Due)) {
            return false;
        }
        let has_fields = target.is_in_sync(self.state.entry(&target.object), live, self.manager);
        (has_fields && self.list_restored_fields(target).is_empty())
            || completed_jobs::is_completed_job(self.assignment, target, self.state, live)
            || self.job_failure(target).is_some()
    }

    /// Returns an observation that only lists the workloads.
    fn observe_workloads(&self) -> WorkloadObservation {
        let objects = self.objects_and_workloads().into_iter();
        let mut workloads: Vec<_> = objects.filter_map(|(object, live)| live.summarize_workload(object)).collect();
        let omitted = workloads.split_off(WorkloadSummary::count_fitting(&workloads));
        WorkloadObservation { workloads, workloads_truncated: !omitted.is_empty(), ..WorkloadObservation::default() }
    }

    /// Returns the desired objects that exist, and the workloads of the Helm releases among them.
    pub fn objects_and_workloads(&self) -> Vec<(&ObjectRef, &LiveObject)> {
        let mut objects = Vec::new();
        for target in &self.desired.objects {
            let Some(live) = self.live_objects.get(&target.object) else { continue };
            objects.push((&target.object, live));
            objects.extend(live.workloads.0.iter().filter_map(|(object, live)| Some((object, live.as_ref()?))));
        }
        objects
    }

    /// Returns the failure reason of a Job that failed and has since been deleted. The next run retries the Job.
    fn job_failure(&self, target: &DesiredObject) -> Option<&str> {
        if !self.has_started_apply() {
            return None;
        }
        let entry = self.state.entry(&target.object);
        let has_same_manifest = entry.is_some_and(|entry| entry.manifest_hash.as_ref() == Some(&target.manifest_hash));
        if !has_same_manifest {
            return None;
        }
        completed_jobs::failure(self.assignment, target, self.live_objects.get(&target.object))
    }

    /// Captures the current state of all desired and previously applied objects, limited to the fields that the rollout
    /// owns or would set.
    pub fn capture_current(&self) -> Vec<SavedObject> {
        let mut objects: Vec<&ObjectRef> = self.desired.objects.iter().map(|target| &target.object).collect();
        objects.extend(&self.desired.to_prune);
        objects.into_iter().map(|object| self.capture_object(object)).collect()
    }

    /// Returns the snapshot ID of the current state.
    ///
    /// It covers the lasting hook objects. After a revision that changed only those, the next run would otherwise reuse
    /// the snapshot from before that revision.
    pub fn live_hash(&self) -> String {
        let mut objects = self.capture_current();
        for hook in self.desired.hooks.iter().filter(|hook| hook.is_lasting()) {
            let DesiredObject { object, manifest, .. } = &hook.target;
            let set = FieldSet::content_of(&manifest.unpack());
            objects.push(SavedObject::capture(object, self.live_objects.value(object).as_ref(), set));
        }
        id(&objects)
    }

    /// Like [`Self::capture_current`], but also captures the fields that the apply would change indirectly, through
    /// defaulting or admission.
    pub fn capture_for_rollback(&self) -> Vec<SavedObject> {
        let mut saved_objects = self.capture_current();
        for saved in &mut saved_objects {
            if saved.fields.is_none()
                && let Some(applied) = self.state.find_last_applied(&saved.object)
            {
                // Someone has deleted an object of the accepted revision.
                saved.clone_from(applied);
                continue;
            }
            // A pruned object may be deleted, and a rollback must recreate it with the same replica count.
            if self.desired.to_prune.iter().any(|object| object.is_same(&saved.object)) {
                // The object also needs the fields that an earlier rollback restored.
                if saved.fields.is_some()
                    && let Some(live) = &self.live_objects.value(&saved.object)
                {
                    let set = saved.set.unpack().union(&FieldSet::patched_by(self.manager, live));
                    *saved = SavedObject::capture(&saved.object, Some(live), set).with_ready(saved.ready);
                }
                let replica_count = |object: Value| ReplicasPath::default().find(&object).cloned();
                let is_replica_count_saved =
                    saved.fields.as_ref().map(PackedJson::unpack).and_then(replica_count).is_some();
                saved.replicas = if is_replica_count_saved {
                    None
                } else {
                    self.live_objects.value(&saved.object).and_then(replica_count)
                };
            }
            if saved.fields.is_none() {
                continue;
            }
            let Some(predicted) = self.predicted.get(&saved.object) else {
                continue;
            };
            if let Some(live) = &self.live_objects.value(&saved.object) {
                let set = saved.set.unpack().union(&FieldSet::difference(live, &predicted.unpack()));
                *saved = SavedObject::capture(&saved.object, Some(live), set).with_ready(saved.ready);
            }
        }
        saved_objects
    }

    /// Captures the current state of one object. A terminating object counts as missing.
    fn capture_object(&self, object: &ObjectRef) -> SavedObject {
        let live = self.live_objects.get(object).filter(|live| !live.is_terminating);
        let is_ready = live.is_some_and(|live| live.readiness.is_ready_or_unchecked());
        let unpacked = live.map(|live| live.value.unpack());
        let live = unpacked.as_ref();
        let owned = |value: &Value| FieldSet::applied_by(self.manager, value).unwrap_or_default();
        let mut set = live.map(owned).unwrap_or_default();
        if live.is_some()
            && let Some(predicted) = self.predicted.get(object)
        {
            set = set.union(&owned(&predicted.unpack()));
        }
        let target = self.desired.objects.iter().find(|target| target.object.is_same(object));
        if let Some((patched_fields, _)) =
            target.filter(|target| target.is_field_patch).and_then(|target| target.fields.as_ref())
        {
            set = set.union(&patched_fields.unpack());
        }
        let preserves_replicas =
            |target: &&DesiredObject| live.is_some_and(|live| target.preserved_replicas(live, self.manager).is_some());
        if let Some(target) = target.filter(preserves_replicas) {
            set.remove(&target.replicas.names());
        }
        SavedObject::capture(object, live, set).with_ready(is_ready)
    }

    /// Lists the fields that have drifted, each with the field manager that changed it. A removed field has none.
    fn list_drift(&self) -> Vec<(Option<String>, String)> {
        let mut changes = Vec::new();
        for target in self.desired.objects.iter().filter(|target| !self.is_object_in_sync(target)) {
            let object = &target.object;
            let Some(live) = &self.live_objects.value(object) else {
                changes.push((None, format!("{object} (deleted)")));
                continue;
            };
            let Some((set, expected)) = self.expected_fields(target) else {
                changes.push((None, object.to_string()));
                continue;
            };
            for path in
                set.changed_paths(&expected, &set.project(live)).into_iter().chain(self.list_restored_fields(target))
            {
                changes.push((owner_of(live, &path, self.manager).map(str::to_owned), format!("{object} {path}")));
            }
        }
        changes
    }

    /// Describes drift. Returns the field manager of the first change and a list of the changes, with any other
    /// managers in parentheses. Changes with a known manager come first.
    fn describe_drift(&self) -> Option<(String, String)> {
        let mut changes = self.list_drift();
        changes.sort_by_key(|(manager, _)| manager.is_none());
        let first_manager = changes.first()?.0.as_deref().unwrap_or(UNKNOWN_MANAGER);
        let mut listed = Vec::new();
        for (manager, detail) in changes.iter().take(MAX_LISTED) {
            let manager = manager.as_deref().unwrap_or(UNKNOWN_MANAGER);
            listed.push(if manager == first_manager { detail.clone() } else { format!("{detail} (by {manager})") });
        }
        let omitted = changes.len().saturating_sub(MAX_LISTED);
        let omitted = if omitted > 0 { format!(" and {omitted} more") } else { String::new() };
        Some((first_manager.to_owned(), format!("{}{omitted}", listed.join(", "))))
    }

    /// Returns the objects that must still be written, or pruned by a rollback.
    pub fn list_unsynced(&self) -> impl Iterator<Item = &ObjectRef> {
        let unwritten = self.desired.objects.iter().filter(|target| !self.is_object_in_sync(target));
        let unpruned = self.desired.to_prune.iter().filter(|_| self.desired.is_rollback);
        unwritten.map(|target| &target.object).chain(unpruned)
    }

    /// Returns the display name of the first object that differs from its desired state.
    pub fn first_out_of_sync(&self) -> Option<String> {
        let target = self.desired.objects.iter().find(|target| !self.is_object_in_sync(target))?;
        Some(target.object.to_string())
    }

    /// Returns the fields that an object should have and their values, if known.
    pub fn expected_fields(&self, target: &DesiredObject) -> Option<(FieldSet, Value)> {
        let Some(predicted) = self.predicted.get(&target.object) else { return target.unpack_fields() };
        let predicted = &predicted.unpack();
        let set = FieldSet::applied_by(self.manager, predicted).unwrap_or_default();
        let expected = set.project(predicted);
        Some((set, expected))
    }

    fn describe_drift_or_unknown(&self) -> (String, String) {
        self.describe_drift().unwrap_or_else(|| (UNKNOWN_MANAGER.to_owned(), "field ownership".to_owned()))
    }

    /// Returns a message for each object that is not ready, failed objects first.
    fn not_ready_messages(&self) -> Vec<String> {
        let not_ready = |target: &DesiredObject| match self.live_objects.get(&target.object) {
            None if self.job_failure(target).is_some() => {
                let reason = self.job_failure(target).unwrap_or_default();
                Some((true, format!("{}: failed and was deleted: {reason}", target.object)))
            }
            None if self.is_object_in_sync(target) => None,
            None => Some((false, format!("{} does not exist", target.object))),
            Some(live) => {
                let detail = live.readiness.message()?;
                let is_failed = matches!(live.readiness, Readiness::Failed(_));
                Some((is_failed, format!("{}: {detail}", target.object)))
            }
        };
        let mut not_ready_objects: Vec<(bool, String)> = self.desired.objects.iter().filter_map(not_ready).collect();
        not_ready_objects.sort_by_key(|(is_failed, _)| !is_failed);
        not_ready_objects.into_iter().map(|(_, text)| text).collect()
    }

    /// Describes a CRD that still needs the conversion webhook of the rejected revision, and the remedy.
    fn describe_kept_conversion(&self) -> Option<String> {
        let snapshot = self.state.snapshot(&self.desired.hash)?;
        snapshot.objects.iter().filter(|saved| saved.object.kind == "CustomResourceDefinition").find_map(|saved| {
            let object = &saved.object;
            let live = self.live_objects.value(object)?;
            let version = preserve::find_added_webhook_version(&saved.fields.as_ref()?.unpack(), &live)?;
            Some(format!(
                "{object} keeps version {version}, which needs the rejected revision's conversion webhook; roll out a revision that serves the webhook, or migrate the stored objects and remove the version"
            ))
        })
    }

    /// Describes a retained object that still runs the rejected revision, and the remedy.
    fn describe_running_retained(&self) -> Option<String> {
        let object = self.find_running_retained()?;
        let live = self.live_objects.value(object)?;
        let remedy = if Retention::of(object, &live) == Some(Retention::ExistingRelease) {
            "deleting it would uninstall the release, so roll out the previous chart version and values"
        } else if Retention::of_scaling(&live, &json!({"spec": {"replicas": 0}})).is_some() {
            "set persistentVolumeClaimRetentionPolicy.whenScaled to Retain to keep its data, then scale it to zero"
        } else {
            "save its data, then delete it or scale it to zero"
        };
        Some(format!("{object} was retained and still runs the rejected revision; {remedy}"))
    }

    /// Describes an Argo CD or Flux object that has nothing to deploy after its rollback, and the remedy.
    fn describe_unresolved_source(&self) -> Option<String> {
        let target = self.desired.objects.iter().find(|target| target.is_field_patch && !target.must_be_ready)?;
        let object = &target.object;
        keeps_last_deployment(&self.live_objects.value(object)?).then(|| {
            format!("{object} has not resolved its previous revision, so the rejected one still runs; if it has no previous revision, release a fix")
        })
    }

    /// Returns an object that the rejected revision added, that the rollback could not delete, and that may run pods.
    fn find_running_retained(&self) -> Option<&ObjectRef> {
        let added =
            self.state.retained.iter().filter(|object| self.state.was_missing(Some(&self.desired.hash), object));
        added.filter(|object| object.serves_requests() || object.is_cron_job() || may_own_data(object)).find(|object| {
            let live = self.live_objects.value(object);
            live.is_some_and(|live| {
                live["spec"]["replicas"] != 0 && (!object.is_cron_job() || live["spec"]["suspend"] != true)
            })
        })
    }

    /// Returns true if there are objects that serve requests, and all of them have zero replicas.
    fn is_scaled_to_zero(&self) -> bool {
        let mut serving = self.desired.objects.iter().filter(|target| target.object.serves_requests()).peekable();
        let replicas =
            |target: &DesiredObject| target.replicas.find(&self.live_objects.value(&target.object)?)?.as_i64();
        serving.peek().is_some() && serving.all(|target| replicas(target) == Some(0))
    }

    fn health_message(&self, ready: usize, unchecked: usize, problems: &[String], retained: Option<String>) -> String {
        let targets = &self.desired.objects;
        let omitted = problems.len().saturating_sub(MAX_LISTED);
        let mut parts = vec![match targets.len() {
            0 if self.state.snapshot(&self.desired.hash).is_some() => {
                "no objects existed before the rollout".to_owned()
            }
            0 if self.desired.is_rollback => "nothing to roll back".to_owned(),
            0 => "the revision has no objects".to_owned(),
            all if all > unchecked => format!("{ready} of {} objects ready", all - unchecked),
            _ => String::new(),
        }];
        if unchecked > 0 {
            parts.push(format!("{unchecked} applied without a health check"));
        }
        parts.retain(|part| !part.is_empty());
        parts.extend(problems.iter().take(MAX_LISTED).cloned());
        if omitted > 0 {
            parts.push(format!("and {omitted} more"));
        }
        parts.extend(retained);
        parts.join("; ")
    }

    fn describe_retained(&self) -> Option<String> {
        let mut parts = Vec::new();
        let retained = self.state.retained.iter().filter(|object| self.live_objects.get(object).is_some());
        let names: Vec<String> = retained.clone().map(ToString::to_string).collect();
        if !names.is_empty() {
            parts.push(format!("not pruned: {}", names.join(", ")));
        }
        if retained
            .filter(|object| self.state.entry(object).is_some() && !object.is_helm_release())
            .any(may_have_dependents)
        {
            parts.push(format!(
                "to prune a custom resource and what it owns, annotate it with {ALLOW_DATA_LOSS_ANNOTATION}=true"
            ));
        }
        if let Some(snapshot) = self.state.snapshot(&self.desired.hash) {
            let targets: BTreeMap<_, _> = self.desired.objects.iter().map(|target| (&target.object, target)).collect();
            let existed =
                snapshot.objects.iter().filter(|saved| saved.fields.is_some() && !self.state.is_held(&saved.object));
            let excluded = existed.clone().filter(|saved| !targets.contains_key(&saved.object));
            parts.extend(excluded.take(MAX_LISTED).map(|saved| format!("not restored: {}", saved.object)));
            let widened = existed.filter(|saved| {
                targets.get(&saved.object).is_some_and(|target| {
                    let is_restarted = self.state.config.revisions.contains_key(&saved.object.to_string());
                    !target.is_field_patch
                        && !is_restarted
                        && pins::find_pins(self.assignment, &saved.object).is_empty()
                        && saved.fields.as_ref() != target.fields.as_ref().map(|(_, values)| values)
                })
            });
            parts.extend(
                widened
                    .take(MAX_LISTED)
                    .map(|saved| format!("{} keeps its newer fields, which may hold data", saved.object)),
            );
        }
        (!parts.is_empty()).then(|| truncate_message(&parts.join("; ")))
    }
}

impl LiveState for ManifestDiff<'_> {
    fn desired_hash(&self) -> String {
        self.desired.hash.clone()
    }

    /// Returns true if all objects are in sync.
    ///
    /// After an apply, objects that still have to be pruned are ignored, because pruning waits until the other objects
    /// are ready. With `onDrift: Report`, an object is also in sync if only the ownership of its fields has changed.
    fn is_in_sync(&self) -> bool {
        let is_pruned = self.desired.to_prune.is_empty() || !self.desired.is_rollback;
        let is_applied = self.desired.objects.iter().all(|target| self.is_object_in_sync(target));
        is_pruned
            && (is_applied || (self.assignment.spec.on_drift == OnDrift::Report && self.describe_drift().is_none()))
    }

    fn has_hash(&self, hash: &str) -> bool {
        self.live_hash() == hash
    }

    fn has_started_apply(&self) -> bool {
        self.state.has_started(&self.desired.hash, &self.assignment.spec.rollout)
    }

    fn has_only_held_changes(&self) -> bool {
        !self.state.held.is_empty() && self.list_unsynced().all(|object| self.state.is_held(object))
    }

    fn is_undone(&self, _: &Assignment) -> bool {
        (self.has_previous_state() || self.has_undone_template())
            && !self.list_drift().iter().any(|(manager, _)| manager.as_deref().is_some_and(is_gitops_manager))
    }

    fn recognize_revision(&self) -> Option<crds::Revision> {
        self.find_live_revision()
    }

    fn next_fingerprints(&self) -> Option<Vec<crds::RevisionFingerprint>> {
        self.update_fingerprints()
    }

    fn health(&self) -> Health {
        let targets = &self.desired.objects;
        let is_observing = self.assignment.effective_intent() == Intent::Observe;
        let live_objects = || targets.iter().map(|target| (target, self.live_objects.get(&target.object)));
        let has_readiness =
            |live: Option<&LiveObject>, readiness: &Readiness| live.is_some_and(|live| live.readiness == *readiness);
        let is_healthy = |(target, live): (&DesiredObject, Option<&LiveObject>)| match live {
            None => is_observing || (self.is_object_in_sync(target) && self.job_failure(target).is_none()),
            Some(live) if live.is_terminating => is_observing,
            Some(live) => !target.must_be_ready || live.readiness.is_ready_or_unchecked(),
        };
        let is_healthy_or_held = |(target, live): (&DesiredObject, Option<&LiveObject>)| {
            is_healthy((target, live)) || live.is_some_and(|live| matches!(live.readiness, Readiness::Held(_)))
        };
        let leftover = self.describe_kept_conversion().or_else(|| self.describe_running_retained());
        let leftover = leftover.or_else(|| self.describe_unresolved_source());
        let runs_rejected = leftover.is_some();
        let problems: Vec<String> = leftover.iter().cloned().chain(self.not_ready_messages()).collect();
        let retained = self.describe_retained();
        let healthy = !runs_rejected && live_objects().all(is_healthy);
        // A Job that was deleted after completing counts as ready.
        let is_completed_job = |target: &DesiredObject, live: Option<&LiveObject>| {
            live.is_none() && self.is_object_in_sync(target) && self.job_failure(target).is_none()
        };
        let ready = live_objects()
            .filter(|(target, live)| has_readiness(*live, &Readiness::Ready) || is_completed_job(target, *live))
            .count();
        let unchecked = live_objects().filter(|(_, live)| has_readiness(*live, &Readiness::Unchecked)).count();
        let to_i32 = |object_count: usize| i32::try_from(object_count).unwrap_or(i32::MAX);
        let observation = WorkloadObservation {
            scaled_to_zero: self.is_scaled_to_zero(),
            desired: to_i32(targets.len()),
            updated: to_i32(targets.iter().filter(|target| self.is_object_in_sync(target)).count()),
            ready: to_i32(ready),
            available: to_i32(ready),
            healthy,
            serving: healthy
                && live_objects().any(|(_, live)| live.is_some())
                && live_objects().all(|(target, live)| live.is_some() || target.object.group().is_empty()),
            partial: healthy && live_objects().any(|(_, live)| live.is_some_and(|live| live.is_partial)),
            retained: retained
                .clone()
                .or(leftover)
                .map(|message| Box::new(RetainedObjects { message, runs_rejected_revision: runs_rejected })),
            outdated_pods: self
                .objects_and_workloads()
                .into_iter()
                .filter(|(object, live)| object.group() == "apps" && live.readiness != Readiness::Ready)
                .filter_map(|(_, live)| Workload::from_json(&live.value.unpack()))
                .any(|workload| has_outdated_pods(&workload)),
            has_deleted_objects: is_observing
                && self.state.last_applied.iter().any(|applied| {
                    self.live_objects
                        .0
                        .iter()
                        .any(|(object, live)| live.is_none() && object.is_same(&applied.object) && !object.is_secret())
                }),
            canaries: live_objects()
                .filter_map(|(_, live)| live?.canary.as_deref().cloned())
                .take(CanaryPods::MAX_WORKLOADS)
                .collect(),
            unchecked: to_i32(unchecked),
            snapshot: is_observing.then(|| self.live_hash()),
            ..self.observe_workloads()
        };
        Health {
            observation,
            message: self.health_message(ready, unchecked, &problems, retained),
            awaits_pod_deletion: !healthy && !runs_rejected && live_objects().all(is_healthy_or_held),
            cause: if healthy { None } else { problems.into_iter().next() },
            recreation: live_objects().filter_map(|(_, live)| live?.recreation).max(),
        }
    }

    fn completed_jobs(&self) -> Option<Vec<String>> {
        Some(completed_jobs::completed_job_ids(self.assignment, self.desired, self.state, self.live_objects))
    }

    fn mismatch_message(&self) -> String {
        "nothing was applied: the objects have changed since they were observed".to_owned()
    }

    fn drift_message(&self, _: &Assignment) -> String {
        let (changed_by, detail) = self.describe_drift_or_unknown();
        format!("{changed_by} changed {detail}")
    }

    fn contention_message(&self, _: &Assignment) -> String {
        let (changed_by, detail) = self.describe_drift_or_unknown();
        let minutes = WINDOW.as_secs() / 60;
        format!("{changed_by} changed applied fields {MAX_REVERTS} times within {minutes}m, most recently {detail}")
    }
}

#[cfg(test)]
#[path = "diff/diff_test.rs"]
mod tests;
