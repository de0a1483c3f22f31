//! Restarts the workloads whose `ConfigMap`s a revision changes, with an annotation in their pod template (rule 84).
//!
//! The restarts are stored with the change, because the old content is gone once a `ConfigMap` is written.
//!
//! The annotation is set only on a change. A permanent checksum would restart every workload at its adoption.

use std::collections::BTreeMap;

use crds::config_changes::{CONFIG_REVISION_ANNOTATION, ConfigChanges, ConfigEffect};
use crds::{AppliedChange, ChangeOutcome, ReportOutcome, RetainedObjects, short_sha256};
use field_ownership::path::{FieldPath, PathStep};
use field_ownership::{FieldSet, entry_fields, entry_string, managed_entries};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde_json::{Value, json};

use crate::apply::desired::{DesiredObject, DesiredObjects};
use crate::apply::errors::Error;
use crate::apply::snapshot::{ExposedPods, ManifestState};
use crate::apply::state_machine::Assessment;
use crate::apply::{Applier, SyncContext};
use crate::cluster::assignment::truncate_message;
use crate::cluster::pods;
use crate::common::clock::now;
use crate::common::logging::with_causes;
use crate::common::packed::PackedJson;
use crate::health::footprint::pod_selector;
use crate::health::live_objects::LiveObjects;

/// Maximum number of pods in a message. The next report names the next ones.
const MAX_NAMED_PODS: usize = 5;
const ANNOTATION_PATH: [&str; 5] = ["spec", "template", "metadata", "annotations", CONFIG_REVISION_ANNOTATION];

impl SyncContext<'_> {
    /// Annotates the desired pod templates. A workload keeps its annotation through later revisions, because removing
    /// it would restart the pods too.
    pub(super) fn plan_config_restarts(&mut self) {
        let desired = &mut self.desired;
        let state = &self.stored.state;
        let change = state.applying.as_ref();
        let has_started = change.is_some_and(|change| change.hash == desired.hash);
        let snapshot = self.assignment.snapshot_id().unwrap_or_default();
        let mut earlier = BTreeMap::new();
        if has_started || !desired.is_rollback {
            earlier = state.config.revisions.clone();
            self.config.first_change = state.config.first_change.clone().filter(|(id, _)| id == snapshot);
        }
        if desired.is_rollback {
            self.config.exposed = state.config.exposed.clone();
        }
        let mut changes = ConfigChanges::default();
        if has_started {
            self.config.untested = state.config.untested.clone();
        } else if !desired.is_rollback && self.assignment.applied_hash() != Some(&desired.hash) {
            changes = find_changes(desired, state, &self.live_objects);
        }
        for target in desired.objects.iter_mut().filter(|target| target.has_pod_template && !target.is_field_patch) {
            let name = target.object.to_string();
            let live = self.live_objects.value(&target.object).unwrap_or_default();
            let mut revision = earlier.remove(&name);
            if revision.is_none() && !desired.is_rollback {
                revision = config_revision(&live).map(str::to_owned);
            }
            let effect = changes.effect_on(&live, &target.manifest.unpack());
            if effect.is_some() {
                self.config.first_change.get_or_insert_with(|| (snapshot.to_owned(), now().0.as_second()));
            }
            match effect {
                Some(ConfigEffect::Restart(_)) => {
                    // A return to earlier content must not revive the pods of its `ReplicaSet`.
                    revision = Some(short_sha256(&format!("{} {}", desired.hash, revision.unwrap_or_default())));
                }
                Some(ConfigEffect::Untested(message)) => self.config.untested.push((target.object.clone(), message)),
                None => {}
            }
            if let Some(revision) = revision {
                annotate(target, &revision);
                self.config.revisions.insert(name, revision);
            }
        }
    }

    /// Rejects a change that a workload would not read, unless the dry run shows that its pods restart anyway.
    ///
    /// A change that must not be held keeps its untested workloads, and reports them.
    pub(super) fn check_untested_config(&mut self) {
        self.config.untested.retain(|(object, _)| {
            let Some(next) = self.dry_runs.next_content(object) else { return true };
            let live = self.live_objects.value(object).unwrap_or_default();
            live["spec"]["template"] == next["spec"]["template"]
        });
        if !self.is_new_update() {
            return;
        }
        for (object, message) in &self.config.untested {
            let is_taken_over = self.stored.state.entry(object).is_none_or(|entry| entry.manifest_hash.is_none());
            // The next template of a pending object is unknown.
            let is_pending = self.dry_runs.pending.iter().any(|pending| pending.object.is_same(object));
            if !is_taken_over && !is_pending {
                self.dry_runs.rejected.push(message.clone());
            }
        }
    }

    /// Returns true if the change has not begun, and neither replaces a deleted rollout nor returns to earlier content.
    fn is_new_update(&self) -> bool {
        let spec = &self.assignment.spec;
        let has_started = self.stored.state.applying.as_ref().is_some_and(|change| change.hash == self.desired.hash);
        // The hub marks only a return to the last accepted content, but `undo` goes further back.
        let has_run =
            |change: &AppliedChange| change.revision == spec.revision && change.outcome == ChangeOutcome::Healthy;
        let is_return = self.assignment.returns_to_earlier_state()
            || self.assignment.status.iter().flat_map(|status| &status.change_log.entries).any(has_run);
        !has_started && !is_return && spec.inherited.is_none()
    }

    /// Describes the first configuration change that restarts no pod.
    pub(super) fn describe_untested_config(&self) -> Option<String> {
        let (_, message) = self.config.untested.first()?;
        Some(truncate_message(&match self.config.untested.len() {
            1 => message.clone(),
            count => format!("{message} ({count} workloads in all)"),
        }))
    }
}

impl Applier {
    /// Makes a rollback restart all pods of a workload if restoring its template is not enough.
    ///
    /// An update that is stuck leaves pods of the previous template. If an autoscaler has added one since the
    /// `ConfigMap` changed, that pod runs the rejected configuration, and its controller would keep it. If the workload
    /// may not be restarted, such pods are recorded for [`Self::report_exposed_pods`].
    pub(super) async fn restart_exposed_pods(&self, ctx: &mut SyncContext<'_>) -> Result<(), Error> {
        // After the rollback, a difference is drift.
        if !ctx.desired.is_rollback || ctx.assignment.applied_hash() == Some(&ctx.desired.hash) {
            return Ok(());
        }
        let state = &ctx.stored.state;
        let mut changes = ConfigChanges::default();
        // A superseded revision may have changed the `ConfigMap` before its last write.
        let first_change = state.config.first_change.as_ref().filter(|(id, _)| *id == ctx.desired.hash);
        let mut write_times = Vec::from_iter(first_change.map(|(_, at)| *at));
        for target in ctx.desired.objects.iter().filter(|target| target.object.is_config_map()) {
            // Someone may have restored or deleted the `ConfigMap` since the pods read it.
            if first_change.is_some()
                && let Some(applied) = state.find_last_applied(&target.object)
                && let Some(rejected) = &applied.fields
            {
                changes.add(&rejected.unpack(), &target.manifest.unpack());
            }
            let Some(live) = ctx.live_objects.value(&target.object) else { continue };
            if ctx.diff().is_object_in_sync(target) {
                continue;
            }
            changes.add(&live, &target.patch(&live).unwrap_or_default());
            let times = managed_entries(&live).filter_map(|entry| entry_string(entry, "time").parse().ok());
            write_times.extend(times.map(Timestamp::as_second).max());
        }
        let Some(changed_at) = write_times.into_iter().min() else { return Ok(()) };
        for target in ctx.desired.objects.iter_mut().filter(|target| target.has_pod_template && !target.is_field_patch)
        {
            let live = ctx.live_objects.value(&target.object).unwrap_or_default();
            let restored = target.patch(&live).unwrap_or_default();
            let Some(effect) = changes.effect_on(&restored, &restored) else { continue };
            let Some(selector) = pod_selector(&live) else { continue };
            let may_restart = matches!(effect, ConfigEffect::Restart(_));
            let find_exposed = |pod: &Pod| {
                let revision = pod.annotations().get(CONFIG_REVISION_ANNOTATION).map(String::as_str);
                if may_restart && revision != config_revision(&restored) {
                    return None;
                }
                Some(pods::last_start(pod)?.as_second()).filter(|started_at| *started_at >= changed_at)
            };
            let namespace = &target.object.namespace;
            let last_start = match pods::list_mapped(&self.client, namespace, &selector, find_exposed).await {
                Ok(starts) => starts.into_iter().max(),
                Err(error) if error.is_overload() => return Err(error.into()),
                Err(_) => Some(now().0.as_second()),
            };
            let Some(last_start) = last_start else { continue };
            if may_restart {
                let revision = short_sha256(&format!("{} {}", ctx.desired.hash, live["metadata"]["generation"]));
                annotate(target, &revision);
                ctx.config.revisions.insert(target.object.to_string(), revision);
            } else {
                // An earlier rollback, or an earlier attempt at this one, may have recorded older pods.
                let earlier = ctx.config.exposed.extract_if(.., |one| one.workload == target.object);
                let first_start = earlier.map(|one| *one.started.start()).fold(changed_at, i64::min);
                let started = first_start..=last_start;
                ctx.config.exposed.push(ExposedPods { workload: target.object.clone(), started });
            }
        }
        Ok(())
    }

    /// Keeps a rollback from completing while a pod that it may not restart runs the rejected configuration.
    pub(super) async fn report_exposed_pods(
        &self,
        ctx: &SyncContext<'_>,
        assessment: &mut Assessment,
    ) -> Result<(), Error> {
        let Some(observed) = &mut assessment.workload else { return Ok(()) };
        for ExposedPods { workload, started } in &ctx.config.exposed {
            let Some(selector) = ctx.live_objects.value(workload).as_ref().and_then(pod_selector) else { continue };
            let find_exposed = |pod: &Pod| {
                let is_exposed = started.contains(&pods::last_start(pod)?.as_second()) && !pods::is_terminating(pod);
                let has_ended = matches!(pod.status.as_ref()?.phase.as_deref(), Some("Succeeded" | "Failed"));
                (is_exposed && !has_ended).then(|| pod.name_any())
            };
            let namespace = &workload.namespace;
            let message = match pods::list_mapped(&self.client, namespace, &selector, find_exposed).await {
                Ok(names) if names.is_empty() => continue,
                Ok(names) => {
                    let pods = names.iter().take(MAX_NAMED_PODS);
                    format!(
                        "{workload} is not restarted automatically, and has pods that started with the rejected configuration; run: {}",
                        crds::command!("kubectl delete pod --namespace {namespace} {pods}", namespace, ..pods)
                    )
                }
                Err(error) if error.is_overload() => return Err(error.into()),
                Err(error) => {
                    format!("the pods of {workload} may run the rejected configuration: {}", with_causes(&error))
                }
            };
            crate::cluster::watch_scopes::mark_unwatched();
            let message = truncate_message(&message);
            if assessment.outcome == ReportOutcome::Healthy {
                assessment.outcome = ReportOutcome::UpdateBlocked;
            }
            assessment.message = format!("{message}; {}", assessment.message);
            assessment.cause.get_or_insert_with(|| message.clone());
            observed.healthy = false;
            observed.retained = Some(Box::new(RetainedObjects { message, runs_rejected_revision: true }));
            break;
        }
        Ok(())
    }
}

/// Compares the desired `ConfigMap`s with those that the rollout last wrote, so that drift is no change.
fn find_changes(desired: &DesiredObjects, state: &ManifestState, live_objects: &LiveObjects) -> ConfigChanges {
    let mut changes = ConfigChanges::default();
    for target in desired.objects.iter().filter(|target| target.object.is_config_map()) {
        let object = &target.object;
        if state.entry(object).is_some_and(|entry| entry.manifest_hash.as_ref() == Some(&target.manifest_hash)) {
            continue;
        }
        let manifest = target.manifest.unpack();
        let applied = state.find_last_applied(object);
        let mut before = installed_content(&live_objects.value(object).unwrap_or_default(), &manifest);
        if let Some((set, fields)) = applied.and_then(|applied| Some((&applied.set, applied.fields.as_ref()?))) {
            before = set.unpack().merge(&fields.unpack(), &before);
        }
        changes.add(&before, &manifest);
    }
    for hook in desired.hooks.iter().filter(|hook| hook.is_lasting() && hook.target.object.is_config_map()) {
        changes.add(&live_objects.value(&hook.target.object).unwrap_or_default(), &hook.target.manifest.unpack());
    }
    changes
}

/// Returns the content of a live `ConfigMap` without the keys that others have added, such as a CA injector. Those are
/// the keys whose managers have no key of the manifest.
fn installed_content(live: &Value, manifest: &Value) -> Value {
    let mut content = json!({});
    for field in ["data", "binaryData"] {
        let is_listed = |key: &str| manifest[field].get(key).is_some();
        let mut installed = Vec::new();
        for entry in managed_entries(live) {
            let owned = entry_fields(entry).project(live);
            let keys: Vec<String> = owned[field].as_object().iter().flat_map(|data| data.keys().cloned()).collect();
            if keys.iter().any(|key| is_listed(key)) {
                installed.extend(keys);
            }
        }
        let mut data = live[field].as_object().cloned().unwrap_or_default();
        data.retain(|key, _| is_listed(key) || installed.contains(key));
        content[field] = data.into();
    }
    content
}

fn config_revision(workload: &Value) -> Option<&str> {
    ANNOTATION_PATH.iter().fold(workload, |value, name| &value[name]).as_str()
}

/// Sets the annotation in a manifest, or in the fields that a rollback restores.
fn annotate(target: &mut DesiredObject, revision: &str) {
    let field = FieldSet::atomic(&FieldPath(ANNOTATION_PATH.map(|name| PathStep::Field(name.to_owned())).into()));
    let set_value = |object: &mut Value| {
        let mut value = object;
        for name in ANNOTATION_PATH {
            // The API server rejects such a manifest.
            if !value.is_object() && !value.is_null() {
                return;
            }
            value = &mut value[name];
        }
        *value = revision.into();
    };
    target.manifest.edit(set_value);
    target.manifest_hash = short_sha256(&format!("{} {revision}", target.manifest_hash));
    if let Some((set, values)) = &mut target.fields {
        *set = PackedJson::new(set.unpack().union(&field));
        values.edit(set_value);
    }
}
