//! Syncs a manifest assignment: reads the objects, dry-runs and applies them, prunes, and assesses the result.
//!
//! This module does the I/O. The decisions are made by the state machine and the plan.

mod config_restarts;
mod held;
pub(super) mod hooks;
mod inherit;
mod leftovers;
mod moves;
mod old_faults;
pub(crate) mod permissions;
mod read;
mod recreated;
mod replace;
mod rewound;
mod secrets;
mod unreadable;
mod write;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crds::{AssignedWorkload, Intent, ObjectRef, OnDrift, ReportOutcome, WorkloadObservation};

pub use self::read::RolloutObjects;
use super::desired::fields;
use super::dry_run::DryRunResults;
use super::errors::{self, Error, Rejection, SyncError};
use super::plan::selectors::Transition;
use super::plan::{self, Environment};
use super::snapshot::ConfigRestarts;
use super::state_machine::{self, Assessment, LiveState as _, NextStep};
use super::{Applier, SyncContext, SyncResult, images};
use crate::cluster::assignment::Assignment;
use crate::cluster::workload::Workload;
use crate::health::inspector;

/// Requeue delay while waiting for a new kind. The API server serves it shortly after its CRD is created, without a
/// watch event.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Requeue delay after a failed prune. Pruning does not block the rollout.
const PRUNE_RETRY_INTERVAL: Duration = Duration::from_secs(30);

impl Applier {
    /// Runs the next step of a manifest assignment whose moved objects have been handed over.
    async fn sync_manifests(
        &self,
        assignment: &Assignment,
        rollout_objects: RolloutObjects,
    ) -> Result<SyncResult, Error> {
        if let Some(rejection) = self.find_missing_permissions(assignment, &rollout_objects.stored.state).await? {
            return Ok(self.reject(assignment, None, &rejection));
        }
        // An observation may still be overtaken by changes, so only a later assignment makes the inheritance final.
        let must_save = rollout_objects.is_inherited && assignment.spec.intent != Intent::Observe;
        let mut ctx = match self.build_context(assignment, rollout_objects) {
            Ok(ctx) => ctx,
            Err(rejection) => return Ok(self.reject(assignment, None, &rejection)),
        };
        if let Some(assessment) = ctx.find_rewind() {
            return Ok(assessment.into());
        }
        ctx.plan_config_restarts();
        self.find_existing_secrets(&mut ctx).await;
        if let Some(error) = ctx.take_blocking_error() {
            return Err(error);
        }
        ctx.hold_objects();
        let result = match self.dry_run_all(&ctx).await {
            Ok(dry_runs) => {
                ctx.dry_runs = dry_runs;
                ctx.check_untested_config();
                self.run_next_step(&mut ctx, must_save).await
            }
            Err(error) => Err(error.into()),
        };
        // The snapshot ID is only valid if every object could be dry-run.
        let without_snapshot = || WorkloadObservation { snapshot: None, ..ctx.diff().health().observation };
        match result {
            Ok((mut assessment, requeue_at)) => {
                ctx.record_live_revision(&mut assessment);
                ctx.report_old_faults(&mut assessment);
                if let Some(observed) = &mut assessment.workload {
                    ctx.describe_previous_state(observed);
                    if assessment.outcome == ReportOutcome::Observed {
                        observed.pod_canary_support = Box::pin(self.find_manifest_support(&ctx)).await?.map(Box::new);
                    }
                    if assessment.outcome == ReportOutcome::Healthy {
                        Box::pin(self.report_leftovers(&ctx, observed)).await;
                    }
                    if assessment.outcome == ReportOutcome::Healthy
                        && let Some(untested) =
                            ctx.describe_untested_config().or_else(|| ctx.describe_undeclared_workload())
                    {
                        assessment.message = format!("{}; {untested}", assessment.message);
                        observed.untested_config = Some(untested);
                    }
                }
                // The consumers of a patched Flux source are not watched, and a patch reads only one object.
                let is_watched = assessment.outcome != ReportOutcome::Progressing
                    || ctx.desired.objects.iter().all(|item| !item.is_field_patch);
                let requeue_at = requeue_at.or_else(|| (!is_watched).then(|| Instant::now() + POLL_INTERVAL));
                Ok(SyncResult { rollback_checked: ctx.rollback_checked, requeue_at, ..assessment.into() })
            }
            // Part of the change was applied and the rest was rejected, so roll all of it back.
            Err(SyncError::Rejected(rejection))
                if ctx.is_partially_applied() && assignment.rolls_back_on_deadline() =>
            {
                let workload = ctx.diff().health().observation;
                Ok(state_machine::assess_partial_apply(assignment, workload, &rejection.detail()).into())
            }
            Err(SyncError::Rejected(rejection)) => Ok(self.reject(assignment, Some(without_snapshot()), &rejection)),
            Err(SyncError::Failed(error)) if errors::should_report(assignment, &error) => {
                let assessment = error.assess(assignment, Some(without_snapshot()));
                Ok(SyncResult { error: (!assessment.starts_rollback).then_some(error), ..assessment.into() })
            }
            Err(SyncError::Failed(error)) => Err(error),
        }
    }

    /// Computes the desired state and builds the reconcile context.
    fn build_context<'a>(
        &self,
        assignment: &'a Assignment,
        rollout_objects: RolloutObjects,
    ) -> Result<SyncContext<'a>, Rejection> {
        let rollout = &assignment.spec.rollout.name;
        let RolloutObjects {
            mut stored,
            live_objects,
            rejection,
            unreadable_objects: unreadable,
            forbidden_objects: forbidden,
            finished_jobs: _,
            is_inherited: _,
        } = rollout_objects;
        // A damaged assignment may be why an object could not be read.
        if let Some(rejection) = rejection.filter(|_| assignment.is_intact) {
            return Err(rejection);
        }
        hooks::rollback::track_added_hooks(&mut stored.state, assignment, &live_objects);
        let environment = Environment {
            neighbors: &*self.cache,
            location: &self.state_store.location(rollout),
            replicas_path: &|object| self.kinds.replicas_path(object),
        };
        let mut desired = plan::prepare(assignment, &mut stored.state, &live_objects, &environment)?;
        unreadable::exclude_unreadable(&mut desired, unreadable.iter().map(|(object, _)| object).chain(&forbidden));
        Ok(SyncContext {
            assignment,
            manager: images::field_manager_name(rollout),
            desired,
            stored,
            live_objects,
            unreadable_objects: unreadable,
            dry_runs: DryRunResults::default(),
            config: ConfigRestarts::default(),
            transition: Transition::default(),
            spared_hook: None,
            has_finished_hook: false,
            hook_evidence: None,
            rollback_checked: None,
        })
    }

    /// Runs the next step. Returns the assessment to report and an optional early requeue time. With `must_save`, the
    /// state is written even if no object changes.
    async fn run_next_step(
        &self,
        ctx: &mut SyncContext<'_>,
        must_save: bool,
    ) -> Result<(Assessment, Option<Instant>), SyncError> {
        let assignment = ctx.assignment;
        if must_save {
            self.save_if_current(ctx).await?;
        }
        if let Some(message) = fields::find_missing_target(&ctx.desired.objects, &ctx.live_objects) {
            return Ok((
                state_machine::build_assessment(assignment, None, ReportOutcome::WorkloadMissing, message),
                None,
            ));
        }
        Box::pin(self.restore_recreated(ctx)).await?;
        if let Some(message) = self.find_gitops_conflict(ctx).await {
            let workload = Some(ctx.diff().health().observation);
            return Ok((
                state_machine::build_assessment(assignment, workload, ReportOutcome::ManagedByGitOps, message),
                None,
            ));
        }
        Box::pin(self.preflight_services(ctx)).await?;
        // Nothing has been changed yet, so no deadline applies.
        if assignment.spec.intent == Intent::Observe
            && let Some(rejection) = ctx.dry_runs.blocking_rejection()
        {
            return Err(SyncError::Rejected(rejection));
        }
        if let Some(waiting) = Box::pin(self.settle_running_hook(ctx)).await? {
            return Ok((waiting, None));
        }
        Box::pin(self.save_held(ctx)).await?;
        if Box::pin(self.sync_canaries(ctx)).await? {
            self.restart_hook_wait(ctx).await?;
        }
        // Health checks are the user's code, so they run only after the policy check and the dry run.
        ctx.apply_readiness_overrides().await;
        if let Some(result) = Box::pin(self.run_pre_hooks(ctx)).await? {
            return Ok(result);
        }
        Box::pin(self.restart_exposed_pods(ctx)).await?;
        let mut next = state_machine::next_step(assignment, &ctx.diff());
        if let NextStep::Apply { drifted } = next {
            if let Some(wait_reason) = self.sync_objects(ctx, drifted).await? {
                let workload = Some(ctx.diff().health().observation);
                let assessment =
                    state_machine::build_assessment(assignment, workload, ReportOutcome::Progressing, wait_reason);
                return Ok((assessment, Some(Instant::now() + POLL_INTERVAL)));
            }
            ctx.apply_readiness_overrides().await;
            next = state_machine::next_step(assignment, &ctx.diff());
        }
        match (next, ctx.take_blocking_error()) {
            (_, Some(error)) => Err(error.into()),
            (NextStep::Report(mut assessment), None) => {
                if ctx.await_held(&mut assessment) {
                    return Ok((assessment, Some(Instant::now() + POLL_INTERVAL)));
                }
                self.add_pod_state(ctx, &mut assessment).await;
                Box::pin(self.report_exposed_pods(ctx, &mut assessment)).await?;
                let assessment = Box::pin(self.run_post_hooks(ctx, assessment)).await?;
                self.finish_sync(ctx, assessment).await
            }
            // An object was modified concurrently. The next reconcile identifies the field manager.
            (NextStep::Apply { .. }, None) => {
                let object = ctx.diff().first_out_of_sync().unwrap_or_else(|| "an object".to_owned());
                Err(SyncError::Failed(Error::ObjectChanged(object)))
            }
        }
    }

    /// Adds the state of the pods to the assessment of a member that is no longer healthy (rule 28).
    async fn add_pod_state(&self, ctx: &SyncContext<'_>, assessment: &mut Assessment) {
        if let Some((classifier, observation)) =
            self.pod_classifier(ctx.assignment, assessment).zip(assessment.workload.as_mut())
        {
            let objects = ctx.desired.objects.iter().filter_map(|target| ctx.live_objects.get(&target.object));
            let unready = objects.filter(|live| !live.readiness.is_ready_or_unchecked()).collect();
            let may_read = |target: &AssignedWorkload| self.policy.check_images(target).is_ok();
            observation.pod_state = Box::pin(classifier.classify_objects(unready, may_read)).await;
        }
    }

    /// Dry-runs the rollback, once after each change.
    async fn check_rollback(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        let has_started = ctx.stored.state.has_started(&ctx.desired.hash, &ctx.assignment.spec.rollout);
        if !has_started || ctx.stored.state.rollback_checked.as_ref() == Some(&ctx.desired.hash) {
            return Ok(());
        }
        let rejection = self.dry_run_rollback(ctx).await?;
        ctx.rollback_checked = Some(Box::new(ctx.assignment.with_rollback_rejection(rejection)));
        ctx.stored.state.rollback_checked = Some(ctx.desired.hash.clone());
        self.save_if_current(ctx).await
    }

    /// Finishes a reconcile once all objects are in sync.
    ///
    /// Prunes objects of earlier revisions once the current ones are ready, and deletes stuck `StatefulSet` pods.
    /// Returns the assessment to report and an optional requeue time.
    async fn finish_sync(
        &self,
        ctx: &mut SyncContext<'_>,
        assessment: Assessment,
    ) -> Result<(Assessment, Option<Instant>), SyncError> {
        let assignment = ctx.assignment;
        if assignment.spec.intent == Intent::Apply && !ctx.desired.is_rollback && ctx.diff().is_in_sync() {
            self.ensure_snapshot(ctx).await?;
            self.check_rollback(ctx).await?;
        }
        Box::pin(self.remember_patched(ctx)).await?;
        Box::pin(self.steer_applications(ctx)).await?;
        // The old pods beside a canary still need the objects of their revision.
        let needs_prune =
            !ctx.desired.is_rollback && assignment.pod_limit().is_none() && !ctx.desired.to_prune.is_empty();
        if assessment.outcome == ReportOutcome::Healthy && needs_prune && assignment.spec.on_drift == OnDrift::Repair {
            let prune_error = match self.prune_dropped(ctx).await {
                Err(sync_error) if sync_error.is_fatal() => return Err(sync_error),
                // The gate must test the removal.
                Err(SyncError::Failed(error)) if error.is_overload() => return Err(error.into()),
                pruned => pruned.err().map(|sync_error| sync_error.message()),
            };
            let assessment = match state_machine::next_step(assignment, &ctx.diff()) {
                NextStep::Report(assessment) => assessment,
                NextStep::Apply { .. } => assessment,
            };
            let requeue_at = prune_error.as_ref().map(|_| Instant::now() + PRUNE_RETRY_INTERVAL);
            return Ok((errors::with_prune_error(assessment, prune_error), requeue_at));
        }
        if ctx.desired.is_rollback && ctx.diff().is_in_sync() && ctx.stored.state.clear_other_change(&ctx.desired.hash)
        {
            // Someone else has restored the objects, but not the pods.
            ctx.stored.state.config.exposed.clone_from(&ctx.config.exposed);
            self.save_if_current(ctx).await?;
        }
        Ok((Box::pin(self.recover_stateful_sets(ctx, assessment)).await?, None))
    }

    /// Deletes the stuck pods of the `StatefulSet`s in the payload and in its Helm releases and Applications.
    async fn recover_stateful_sets(
        &self,
        ctx: &SyncContext<'_>,
        mut assessment: Assessment,
    ) -> Result<Assessment, Error> {
        let diff = ctx.diff();
        let mut objects = diff.objects_and_workloads();
        objects.retain(|(object, live)| object.kind == "StatefulSet" && !live.readiness.is_ready_or_unchecked());
        for (object, live) in objects {
            let Some(live) = Workload::from_json(&live.value.unpack()) else { continue };
            let target = AssignedWorkload {
                kind: live.kind,
                namespace: object.namespace.clone(),
                name: object.name.clone(),
                images: live.images(),
            };
            assessment = self
                .recover_stuck_pods(ctx.assignment, &target, Some(&live), Some(BTreeMap::new()), assessment)
                .await?;
        }
        Ok(assessment)
    }
}

impl SyncContext<'_> {
    /// Reassesses the objects whose readiness the rollout defines, or that were unready before the update.
    async fn apply_readiness_overrides(&mut self) {
        let checks = self.assignment.health_checks();
        let manifest_of = |object: &ObjectRef| {
            self.desired
                .objects
                .iter()
                .find(|target| target.object.is_same(object))
                .map(|target| target.manifest.unpack())
        };
        let rollout = &self.assignment.spec.rollout.name;
        inspector::apply_readiness_overrides(rollout, checks, manifest_of, &mut self.live_objects).await;
        self.excuse_old_faults();
    }
}
