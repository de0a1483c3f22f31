//! Follows an Argo CD Application through an update or a rollback (rules 19 and 86).

use crds::{AGENT_MANAGER, Intent, ObjectRef};
use serde_json::Value;

use super::errors::{Error, SyncError};
use super::{Applier, SyncContext};
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::gitops::is_for_other_cluster;
use crate::cluster::objects::{self, WriteMode};
use crate::health::gitops::{SyncState, managed_workloads};
use crate::health::live_objects::LiveObject;
use crate::health::readiness::argo_cd::{self, Expectation};
use crate::health::readiness::{Readiness, is_status_stale};

impl Applier {
    /// Assesses an Application by what the assignment expects of it.
    pub(super) async fn assess_application(
        &self,
        assignment: &Assignment,
        object: &ObjectRef,
        kind: &Kind,
        value: Value,
    ) -> Result<LiveObject, Error> {
        let expected = build_expectation(assignment, object);
        let verdict = argo_cd::assess(&value, expected);
        // The pod of a `StatefulSet` that never became ready stays until the agent deletes it.
        let may_have_stuck_pods = expected.is_rollback && verdict.readiness != Readiness::Ready;
        let needs_workloads = verdict.hides_workloads || (may_have_stuck_pods && !is_for_other_cluster(&value));
        let targets = if needs_workloads { managed_workloads(&value) } else { Vec::new() };
        let readiness = Some(verdict.readiness).filter(|_| !is_status_stale(&value));
        let mut app = self.inspector.assess_object_as(assignment, value, kind, readiness).await?;
        let unreadable = self.read_workloads(assignment, &targets, &mut app).await?;
        if verdict.hides_workloads && app.readiness == Readiness::Ready {
            app.judge_workloads(unreadable);
        }
        // An old fault keeps the Application `Degraded` while its workloads are updating.
        let is_waiting = !matches!(app.readiness, Readiness::Failed(_));
        for sync in
            app.footprint.pending_syncs.iter_mut().filter(|sync| is_waiting && sync.state == SyncState::Degraded)
        {
            sync.state = SyncState::Waiting;
        }
        app.excused = verdict.excused;
        Ok(app)
    }

    /// Ends the syncs that block those of the desired revision, and requests the ones that Argo CD would not start.
    pub(super) async fn steer_applications(&self, ctx: &SyncContext<'_>) -> Result<(), SyncError> {
        let diff = ctx.diff();
        let targets = ctx.desired.objects.iter().filter(|target| target.object.is_application());
        for target in targets.filter(|target| diff.is_object_in_sync(target)) {
            let object = &target.object;
            let Some(live) = ctx.live_objects.value(object).filter(|live| !is_status_stale(live)) else { continue };
            let Some(next) = argo_cd::find_next_operation(&live, build_expectation(ctx.assignment, object)) else {
                continue;
            };
            let Some(kind) = self.find_target_kind(ctx.assignment, object).await? else { continue };
            self.check_lease()?;
            let patch =
                objects::patch_object(&self.client, object, &kind, &live, &next, AGENT_MANAGER, WriteMode::Persist);
            match patch.await {
                Ok(_) => {
                    let phase = next["status"]["operationState"]["phase"].as_str().unwrap_or("Requested");
                    tracing::info!(rollout = ctx.assignment.spec.rollout.name, %object, phase, "changed the sync operation");
                }
                // Argo CD has written its status, which starts the next reconcile.
                Err(error) if error.is_conflict() => {}
                Err(error) => return Err(SyncError::classify(object, error.into())),
            }
        }
        Ok(())
    }
}

fn build_expectation<'a>(assignment: &'a Assignment, object: &ObjectRef) -> Expectation<'a> {
    match assignment.effective_intent() {
        Intent::Observe | Intent::Withdraw => Expectation::default(),
        intent => Expectation {
            is_unconfirmed: !assignment.is_confirmed(),
            is_rollback: intent == Intent::Rollback,
            before: assignment.find_old_faults(object),
        },
    }
}
