//! Holds back the parts of a change that would leave a Service without endpoints (rule 28), or break a running hook (rule 64).

use crds::{Intent, ReportOutcome};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::json;

use crate::apply::errors::{Error, SyncError};
use crate::apply::plan::held::list_held;
use crate::apply::plan::selectors::keep_endpoints;
use crate::apply::state_machine::Assessment;
use crate::apply::{Applier, SyncContext};
use crate::cluster::{pods, watch_scopes};

impl Applier {
    /// Rejects an update whose Services could not get their final state, or would then have no endpoints. Only the cluster
    /// knows the pods outside the payload.
    pub(super) async fn preflight_services(&self, ctx: &mut SyncContext<'_>) -> Result<(), Error> {
        self.dry_run_finals(ctx).await?;
        for cut_off in &ctx.transition.cut_offs {
            watch_scopes::mark_unwatched();
            let labels =
                cut_off.selector.iter().filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())));
            let selector = LabelSelector { match_labels: Some(labels.collect()), ..LabelSelector::default() };
            let find_endpoint = |pod: &Pod| {
                let is_ready = pods::ready_condition(pod).is_some() && !pods::is_terminating(pod);
                (is_ready && cut_off.is_served_by(&json!(pod))).then_some(())
            };
            match pods::list_mapped(&self.client, &cut_off.service.namespace, &selector, find_endpoint).await {
                Err(error) if error.is_overload() => return Err(error.into()),
                Ok(endpoints) if !endpoints.is_empty() => {}
                _ => ctx.dry_runs.rejected.push(cut_off.describe()),
            }
        }
        Ok(())
    }

    /// Dry-runs the final state before an update begins. Otherwise a conflict would show only once all pods are replaced.
    async fn dry_run_finals(&self, ctx: &mut SyncContext<'_>) -> Result<(), Error> {
        if ctx.transition.finals.is_empty() || ctx.desired.is_rollback || ctx.has_started() {
            return Ok(());
        }
        let intermediate = ctx.desired.objects.clone();
        for target in &mut ctx.desired.objects {
            if let Some(last) = ctx.transition.finals.iter().find(|last| last.object == target.object) {
                target.clone_from(last);
            }
        }
        let dry_runs = self.dry_run_all(ctx).await;
        ctx.desired.objects = intermediate;
        let dry_runs = dry_runs?;
        if dry_runs.blocking_rejection().is_some() {
            ctx.dry_runs = dry_runs;
        }
        Ok(())
    }

    /// Stores the objects whose last change is still to come, if they have changed.
    pub(super) async fn save_held(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        let spared = ctx.spared_hook.iter().flat_map(|spared| &spared.held);
        let held = list_held(&ctx.diff(), ctx.transition.held().chain(spared));
        if ctx.assignment.spec.intent == Intent::Observe || held == ctx.stored.state.held {
            return Ok(());
        }
        ctx.stored.state.held = held;
        self.save_if_current(ctx).await
    }
}

impl SyncContext<'_> {
    /// Gives the objects that must wait an intermediate desired state. The desired workloads must be final by now.
    pub(super) fn hold_objects(&mut self) {
        self.spared_hook = self.spare_running_hook();
        self.transition = keep_endpoints(self.assignment, &mut self.desired, &self.stored.state, &self.live_objects);
    }

    /// Keeps a member at full size from being healthy before its objects have their final state. Returns true if the
    /// pods that they wait for seem to be there.
    pub(super) fn await_held(&self, assessment: &mut Assessment) -> bool {
        if let Some(spared) = &self.spared_hook {
            spared.delay(assessment);
        }
        let Some(reason) = &self.transition.wait_reason else { return false };
        if assessment.outcome != ReportOutcome::Healthy || self.assignment.pod_limit().is_some() {
            return false;
        }
        assessment.outcome = ReportOutcome::Progressing;
        assessment.starts_rollback = self.assignment.is_overdue;
        assessment.message = format!("{}; {reason}", assessment.message);
        assessment.cause = Some(reason.clone());
        if let Some(observed) = &mut assessment.workload {
            observed.healthy = false;
        }
        true
    }
}
