//! Syncs an image assignment: reads the workload, sets the images, and assesses the result.
//!
//! This module does the I/O. The decisions are made by the state machine.

mod drift;
mod patch;
mod pins;
pub mod plan;

use std::collections::BTreeMap;
use std::time::Instant;

use crds::{AssignedWorkload, Intent, ReportOutcome};
use kube::api::PatchParams;

pub(crate) use self::patch::field_manager_name;
use self::plan::{ImageStep, plan_image_step};
use super::change_log::{WritePurpose, describe_images};
use super::drift_events::RepairedWorkload;
use super::errors::{Error, Rejection};
use super::pod_canary::{CanaryAction, CanaryTarget, TemplateState};
use super::state_machine::{Assessment, apply_result_label};
use super::{Applier, SyncResult};
use crate::cluster;
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::gitops::{self, FieldsToSet};
use crate::cluster::objects::{ApplyOptions, WriteMode};
use crate::cluster::workload::{self, Strategy, Workload};
use crate::common::clock::now;
use crate::health::{health, stuck_pods};

impl Applier {
    /// Reads and inspects the target workload.
    pub async fn read_workload(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
    ) -> Result<Option<Workload>, Error> {
        let Some(live) = workload::read(&self.client, target).await? else { return Ok(None) };
        Ok(Some(self.inspector.inspect_workload(assignment, &target.namespace, &target.name, live).await?))
    }

    /// Runs the next step of an image assignment that is not withdrawn. `live` must be read before the assignment.
    ///
    /// Returns `None` if there is nothing to report and the reconcile must be retried.
    pub async fn sync_images(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
        mut live: Option<Workload>,
    ) -> Result<Option<SyncResult>, Error> {
        if let Err(denied) = self.policy.check_images(target) {
            let message = denied.to_string();
            return Ok(Some(plan::build_assessment(assignment, None, ReportOutcome::Rejected, message).into()));
        }
        if let Some(live) = &mut live {
            self.detect_rewritten_images(assignment, target, live).await;
            Box::pin(self.sync_image_canary(assignment, target, live)).await?;
            if let Some(message) = self.find_image_gitops_conflict(assignment, target, live).await {
                let assessment =
                    plan::build_assessment(assignment, Some(live), ReportOutcome::ManagedByGitOps, message);
                return Ok(Some(assessment.into()));
            }
        }
        match (plan_image_step(assignment, live.as_ref()), live.as_ref()) {
            (ImageStep::Report(mut assessment), live) => {
                if let Some((classifier, live)) = self.pod_classifier(assignment, &assessment).zip(live)
                    && let Some(observation) = &mut assessment.workload
                {
                    observation.pod_state =
                        Box::pin(classifier.classify_workload(&target.namespace, &target.name, live)).await;
                }
                let replaces_pods = live.is_some_and(|live| {
                    live.has_borrowed_fields || (live.desired > 0 && !live.runs_images(&target.images))
                });
                if assessment.outcome == ReportOutcome::Observed
                    && replaces_pods
                    && let Some(observed) = &mut assessment.workload
                {
                    let manager = field_manager_name(&assignment.spec.rollout.name);
                    let support = Box::pin(self.find_image_support(target, &manager)).await?;
                    observed.pod_canary_support = Some(Box::new(support));
                }
                let images = plan::desired_images(assignment);
                Ok(Some(self.recover_stuck_pods(assignment, target, live, images, *assessment).await?.into()))
            }
            (ImageStep::Apply { images, drifted }, Some(live)) => {
                self.apply_images(assignment, target, live, &images, drifted).await
            }
            // Unreachable: the caller handles withdrawals, and the plan never applies to a missing workload.
            (ImageStep::Withdraw | ImageStep::Apply { .. }, _) => Ok(None),
        }
    }

    /// Runs [`Self::sync_canary`] if the workload has borrowed fields.
    async fn sync_image_canary(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
        live: &mut Workload,
    ) -> Result<(), Error> {
        let is_in_sync = plan::desired_images(assignment).is_some_and(|images| live.runs_images(&images));
        if !live.has_borrowed_fields || !assignment.is_intact {
            return Ok(());
        }
        // Argo CD or Flux reverts only the images. Any other images than the previous ones must stay at the limit.
        let is_previous = !is_in_sync && plan::runs_previous_images(assignment, live);
        let action = if is_previous && assignment.reported_outcome() == Some(ReportOutcome::ManagedByGitOps) {
            Some(CanaryAction::Remove)
        } else {
            CanaryAction::choose(assignment, TemplateState::of(is_in_sync, is_previous), live.recreation)
        };
        let Some(action) = action else { return Ok(()) };
        let manager = &field_manager_name(&assignment.spec.rollout.name);
        let canary =
            CanaryTarget { assignment, object: &target.object(), kind: &Kind::of_workload(target.kind), manager };
        if let Some(mut changed) = self.sync_canary(canary, action).await?.as_ref().and_then(Workload::from_json) {
            changed.rewritten = std::mem::take(&mut live.rewritten);
            *live = self.inspector.inspect_workload(assignment, &target.namespace, &target.name, changed).await?;
        }
        Ok(())
    }

    /// Sets the images, together with the fields of a pod canary.
    async fn write_images(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
        live: &Workload,
        images: &BTreeMap<String, String>,
    ) -> Result<Workload, cluster::Error> {
        let manager = &field_manager_name(&assignment.spec.rollout.name);
        let body = patch::build_apply_body(target, live, images, manager);
        if assignment.pod_limit().is_none() && !live.has_borrowed_fields {
            return patch::apply(&self.client, target, &body, &PatchParams::apply(manager).force()).await;
        }
        let canary =
            CanaryTarget { assignment, object: &target.object(), kind: &Kind::of_workload(target.kind), manager };
        let applied =
            self.apply_with_canary(canary, body, ApplyOptions { force: true, mode: WriteMode::Persist }).await?;
        Ok(Workload::from_json(&applied).unwrap_or_else(|| live.clone()))
    }

    /// Returns a message for the user if Argo CD or Flux would revert the images.
    async fn find_image_gitops_conflict(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
        live: &Workload,
    ) -> Option<String> {
        if !gitops::needs_gitops_check(assignment) {
            return None;
        }
        let owner = live.gitops_owner.as_ref()?;
        let desired = plan::desired_images(assignment).filter(|desired| !live.runs_images(desired))?;
        let manager = field_manager_name(&assignment.spec.rollout.name);
        let paths = live.paths_of(&desired);
        let fields =
            FieldsToSet { object: ("apps", target.kind.as_str(), &target.name), paths: &paths, manager: &manager };
        let is_reverted = |name: &String| {
            live.last_image_manager(name, &manager).is_some_and(|other_manager| owner.is_manager(other_manager))
        };
        let was_applied = assignment.applied_hash() == Some(&plan::assigned_hash(assignment));
        owner.find_conflict(&self.client, assignment, fields, was_applied && desired.keys().any(is_reverted)).await
    }

    /// Detects images that an admission policy has rewritten, for example to point to a registry mirror.
    ///
    /// A live image counts as the desired one if a dry-run apply would not change it. If the dry run fails, the images
    /// are compared literally.
    async fn detect_rewritten_images(&self, assignment: &Assignment, target: &AssignedWorkload, live: &mut Workload) {
        if let Some(observed) = assignment.status.as_ref().and_then(|status| status.workload.as_ref()) {
            live.restore_rewritten(observed);
        }
        let Some(desired) = plan::desired_images(assignment).filter(|desired| !live.runs_images(desired)) else {
            return;
        };
        let live_images = live.images();
        if assignment.spec.intent == Intent::Observe || !desired.keys().all(|name| live_images.contains_key(name)) {
            return;
        }
        let manager = field_manager_name(&assignment.spec.rollout.name);
        let body = patch::build_apply_body(target, live, &desired, &manager);
        let parameters = PatchParams::apply(&manager).force().dry_run();
        if let Ok(admitted) = patch::apply(&self.client, target, &body, &parameters).await {
            live.record_rewritten(&desired, &admitted);
        }
    }

    /// Dry-runs a rollback to the previous images. Returns the rejection message, if any.
    async fn dry_run_image_rollback(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
        live: &Workload,
    ) -> Option<String> {
        let images = assignment.previous_images()?;
        let manager = field_manager_name(&assignment.spec.rollout.name);
        let body = patch::build_apply_body(target, live, &images, &manager);
        let parameters = PatchParams::apply(&manager).force().dry_run();
        let error = patch::apply(&self.client, target, &body, &parameters).await.err()?;
        let workload_name = format!("{} {}/{}", target.kind, target.namespace, target.name);
        error.rejection().map(|message| format!("{workload_name}: {message}"))
    }

    /// Deletes a pod that the `StatefulSet` would never replace, and adds that to the message (rule 18).
    ///
    /// If `images` is `None`, no revision is known to have failed. If it is empty, pods are selected by revision alone.
    pub(super) async fn recover_stuck_pods(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
        live: Option<&Workload>,
        images: Option<BTreeMap<String, String>>,
        mut assessment: Assessment,
    ) -> Result<Assessment, Error> {
        let healthy = assessment.workload.as_ref().is_some_and(|workload| workload.healthy);
        let is_waiting = matches!(
            assessment.outcome,
            ReportOutcome::Progressing | ReportOutcome::UpdateBlocked | ReportOutcome::Reverted
        ) && !healthy;
        let Some(live) = live.filter(|live| is_waiting && stuck_pods::may_have_stuck_pods(assignment, live)) else {
            return Ok(assessment);
        };
        let needs_deletion = |reason: &dyn std::fmt::Display| {
            format!(
                "NeedsPodDeletion: pods of an earlier revision may be stuck, and the agent is not allowed to delete pods in '{}' ({reason}); delete them manually, or set {}",
                target.namespace,
                self.policy.pod_deletion_value()
            )
        };
        let detail = match self.delete_stuck_pod(assignment, target, live, images).await {
            Ok(None) => return Ok(assessment),
            Ok(Some(detail)) => detail,
            Err(Error::NotAllowed(reason)) => needs_deletion(&reason),
            Err(Error::Cluster(error)) if error.rejection().is_some() && !error.is_not_found() => {
                needs_deletion(&error)
            }
            Err(error) => return Err(error),
        };
        assessment.message = format!("{}; {detail}", assessment.message);
        Ok(assessment)
    }

    /// Deletes the next stuck pod, if any. Describes that, or a pod that only a user can delete.
    async fn delete_stuck_pod(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
        live: &Workload,
        images: Option<BTreeMap<String, String>>,
    ) -> Result<Option<String>, Error> {
        let pods = stuck_pods::list_pods(&self.client, target, live).await?;
        let Some(pod) = images.and_then(|images| stuck_pods::next_to_delete(&images, live, &pods)) else {
            let is_stalled = assignment.effective_intent() == Intent::Rollback
                && live.strategy == Strategy::Rolling
                && live.is_stalled(now().0.as_millisecond());
            return Ok(if is_stalled { stuck_pods::describe_blocked_rollback(live, &pods) } else { None });
        };
        if assignment.effective_intent() == crds::Intent::Apply && !stuck_pods::is_due_for_update(pod, live, &pods) {
            return Ok(None);
        }
        if self.policy.keeps_stuck_pods {
            return Err(Error::NotAllowed(format!("pod '{}' is stuck", pod.name)));
        }
        self.check_fence(assignment).await?;
        self.check_lease()?;
        match stuck_pods::delete(&self.client, target, pod).await {
            // The pod is gone or has been replaced by one with the same name.
            Err(error) if error.is_not_found() || error.is_conflict() => return Ok(None),
            result => result?,
        }
        tracing::info!(rollout = assignment.spec.rollout.name, pod = pod.name, "deleted stuck pod");
        Ok(Some(format!("deleted unready pod '{}' of an earlier revision", pod.name)))
    }

    async fn apply_images(
        &self,
        assignment: &Assignment,
        target: &AssignedWorkload,
        live: &Workload,
        images: &BTreeMap<String, String>,
        drifted: bool,
    ) -> Result<Option<SyncResult>, Error> {
        self.check_fence(assignment).await?;
        let change = self.write_images(assignment, target, live, images);
        let mut applied = match self.with_lease(change).await {
            Err(Error::Cluster(error)) => return self.handle_apply_error(assignment, live, error).map(Some),
            result => result?,
        };
        self.metrics.record_apply(apply_result_label(assignment, drifted));
        let rollout = &assignment.spec.rollout.name;
        let intent = assignment.spec.intent.as_str();
        tracing::info!(rollout, intent, fence = %assignment.spec.fence, drifted, "applied images");
        let purpose = if drifted { WritePurpose::Repair } else { WritePurpose::Apply };
        let change = &describe_images(assignment, &live.images(), &applied.images());
        self.changes.record(assignment, purpose, change);
        if drifted {
            let workload = RepairedWorkload { object: &target.object(), uid: &applied.uid, change };
            self.drift_events.publish(&self.client, assignment, &workload);
            self.drift_repairs.record(assignment, Instant::now());
        }
        // Treat any image that an admission policy rewrote as equivalent to the requested one.
        let admitted = applied.clone();
        applied.record_rewritten(images, &admitted);
        let rejection = match assignment.spec.intent {
            Intent::Apply if !assignment.is_self_reverted() => {
                self.dry_run_image_rollback(assignment, target, &applied).await
            }
            _ => None,
        };
        let ImageStep::Report(assessment) = plan_image_step(assignment, Some(&applied)) else { return Ok(None) };
        let rollback_checked = Some(Box::new(assignment.with_rollback_rejection(rejection)));
        Ok(Some(SyncResult { rollback_checked, ..SyncResult::from(*assessment) }))
    }

    /// Returns the result that reports a rejection by the API server. Any other error is returned for a retry.
    fn handle_apply_error(
        &self,
        assignment: &Assignment,
        live: &Workload,
        error: cluster::Error,
    ) -> Result<SyncResult, Error> {
        let rejection = if error.is_not_found() { None } else { error.rejection() };
        let Some(message) = rejection.map(ToOwned::to_owned) else {
            self.metrics.record_apply(if error.is_conflict() { "conflict" } else { "failed" });
            return Err(error.into());
        };
        Ok(self.reject(assignment, Some(health(live).observation), &Rejection::Invalid(message)))
    }
}
