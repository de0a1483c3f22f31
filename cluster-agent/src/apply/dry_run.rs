//! Predicts the result of applying a rollout's objects with server-side dry runs.

mod attempt;
mod rollback;
pub(crate) mod staged;

use std::collections::BTreeMap;

use crds::deletion::{FORCE_ANNOTATION, Retention, allows_replacement, keeps_pods};
use crds::pod_canary::has_other_content;
use crds::{ObjectRef, OnDrift};
use field_ownership::path::FieldPath;
use field_ownership::{Baseline, FieldSet, managed_entries};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};

use super::desired::{DesiredObject, preserve};
use super::errors::{Rejection, rejections};
use super::ownership::takeover::{self, Adopter};
use super::{MAX_CONCURRENCY, SyncContext};
use crate::apply::errors::Error;
use crate::apply::{Applier, argo_rollouts, gitops_settings, state_machine};
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::objects::WriteMode;
use crate::cluster::{self, limits, objects};
use crate::common::packed::PackedJson;
use staged::PendingObject;
use tokio::sync::Semaphore;

/// The total length as JSON of the manifests and live objects in concurrent dry runs. Each dry run has about five parsed
/// versions of its object. A larger object runs alone.
const MAX_CONCURRENT_BYTES: u32 = 512 * 1024;

/// What a reconcile keeps of a [`takeover::Adoption`].
#[derive(Debug)]
pub(super) struct PlannedAdoption {
    /// The managed fields to write before applying, or `None` if they need no change.
    pub(super) managed_fields: Option<PackedJson>,
    /// The predicted object without the stale fields, or `None` if their removal changes nothing outside the metadata.
    pub(super) without_stale_fields: Option<PackedJson>,
}

/// The dry-run results for all objects.
#[derive(Debug, Default)]
pub(super) struct DryRunResults {
    /// The predicted state of each existing object, with conflicts forced. It still has the fields that the adoption removes:
    /// to learn what an update changes, use [`Self::next_content`].
    pub(super) predicted: BTreeMap<ObjectRef, PackedJson>,
    /// The adoption plan for each existing object: which fields the rollout takes over from other managers.
    pub(super) adoptions: BTreeMap<ObjectRef, PlannedAdoption>,
    /// Objects that the API server may accept once their dependencies in this change are applied.
    pub(super) pending: Vec<PendingObject>,
    /// Objects that are deleted and created, because an immutable field changes.
    pub(super) replacements: Vec<ObjectRef>,
    /// Messages about field ownership conflicts.
    conflicts: Vec<String>,
    /// Messages about objects that the API server or the agent rejected.
    pub(super) rejected: Vec<String>,
}

impl DryRunResults {
    /// Returns an existing object as it would be after its adoption and the apply, or `None` if it has no prediction. It may
    /// still have stale labels and annotations.
    pub(super) fn next_content(&self, object: &ObjectRef) -> Option<Value> {
        let adopted = self.adoptions.get(object).and_then(|adoption| adoption.without_stale_fields.as_ref());
        adopted.or_else(|| self.predicted.get(object)).map(PackedJson::unpack)
    }

    /// Returns the conflicts and rejections that prevent the apply, if any.
    pub(super) fn blocking_rejection(&self) -> Option<Rejection> {
        rejections::summarize(self.conflicts.clone(), self.rejected.clone())
    }
}

/// The dry-run result for one object.
#[derive(Default)]
struct DryRunResult {
    predicted: Option<PackedJson>,
    adoption: Option<PlannedAdoption>,
    pending: Option<PendingObject>,
    conflicts: Option<String>,
    rejected: Option<String>,
    is_replaced: bool,
}

impl Applier {
    /// Dry-runs all out-of-sync objects.
    pub(super) async fn dry_run_all(&self, ctx: &SyncContext<'_>) -> Result<DryRunResults, Error> {
        let diff = ctx.diff();
        let needs_dry_run = needs_dry_run(ctx.assignment, ctx.desired.is_rollback);
        let is_selected = |target: &&DesiredObject| needs_dry_run && !diff.is_object_in_sync(target);
        let targets: Vec<&DesiredObject> = ctx.desired.objects.iter().filter(is_selected).collect();
        let capacity = Semaphore::new(MAX_CONCURRENT_BYTES as usize);
        let requests: Vec<_> = targets.iter().map(|target| self.dry_run_within(&capacity, ctx, target)).collect();
        let responses: Vec<DryRunResult> = stream::iter(requests).buffered(MAX_CONCURRENCY).try_collect().await?;
        let pending = if ctx.desired.is_rollback {
            Vec::new()
        } else {
            ctx.unreadable_objects.iter().filter_map(|(object, error)| ctx.pending_object(object, error)).collect()
        };
        let irreversible = if needs_dry_run { self.preflight_rollback(ctx, &targets).await? } else { Vec::new() };
        let mut results = DryRunResults { pending, ..DryRunResults::default() };
        for (target, DryRunResult { predicted, adoption, pending, conflicts, rejected, is_replaced }) in
            targets.into_iter().zip(responses)
        {
            // A missing object has nothing to diff against.
            if let Some(predicted) = predicted
                && ctx.live_objects.get(&target.object).is_some()
            {
                results.predicted.insert(target.object.clone(), predicted);
            }
            if let Some(adoption) = adoption {
                results.adoptions.insert(target.object.clone(), adoption);
            }
            results.replacements.extend(is_replaced.then(|| target.object.clone()));
            results.pending.extend(pending);
            results.conflicts.extend(conflicts);
            results.rejected.extend(rejected);
        }
        results.rejected.extend(irreversible);
        if needs_dry_run && !ctx.has_started() && !ctx.assignment.returns_to_earlier_state() {
            let predict = |object: &ObjectRef| results.next_content(object);
            let slow_rollbacks = Box::pin(argo_rollouts::preflight(&self.client, ctx, &predict)).await?;
            let obstacles = Box::pin(gitops_settings::preflight(&self.client, ctx, &predict)).await?;
            results.rejected.extend(slow_rollbacks.into_iter().chain(obstacles));
        }
        results.rejected.extend(Box::pin(self.preflight_hooks(ctx)).await?);
        Ok(results)
    }

    /// Dry-runs an object once `capacity`, in bytes, has room for it.
    async fn dry_run_within(
        &self,
        capacity: &Semaphore,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
    ) -> Result<DryRunResult, Error> {
        let _permit = capacity.acquire_many(dry_run_bytes(ctx, target)).await;
        limits::hold_packed(self.dry_run_object(ctx, target)).await
    }

    async fn dry_run_object(&self, ctx: &SyncContext<'_>, target: &DesiredObject) -> Result<DryRunResult, Error> {
        let object = &target.object;
        if target.is_field_patch && ctx.live_objects.get(object).is_none() {
            return Ok(DryRunResult::default());
        }
        let Some(kind) = self.find_target_kind(ctx.assignment, object).await? else {
            return Ok(unknown_kind_result(ctx, object));
        };
        if ctx.desired.is_rollback {
            // Nothing blocks a rollback. This dry run only identifies drift.
            let predicted = self.dry_run_forced_apply(ctx, target, &kind).await.ok().map(PackedJson::new);
            return Ok(DryRunResult { predicted, ..DryRunResult::default() });
        }
        if !ctx.assignment.sets_only_cron_job_images(object)
            && !self.permissions.may_create(&self.client, object, &kind.resource.plural).await?
        {
            return Ok(DryRunResult {
                rejected: Some(rejections::not_enabled_message(object)),
                ..DryRunResult::default()
            });
        }
        match self.preflight_content(ctx, target).await {
            Err(Error::NotAllowed(message)) => {
                return Ok(DryRunResult { rejected: Some(message), ..DryRunResult::default() });
            }
            result => result?,
        }
        let live = ctx.live_objects.value(object);
        if let Some(reason) = live.as_ref().and_then(|live| preserve::find_lost_data(target, live)) {
            return Ok(DryRunResult { rejected: Some(format!("{object}: {reason}")), ..DryRunResult::default() });
        }
        if let Some(live) = &live
            && let Some(patched) = target.patch(live)
        {
            let response =
                objects::patch_object(&self.client, object, &kind, live, &patched, &ctx.manager, WriteMode::DryRun)
                    .await;
            // A field patch has no conflicts with other managers to examine.
            return ctx.classify_dry_run(target, response.map(|_| None));
        }
        let Some(live) = &live else {
            return match self.dry_run_apply(ctx, target, &kind).await {
                // The object depends on one that is applied earlier, such as its namespace or a binding's role.
                Err(error) if error.is_not_found() && names_missing_object(ctx, &error) => Ok(DryRunResult::default()),
                response => ctx.classify_dry_run(target, response.map(|_| None)),
            };
        };
        self.dry_run_existing(ctx, target, &kind, live).await
    }

    /// Dry-runs an object that already exists, and plans which fields the rollout takes over from other managers.
    async fn dry_run_existing(
        &self,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
        live: &Value,
    ) -> Result<DryRunResult, Error> {
        // 1. Dry-run the apply. After a conflict, repeat it with force to get a prediction.
        let first_response = self.dry_run_apply(ctx, target, kind).await;
        // Further dry runs are pointless while a webhook is unreachable.
        if first_response.as_ref().is_err_and(|error| error.webhook_failure().is_some()) {
            return ctx.classify_dry_run(target, first_response.map(|_| None));
        }
        let mut conflicts = first_response.as_ref().err().map(cluster::Error::field_conflicts).unwrap_or_default();
        let has_conflicts = !conflicts.is_empty();
        let is_schema_mismatch = first_response.as_ref().err().is_some_and(|error| error.schema_mismatch().is_some());
        let response = if has_conflicts { self.dry_run_forced_apply(ctx, target, kind).await } else { first_response };
        let response = response.map(PackedJson::new);
        // 2. Predict the object that the manifest alone would create. Nothing is created.
        let predicted_new = match self.dry_run_create(ctx, target, kind).await {
            Ok(predicted_new) => predicted_new,
            // A conflict may have ended the first dry run before any webhook was called.
            Err(Error::Object { source, .. }) if source.webhook_failure().is_some() => {
                return ctx.classify_dry_run(target, Err(source));
            }
            Err(error) => return Err(error),
        };
        // 3. Plan the adoption by comparing the live object with that prediction. Managed fields that were cleared,
        //    or that do not match the schema, are repaired in memory first.
        let rollout_exists = |name: &str| self.cache.get(name).is_some();
        let adopter = Adopter {
            incompatible_locations: response.as_ref().err().map(rejected_locations).unwrap_or_default(),
            ..ctx.adopter(target, live, &rollout_exists)
        };
        let with_unified_versions =
            if is_schema_mismatch && predicted_new.is_some() { takeover::unify_managed_versions(live) } else { None };
        let with_restored_owners = self.restore_managed_fields(ctx, target, kind, live).await?;
        let live = with_unified_versions.as_ref().or(with_restored_owners.as_ref()).unwrap_or(live);
        let recreated = match &predicted_new {
            Some(predicted_new) => self.dry_run_recreate(ctx, target, kind, live, predicted_new).await?,
            None => None,
        };
        let baseline =
            predicted_new.as_ref().map(|predicted_new| Baseline { predicted_new, recreated: recreated.as_ref() });
        let mut adoption = adopter.plan_adoption(live, baseline);
        if let Some(with_unified_versions) = &with_unified_versions {
            adoption.managed_fields.get_or_insert_with(|| managed_entries(with_unified_versions).cloned().collect());
        }
        // 4. Collect the conflicts: fields of other managers that the apply would remove or change.
        let removal = |path: FieldPath| rejections::describe_removal(&path, live, predicted_new.as_ref());
        let removals: Vec<String> = adoption.conflicts.drain(..).map(removal).collect();
        // Fields written by a rollback belong to the rollout and are adopted like the rest.
        conflicts.retain(|field| !adopter.inherits(field, live));
        if let (Ok(predicted), Some(_)) = (&response, &predicted_new)
            && has_conflicts
        {
            takeover::drop_unchanged_helm_conflicts(&mut conflicts, live, &predicted.unpack());
        }
        // 5. Use the prediction from step 2 if the adoption removes the reason that the dry run failed.
        // The first dry run already removed the omitted fields that the rollout owns, so only fields of other managers
        // can be in the way.
        let has_obstacles = adoption.managed_fields.is_some() || has_conflicts || !removals.is_empty();
        let response = match (response, &predicted_new) {
            (_, Some(predicted_new)) if with_unified_versions.is_some() => {
                Ok(Some(PackedJson::new(predicted_new.clone())))
            }
            // The error was caused by stale fields that are mutually exclusive with the manifest's, such as
            // `rollingUpdate` with the `Recreate` strategy. They are removed before the real apply.
            (Err(error), Some(predicted_new))
                if error.invalid_object().is_some()
                    && has_obstacles
                    && !adoption.stale_if_forced.is_empty()
                    && !is_immutable_error(&error) =>
            {
                Ok(Some(PackedJson::new(predicted_new.clone())))
            }
            // The manifest is valid as a new object, but not as an update. For a Pod, that is not known.
            (Err(error), Some(_))
                if error.fails_validation()
                    && target.object.kind != "Pod"
                    && ctx.pending_object(&target.object, &error).is_none() =>
            {
                return self.plan_replacement(target, live, &error).await;
            }
            (response, _) => response.map(Some),
        };
        // 6. Build the result: the prediction or rejection, the conflict messages and the adoption plan.
        let mut result = ctx.classify_dry_run(target, response)?;
        let predicted = if has_conflicts { result.predicted.as_ref().map(PackedJson::unpack) } else { None };
        let predicted = predicted.as_ref().unwrap_or(live);
        let mut messages: Vec<String> =
            conflicts.iter().map(|field| rejections::describe_conflict(field, live, predicted)).collect();
        if !ctx.forces_conflicts(target) {
            messages.extend(removals);
        }
        if !messages.is_empty() {
            result.conflicts = Some(rejections::conflict_message(&target.object, messages));
        }
        let mut without_stale_fields = None;
        if let Some(predicted) = &result.predicted
            && let Some(next) = adoption.remove_stale_fields(&ctx.manager, &predicted.unpack())
        {
            let stored = Box::pin(self.dry_run_update(ctx, &target.object, kind, live, next)).await?;
            without_stale_fields = has_other_content(&predicted.unpack(), &stored).then_some(stored);
        }
        if !adoption.stale_if_forced.is_empty()
            && let Some(predicted) = result.predicted.as_mut()
        {
            predicted.edit(|predicted| record_stale_fields(predicted, &ctx.manager, &adoption.stale_if_forced));
        }
        result.adoption = Some(PlannedAdoption {
            managed_fields: adoption.managed_fields.map(|entries| PackedJson::new(entries.into())),
            without_stale_fields: without_stale_fields.map(PackedJson::new),
        });
        Ok(result)
    }

    async fn plan_replacement(
        &self,
        target: &DesiredObject,
        live: &Value,
        error: &cluster::Error,
    ) -> Result<DryRunResult, Error> {
        let rejection = rejections::rejection_message(&target.object, error).unwrap_or_default();
        let rejected = match self.check_replacement(target, live).await {
            Ok(()) if allows_replacement(&target.manifest.unpack()) => {
                let retention = Retention::of(&target.object, &target.manifest.unpack());
                retention.map(|reason| {
                    format!("{rejection}; a rollback could not replace the new object, because {reason}. Make that change in a later revision")
                })
            }
            Ok(()) => {
                let stops_pods = target.has_pod_template && !keeps_pods(live, &target.manifest.unpack());
                let effect = if stops_pods { " (all its pods then stop at once)" } else { "" };
                Some(format!(
                    "{rejection}; to replace the object, annotate its manifest with {FORCE_ANNOTATION}: enabled{effect}"
                ))
            }
            Err(Error::NotAllowed(reason)) => Some(format!("{rejection}; {reason}")),
            Err(error) => return Err(error),
        };
        Ok(DryRunResult { is_replaced: rejected.is_none(), rejected, ..DryRunResult::default() })
    }
}

/// Returns the share of [`MAX_CONCURRENT_BYTES`] that the dry run of an object takes.
fn dry_run_bytes(ctx: &SyncContext<'_>, target: &DesiredObject) -> u32 {
    let live_bytes = ctx.live_objects.get(&target.object).map_or(0, |live| live.value.json_len());
    u32::try_from(target.manifest.json_len() + live_bytes).unwrap_or(u32::MAX).min(MAX_CONCURRENT_BYTES)
}

/// Adds the stale fields to the predicted object's managed fields, so that the snapshot captures them for rollback.
fn record_stale_fields(predicted: &mut Value, manager: &str, stale: &FieldSet) {
    let entries = predicted.pointer_mut("/metadata/managedFields").and_then(Value::as_array_mut);
    if let Some(entries) = entries {
        entries.push(json!({"manager": manager, "operation": "Apply", "fieldsV1": Value::from(stale.clone())}));
    }
}

/// Returns the locations of the fields that the API server rejected, each as a list of path segments.
///
/// A location is normally the field's parent, because the cause may be a mutually exclusive sibling field that another
/// manager owns. For a direct child of `spec`, it is the field itself.
fn rejected_locations(error: &cluster::Error) -> Vec<Vec<String>> {
    let cluster::Error::Status { causes, .. } = error else { return Vec::new() };
    let location = |field: &str| {
        let mut location: Vec<String> = Vec::new();
        for part in field.split('.') {
            let name = part.split('[').next().unwrap_or_default();
            location.push(name.to_owned());
            location.extend(part.contains('[').then(|| "[]".to_owned()));
        }
        let last_field = location.iter().rposition(|name| name != "[]").unwrap_or_default();
        let keeps_field =
            location.last().is_some_and(|name| name == "[]") || last_field == 0 || location[last_field - 1] == "spec";
        location.truncate(if keeps_field { location.len() } else { last_field });
        location
    };
    causes.iter().filter(|cause| !cause.field.is_empty()).map(|cause| location(&cause.field)).collect()
}

/// Returns true if the API server rejected a change to an immutable field, which applying other objects first cannot
/// resolve.
fn is_immutable_error(error: &cluster::Error) -> bool {
    error.rejection().is_some_and(|message| message.contains("immutable"))
}

/// Returns true if dry runs are needed.
///
/// They are skipped if the outcome is final. Nothing blocks a rollback, so its dry runs only identify drift. A rollback
/// with `onDrift: Repair` overwrites drift and therefore skips them, unless it must match an expected hash.
fn needs_dry_run(assignment: &Assignment, is_rollback: bool) -> bool {
    let must_match_expected_hash = assignment.spec.expected_hash.is_some() && !assignment.is_self_reverted();
    let is_unconditional_rollback =
        is_rollback && assignment.spec.on_drift == OnDrift::Repair && !must_match_expected_hash;
    !state_machine::is_outcome_final(assignment) && !is_unconditional_rollback
}

impl SyncContext<'_> {
    /// Returns true if conflicts are forced: with `forceConflicts`, during a rollback, after an undo, or when repairing drift in a
    /// previously applied manifest.
    pub(super) fn forces_conflicts(&self, target: &DesiredObject) -> bool {
        let entry = self.stored.state.entry(&target.object);
        self.is_forced()
            || self.desired.is_rollback
            || entry.is_some_and(|entry| entry.manifest_hash.as_ref() == Some(&target.manifest_hash))
            || self.diff().has_undone_field(target)
    }

    /// Returns true once the agent has begun to apply the desired state.
    pub(super) fn has_started(&self) -> bool {
        self.assignment.applied_hash() == Some(&self.desired.hash)
            || self.stored.state.has_started(&self.desired.hash, &self.assignment.spec.rollout)
    }

    pub(super) fn is_forced(&self) -> bool {
        self.assignment.spec.manifests.as_ref().is_some_and(|manifests| manifests.force_conflicts)
    }

    fn adopter<'a>(
        &'a self,
        target: &'a DesiredObject,
        live: &Value,
        rollout_exists: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Adopter<'a> {
        let manager = self.manager.as_str();
        let is_forced = self.is_forced();
        let preserved_replicas = target.preserved_replicas(live, &self.manager).map(|_| &target.replicas);
        Adopter {
            manager,
            is_forced,
            rollout_exists,
            preserved_replicas,
            incompatible_locations: Vec::new(),
            clears_incompatible: self.forces_conflicts(target),
            restored_fields: self.diff().list_restored_fields(target),
        }
    }

    /// Classifies a dry-run response. An object whose error other objects in the change may resolve becomes pending.
    fn classify_dry_run(
        &self,
        target: &DesiredObject,
        response: Result<Option<PackedJson>, cluster::Error>,
    ) -> Result<DryRunResult, Error> {
        let object = &target.object;
        let error = match response {
            Ok(predicted) => return Ok(DryRunResult { predicted, ..DryRunResult::default() }),
            Err(error) => error,
        };
        if let Some(pending) = self.pending_object(object, &error) {
            return Ok(DryRunResult { pending: Some(pending), ..DryRunResult::default() });
        }
        match rejections::rejection_message(object, &error) {
            Some(rejection) => Ok(DryRunResult { rejected: Some(rejection), ..DryRunResult::default() }),
            None => Err(Error::Object { object: object.to_string(), source: error }),
        }
    }

    /// Returns a pending entry for a rejected or unreadable object, or `None` if no other object in the change could
    /// resolve the error.
    pub(super) fn pending_object(&self, object: &ObjectRef, error: &cluster::Error) -> Option<PendingObject> {
        let depends_on = self.find_dependencies(object, error);
        let rejection = || rejections::rejection_message(object, error).unwrap_or_else(|| format!("{object}: {error}"));
        (!depends_on.is_empty()).then(|| PendingObject { object: object.clone(), rejection: rejection(), depends_on })
    }

    /// Returns the out-of-sync objects that could resolve this error once they are applied.
    pub(super) fn find_dependencies(&self, object: &ObjectRef, error: &cluster::Error) -> Vec<ObjectRef> {
        let diff = self.diff();
        let others = self.desired.objects.iter().filter(|other| !diff.is_object_in_sync(other));
        others.filter(|other| staged::may_resolve(other, object, error)).map(|other| other.object.clone()).collect()
    }
}

/// Returns the result for an object whose kind the cluster does not serve. Other objects in the change may provide it.
fn unknown_kind_result(ctx: &SyncContext<'_>, object: &ObjectRef) -> DryRunResult {
    let others = &ctx.desired.objects;
    if others.iter().any(|target| staged::is_crd_for(target, object)) {
        return DryRunResult::default();
    }
    let rejection =
        format!("{object}: kind {} of {} is not installed in this cluster", object.kind, object.api_version);
    let providers = others.iter().filter(|target| staged::provides_kind(target, object));
    let depends_on: Vec<ObjectRef> = providers.map(|target| target.object.clone()).collect();
    if depends_on.is_empty() {
        return DryRunResult { rejected: Some(rejection), ..DryRunResult::default() };
    }
    DryRunResult {
        pending: Some(PendingObject { object: object.clone(), rejection, depends_on }),
        ..DryRunResult::default()
    }
}

/// Returns true if a not-found error names a desired object that has not been created yet.
fn names_missing_object(ctx: &SyncContext<'_>, error: &cluster::Error) -> bool {
    let message = error.rejection().unwrap_or_default();
    let is_named_in_error = |target: &DesiredObject| message.contains(&format!("\"{}\"", target.object.name));
    ctx.desired.objects.iter().any(|target| ctx.live_objects.get(&target.object).is_none() && is_named_in_error(target))
}

#[cfg(test)]
mod tests {
    use crds::{Intent, ReportOutcome};

    use super::*;
    use crate::cluster::assignment::fixtures::with_status;
    use crate::testing::objects::manifest_assignment;

    fn assignment_with(intent: Intent, on_drift: OnDrift, outcome: ReportOutcome) -> Assignment {
        let mut spec = manifest_assignment().spec;
        spec.intent = intent;
        spec.on_drift = on_drift;
        Assignment::from_object(&with_status(&spec, outcome, None))
    }

    #[test]
    fn rule_17_rollback_skips_dry_runs() {
        let needed = |intent, on_drift| {
            let assignment = assignment_with(intent, on_drift, ReportOutcome::Progressing);
            needs_dry_run(&assignment, intent == Intent::Rollback)
        };
        assert!(needed(Intent::Observe, OnDrift::Repair) && needed(Intent::Apply, OnDrift::Repair));
        assert!(!needed(Intent::Rollback, OnDrift::Repair));
        // Reporting drift requires the dry run.
        assert!(needed(Intent::Rollback, OnDrift::Report));
        let apply = assignment_with(Intent::Apply, OnDrift::Repair, ReportOutcome::Progressing);
        assert!(!needs_dry_run(&apply, true), "automatic rollback");
        let mut from = assignment_with(Intent::Rollback, OnDrift::Repair, ReportOutcome::Progressing);
        from.spec.expected_hash = Some("seen".to_owned());
        assert!(needs_dry_run(&from, true), "the live state is compared with the hub's observation");
    }

    #[test]
    fn rejected_field_maps_to_its_parent() {
        let cause = |field: &str| kube::core::response::StatusCause {
            reason: "FieldValueForbidden".to_owned(),
            message: "no".to_owned(),
            field: field.to_owned(),
        };
        for (field, location) in [
            ("spec.strategy.rollingUpdate", "spec strategy"),
            ("spec.template.spec.containers[0].env[2].valueFrom", "spec template spec containers [] env []"),
            ("spec.template.spec.volumes[1]", "spec template spec volumes []"),
            ("spec.loadBalancerClass", "spec loadBalancerClass"),
            ("data", "data"),
        ] {
            let code = 422;
            let message = String::new();
            let causes = vec![cause(field)];
            let error = cluster::Error::Status { operation: "apply an object", code, message, causes };
            assert_eq!(rejected_locations(&error)[0].join(" "), location);
        }
    }

    #[test]
    fn rule_22_final_outcome_skips_dry_runs() {
        for outcome in [ReportOutcome::PreviousChanged, ReportOutcome::Contended] {
            assert!(!needs_dry_run(&assignment_with(Intent::Apply, OnDrift::Repair, outcome), false), "{outcome:?}");
            assert!(!needs_dry_run(&assignment_with(Intent::Rollback, OnDrift::Report, outcome), true), "{outcome:?}");
        }
        let mut next = assignment_with(Intent::Apply, OnDrift::Repair, ReportOutcome::PreviousChanged);
        next.spec.fence.generation += 1;
        assert!(needs_dry_run(&next, false), "the outcome is not final under another fence");
    }
}
