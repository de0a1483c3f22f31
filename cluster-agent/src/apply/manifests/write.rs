//! Carries out the [`Plan`] of an update, a repair or a rollback.

use std::time::Instant;

use crds::{ObjectRef, OnDrift};
use field_ownership::FieldSet;
use field_ownership::pod_canary::{has_borrowed_fields, without_canary};
use serde_json::Value;

use crate::apply::change_log::{WritePurpose, describe_objects, is_workload};
use crate::apply::desired::DesiredObject;
use crate::apply::drift_events::RepairedWorkload;
use crate::apply::dry_run::staged;
use crate::apply::errors::{ApplyErrors, Error, SyncError, rejections};
use crate::apply::plan::prune::InUse;
use crate::apply::plan::record::Recorder;
use crate::apply::plan::{self, Plan};
use crate::apply::snapshot::uid;
use crate::apply::state_machine::{LiveState as _, apply_result_label, is_outcome_final};
use crate::apply::{ATTEMPT_LIMIT, Applier, SyncContext};
use crate::cluster::discovery::Kind;
use crate::cluster::objects::{self, ApplyOptions, WriteMode, is_terminating};
use crate::cluster::{self, limits};
use crate::common::clock::now;
use crate::common::packed::PackedJson;
use crate::health::live_objects::LiveObject;
use crate::health::readiness::{self, Readiness};

/// Time for new CRDs, policies and quotas to take effect in the API server, in milliseconds. Usually it takes a second.
const PROPAGATION_MILLIS: i64 = 15_000;

impl Applier {
    /// Saves a snapshot of the live state, then applies all out-of-sync objects. Returns a wait reason if it cannot
    /// finish yet.
    pub(super) async fn sync_objects(
        &self,
        ctx: &mut SyncContext<'_>,
        drifted: bool,
    ) -> Result<Option<String>, SyncError> {
        let live_hash = ctx.diff().live_hash();
        if !ctx.desired.is_rollback {
            if let Some(rejection) = ctx.dry_runs.blocking_rejection() {
                return ctx.is_propagating().then(|| Some(rejection.to_string())).ok_or(SyncError::Rejected(rejection));
            }
            if let Some(job) = plan::find_running_job(&ctx.diff(), &ctx.dry_runs.replacements, now().0.as_second()) {
                return Ok(Some(format!("waiting for {job} to finish before it is replaced")));
            }
            self.adopt_objects(ctx).await?;
        }
        self.begin_change(ctx, live_hash).await?;
        let plan = plan::plan_changes(&ctx.diff(), &ctx.dry_runs.pending, &*self.cache);
        let wait_result = self.carry_out(ctx, plan).await;
        // Record the objects applied so far, even if the rest failed.
        let save_result = self.save_state(ctx).await;
        if let Err(SyncError::Failed(error)) = &wait_result {
            self.metrics.record_apply(if error.is_conflict() { "conflict" } else { "failed" });
        }
        let wait_result = match wait_result {
            // A dependency that was just applied may not have taken effect yet.
            Err(SyncError::Rejected(rejection)) if ctx.is_propagating() => Some(rejection.to_string()),
            wait_result => wait_result?,
        };
        save_result?;
        if wait_result.is_none() {
            self.record_success(ctx, drifted);
        }
        Ok(wait_result)
    }

    fn record_success(&self, ctx: &SyncContext<'_>, drifted: bool) {
        let assignment = ctx.assignment;
        self.metrics.record_apply(apply_result_label(assignment, drifted));
        let rollout = &assignment.spec.rollout.name;
        let intent = assignment.spec.intent.as_str();
        let objects = ctx.desired.objects.len();
        tracing::info!(rollout, intent, fence = %assignment.spec.fence, drifted, objects, "applied manifests");
        if drifted {
            self.drift_repairs.record(assignment, Instant::now());
        }
    }

    /// Takes ownership of adopted fields, which changes no values, and repeats the dry run for those objects.
    async fn adopt_objects(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        let mut rejected = Vec::new();
        for target in ctx.desired.objects.clone() {
            let object = &target.object;
            let managed_fields =
                ctx.dry_runs.adoptions.get_mut(object).and_then(|adoption| adoption.managed_fields.take());
            let Some(managed_fields) = managed_fields else { continue };
            let Some(live) = ctx.live_objects.value(object) else { continue };
            let Some(kind) = self.find_allowed_kind(object).await? else { continue };
            self.check_fence(ctx.assignment).await?;
            let mut patched = live.clone();
            patched["metadata"]["managedFields"] = managed_fields.unpack();
            let change =
                objects::patch_object(&self.client, object, &kind, &live, &patched, &ctx.manager, WriteMode::Persist);
            let changed = limits::hold_packed(self.with_lease(change)).await;
            drop((live, patched));
            if let Some(changed) = changed.map_err(|error| SyncError::classify(object, error))? {
                let live = self.assess_object(ctx.assignment, object, &kind, changed).await?;
                ctx.live_objects.insert(object, Some(live));
            }
            match limits::hold_packed(self.dry_run_apply(ctx, &target, &kind)).await {
                Ok(predicted) => drop(ctx.dry_runs.predicted.insert(object.clone(), PackedJson::new(predicted))),
                Err(error) if !ctx.find_dependencies(object, &error).is_empty() => {}
                Err(error) => match SyncError::classify(object, error.into()) {
                    SyncError::Rejected(rejection) => rejected.push(rejection.to_string()),
                    sync_error @ SyncError::Failed(_) => return Err(sync_error),
                },
            }
        }
        rejections::summarize(Vec::new(), rejected).map_or(Ok(()), |rejection| Err(SyncError::Rejected(rejection)))
    }

    /// Saves the snapshot for a revision that needs no apply, because it only drops objects or changes nothing on this
    /// member. Its rollback needs a snapshot like any other.
    pub(super) async fn ensure_snapshot(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        let assignment = ctx.assignment;
        if ctx.diff().has_started_apply() || assignment.spec.on_drift == OnDrift::Report || is_outcome_final(assignment)
        {
            return Ok(());
        }
        let live_hash = ctx.diff().live_hash();
        let is_unsaved =
            assignment.snapshot_id() == Some(live_hash.as_str()) && ctx.stored.state.snapshot(&live_hash).is_none();
        if is_unsaved || !ctx.desired.to_prune.is_empty() {
            Box::pin(self.begin_change(ctx, live_hash)).await?;
        }
        Ok(())
    }

    /// Persists the snapshot and the change that is about to be applied.
    pub(super) async fn begin_change(&self, ctx: &mut SyncContext<'_>, live_hash: String) -> Result<(), SyncError> {
        if !ctx.diff().has_started_apply() {
            ctx.stored.state.kept_by_helm = ctx.list_kept_by_helm();
        }
        ctx.recorder().begin_change(&live_hash);
        ctx.stored.state.config.clone_from(&ctx.config);
        self.save_if_current(ctx).await
    }

    /// Carries out the three parts of a plan. A failure in one does not block the others.
    async fn carry_out(&self, ctx: &mut SyncContext<'_>, plan: Plan) -> Result<Option<String>, SyncError> {
        let mut errors = ApplyErrors::default();
        errors.record(self.prune_objects(ctx, plan.first_prunes, &InUse::new()).await)?;
        errors.record(self.apply_all(ctx, plan.writes).await)?;
        errors.record(self.prune_objects(ctx, plan.last_prunes, &InUse::new()).await)?;
        errors.into_result()
    }

    /// Writes the objects in order. During a rollback, continues after failures.
    async fn apply_all(
        &self,
        ctx: &mut SyncContext<'_>,
        targets: Vec<DesiredObject>,
    ) -> Result<Option<String>, SyncError> {
        let mut errors = ApplyErrors::default();
        let continue_on_error = ctx.desired.is_rollback;
        let pending = if continue_on_error { Vec::new() } else { ctx.dry_runs.pending.clone() };
        let is_recreation =
            ctx.live_objects.0.iter().any(|(_, live)| live.iter().any(|live| live.recreation.is_some()));
        let is_applied = ctx.assignment.applied_hash() == Some(&ctx.desired.hash);
        let is_repair = is_applied && !is_recreation && !ctx.diff().has_only_held_changes();
        let mut written = Vec::new();
        let mut fatal = Ok(());
        let mut has_stale_config = false;
        for target in targets {
            // Pods that restart for a `ConfigMap` must not read its rejected content again.
            if has_stale_config && ctx.config.revisions.contains_key(&target.object.to_string()) {
                continue;
            }
            let mut result = Ok(None);
            if target.object.is_config_map() && ctx.assignment.pod_limit().is_some() {
                result = Box::pin(self.pause_readers(ctx, &target.object)).await.map(|()| None);
            }
            if result.is_ok() {
                result = self.apply_and_record(ctx, &target).await;
            }
            has_stale_config |= target.object.is_config_map() && !matches!(result, Ok(None));
            written.extend(matches!(result, Ok(None)).then_some(target));
            fatal = errors.record(result);
            if fatal.is_err() || (!continue_on_error && !errors.is_empty()) {
                break;
            }
        }
        let has_applied = !written.is_empty();
        if has_applied {
            self.log_objects(ctx, &written, is_repair);
        }
        if is_repair {
            self.publish_repairs(ctx, &written);
        }
        fatal?;
        let state = &mut ctx.stored.state;
        let is_partial = !continue_on_error && (!pending.is_empty() || !errors.is_empty());
        state.partially_applied_at = match state.partially_applied_at {
            _ if !is_partial => None,
            Some(since) if !has_applied => Some(since),
            _ => (has_applied || !pending.is_empty()).then(|| now().0.as_millisecond()),
        };
        match (errors.into_result()?, pending.first()) {
            (None, Some(blocked)) => {
                Ok(Some(format!("waiting for dependencies to take effect: {}", blocked.rejection)))
            }
            (wait_reason, _) => Ok(wait_reason),
        }
    }

    /// Adds the written objects to the change log, with the values of a field patch.
    fn log_objects(&self, ctx: &SyncContext<'_>, written: &[DesiredObject], is_repair: bool) {
        let has_workload = written.iter().any(|target| is_workload(&target.object));
        let apply = if has_workload { WritePurpose::ApplyWorkloads } else { WritePurpose::Apply };
        let purpose = if is_repair { WritePurpose::Repair } else { apply };
        let mut summary = describe_objects(written);
        if !ctx.desired.is_rollback
            && let Some(fields) = ctx.assignment.fields()
        {
            let values: Vec<String> = fields.set.iter().map(ToString::to_string).collect();
            summary = format!("{summary}: {}", values.join(", "));
        }
        self.changes.record(ctx.assignment, purpose, &summary);
    }

    /// Writes an Event on each workload among the repaired objects.
    fn publish_repairs(&self, ctx: &SyncContext<'_>, repaired: &[DesiredObject]) {
        for DesiredObject { object, has_pod_template, .. } in repaired {
            if (*has_pod_template || is_workload(object) || object.is_cron_job())
                && let Some(live) = ctx.live_objects.get(object)
            {
                let workload = RepairedWorkload { object, uid: &live.uid, change: &object.to_string() };
                self.drift_events.publish(&self.client, ctx.assignment, &workload);
            }
        }
    }

    /// Applies one object and records it in the inventory, or returns a wait reason.
    pub(super) async fn apply_and_record(
        &self,
        ctx: &mut SyncContext<'_>,
        target: &DesiredObject,
    ) -> Result<Option<String>, SyncError> {
        let object = &target.object;
        if ctx.live_objects.get(object).is_some_and(|live| live.is_terminating) {
            return Ok(Some(format!("waiting for terminating {object} to be deleted")));
        }
        if let Some(wait_reason) = check_crd_established(ctx, object) {
            return Ok(Some(wait_reason));
        }
        let Some(kind) = self.find_target_kind(ctx.assignment, object).await? else {
            return Ok(Some(format!("waiting for the API server to serve kind {} of {object}", object.kind)));
        };
        if let Some(wait_reason) = limits::hold_packed(Box::pin(self.delete_if_replaced(ctx, target, &kind))).await? {
            return Ok(Some(wait_reason));
        }
        let (before, stored) = limits::hold_packed(self.write_with_retry(ctx, target, &kind))
            .await
            .map_err(|error| SyncError::classify(object, error))?;
        let with_canary = has_borrowed_fields(&stored).then(|| stored.clone());
        // The write is recorded even if the assessment fails.
        let written = ctx.recorder().record_write(target, before, without_canary(stored));
        let stored = with_canary.unwrap_or_else(|| written.value.unpack());
        let LiveObject { readiness, is_partial, has_borrowed_fields, canary, .. } =
            limits::hold_responses(self.assess_object(ctx.assignment, object, &kind, stored)).await?;
        let live = LiveObject { readiness, is_partial, has_borrowed_fields, canary, ..written };
        ctx.live_objects.insert(object, Some(live));
        Ok(None)
    }

    /// Writes one object, retrying conflicts as long as the relevant fields are unchanged. Returns the object before
    /// and after the write.
    pub(super) async fn write_with_retry(
        &self,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
    ) -> Result<(Option<Value>, Value), Error> {
        let object = &target.object;
        let mut live = ctx.live_objects.value(object);
        // A create has no precondition. Avoid merging into an object that was created since the reconcile started.
        if live.is_none() && objects::read(&self.client, object, kind).await?.is_some() {
            return Err(Error::ObjectChanged(object.to_string()));
        }
        for _ in 1..ATTEMPT_LIMIT {
            self.check_write(ctx, target, kind, live.as_ref()).await?;
            self.check_fence(ctx.assignment).await?;
            match self.with_lease(self.write_object(ctx, target, kind, live.as_ref())).await {
                Err(error) if error.is_conflict() => {
                    let latest = objects::read(&self.client, object, kind).await?.map(without_canary);
                    if !ctx.is_unchanged(target, live.as_ref(), latest.as_ref()) {
                        return Err(error);
                    }
                    live = latest;
                }
                result => return Ok((live, result?)),
            }
        }
        Err(Error::ObjectChanged(object.to_string()))
    }

    /// Applies a manifest, or patches individual fields. A rollback patches because an object's previous state is not
    /// always a valid apply.
    async fn write_object(
        &self,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
        live: Option<&Value>,
    ) -> Result<Value, cluster::Error> {
        let object = &target.object;
        let canary = ctx.canary_target(object, kind);
        if let Some(live) = live
            && let Some(patched) = target.patch(live)
        {
            if let Some(canary) = canary {
                return Box::pin(self.restore_with_canary(canary, target, live)).await;
            }
            let changed =
                objects::patch_object(&self.client, object, kind, live, &patched, &ctx.manager, WriteMode::Persist)
                    .await?;
            return Ok(changed.unwrap_or_else(|| live.clone()));
        }
        let mut body = objects::body(target.manifest.unpack(), &ctx.assignment.spec.rollout.name, live);
        let kept = ctx.stored.state.replaced_replicas.get(&object.to_string());
        let saved = if target.replicas.find(&body).is_none() { target.recreate_replicas.as_ref() } else { None };
        if let (None, Some(replicas)) = (live, kept.or(saved)) {
            target.replicas.set(&mut body, replicas);
        }
        let options = ApplyOptions { force: ctx.forces_conflicts(target), mode: WriteMode::Persist };
        match canary {
            Some(canary) => Box::pin(self.apply_with_canary(canary, body, options)).await,
            None => objects::apply(&self.client, object, kind, &body, &ctx.manager, options).await,
        }
    }
}

impl SyncContext<'_> {
    fn recorder(&mut self) -> Recorder<'_> {
        Recorder {
            assignment: self.assignment,
            desired: &self.desired,
            state: &mut self.stored.state,
            live_objects: &self.live_objects,
            predicted: &self.dry_runs.predicted,
            manager: &self.manager,
        }
    }

    /// Returns true if a dependency was applied so recently that it may not have taken effect yet.
    fn is_propagating(&self) -> bool {
        if !self.is_partially_applied() {
            return false;
        }
        let since = self.stored.state.partially_applied_at;
        since.is_some_and(|since| now().0.as_millisecond().saturating_sub(since) < PROPAGATION_MILLIS)
    }

    /// Returns true if the fields that the decision was based on are unchanged.
    fn is_unchanged(&self, target: &DesiredObject, before: Option<&Value>, latest: Option<&Value>) -> bool {
        let (Some(before), Some(latest)) = (before, latest) else { return false };
        let owned = |value: &Value| FieldSet::applied_by(&self.manager, value).unwrap_or_default();
        let expected = self.diff().expected_fields(target).map(|(set, _)| set);
        let set = owned(before).union(&expected.unwrap_or_default());
        uid(before) == uid(latest)
            && is_terminating(before) == is_terminating(latest)
            && owned(before) == owned(latest)
            && set.project(before) == set.project(latest)
    }
}

/// Returns a wait reason if the object's CRD is part of this rollout and not established yet.
fn check_crd_established(ctx: &SyncContext<'_>, object: &ObjectRef) -> Option<String> {
    let crd = &ctx.desired.objects.iter().find(|target| staged::is_crd_for(target, object))?.object;
    let is_served = ctx
        .live_objects
        .get(crd)
        .is_some_and(|live| live.readiness == Readiness::Ready || readiness::is_established(&live.value.unpack()));
    (!is_served).then(|| format!("waiting for {crd} to be established"))
}
