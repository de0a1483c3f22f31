//! Waits for, spares or stops a hook that an earlier change has left running (rule 64).

use crds::{ObjectRef, ReportOutcome, WorkloadObservation};
use kube::api::PropagationPolicy;

use crate::apply::change_log::WritePurpose;
use crate::apply::errors::{Error, SyncError};
use crate::apply::plan::hooks::{HookStep, RunningHook, hold_hook_objects, plan_running_hook};
use crate::apply::state_machine::{self, Assessment, LiveState as _};
use crate::apply::{Applier, SyncContext};
use crate::cluster::{objects, watch_scopes};
use crate::common::clock::now;

/// A running hook, and the objects that a rollback leaves to it.
pub(in crate::apply) struct SparedHook {
    hook: RunningHook,
    pub held: Vec<ObjectRef>,
}

impl SparedHook {
    /// Keeps the rollback from completing before it has restored everything.
    pub fn delay(&self, assessment: &mut Assessment) {
        if assessment.outcome == ReportOutcome::Healthy {
            assessment.outcome = ReportOutcome::WaitingForHook;
            assessment.message = format!("{}; {}", self.hook.describe_wait(), assessment.message);
        }
        watch_scopes::mark_unwatched();
    }
}

impl Applier {
    /// Stops an overdue or aborted hook. Returns the assessment of an update that must wait.
    pub(in crate::apply) async fn settle_running_hook(
        &self,
        ctx: &mut SyncContext<'_>,
    ) -> Result<Option<Assessment>, SyncError> {
        if let Some(HookStep::Stop(object)) = ctx.plan_running_hook() {
            match self.stop_hook(ctx, &object).await {
                // Nothing blocks a rollback. The next pass tries again.
                Err(error) if ctx.desired.is_rollback => {
                    watch_scopes::mark_unwatched();
                    tracing::warn!(%object, %error, "failed to stop a hook");
                }
                result => result.map_err(|error| SyncError::classify(&object, error))?,
            }
        }
        let Some(HookStep::Wait(hook)) = ctx.plan_running_hook() else { return Ok(None) };
        let workload = Some(WorkloadObservation { healthy: false, ..ctx.diff().health().observation });
        let outcome = ReportOutcome::WaitingForHook;
        Ok(Some(state_machine::build_assessment(ctx.assignment, workload, outcome, hook.describe_wait())))
    }

    /// Deletes a hook, unless it has a keep annotation. Its object remains until its pods are gone.
    async fn stop_hook(&self, ctx: &mut SyncContext<'_>, object: &ObjectRef) -> Result<(), Error> {
        let Some(live) = ctx.live_objects.value(object) else { return Ok(()) };
        let Some(kind) = self.find_allowed_kind(object).await? else { return Ok(()) };
        if self.delete_with(ctx.assignment, object, &kind, &live, PropagationPolicy::Foreground).await?.is_some() {
            return Ok(());
        }
        self.changes.record(ctx.assignment, WritePurpose::Prune, &format!("{object} (hook stopped)"));
        let remaining = match objects::read(&self.client, object, &kind).await? {
            Some(remaining) => Some(self.inspector.assess_object(ctx.assignment, remaining, &kind).await?),
            None => None,
        };
        ctx.live_objects.insert(object, remaining);
        Ok(())
    }
}

impl SyncContext<'_> {
    fn plan_running_hook(&self) -> Option<HookStep> {
        plan_running_hook(self.assignment, &self.desired, &self.stored.state, &self.live_objects, now().0.as_second())
    }

    /// Removes from a rollback the changes that must wait for a running hook, if there are any.
    pub(in crate::apply) fn spare_running_hook(&mut self) -> Option<SparedHook> {
        let Some(HookStep::Spare(hook)) = self.plan_running_hook() else { return None };
        let state = &self.stored.state;
        let held = hold_hook_objects(self.assignment, &hook.object, &mut self.desired, state, &self.live_objects);
        (!held.is_empty()).then_some(SparedHook { hook, held })
    }
}
