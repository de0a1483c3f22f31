//! Runs install and upgrade hooks (rule 64).
//!
//! ```text
//! snapshot ─▶ missing Namespaces and CRDs ─▶ pre hooks ─▶ apply ─▶ ready ─▶ post hooks ─▶ prune ─▶ Healthy
//! ```
//!
//! Drift repair and pruning never see hooks. A rollback restores or deletes hook objects, except Jobs and Pods.

mod plan;
mod requests;
pub(super) mod rollback;
pub(in crate::apply) mod running;

use std::time::Instant;

use crds::{HookDeletePolicy, HookEvent, Intent, ObjectRef, OnDrift, ReportOutcome, WorkloadObservation};

use self::requests::HookState;
use crate::apply::desired::{DesiredHook, order, runs_to_completion};
use crate::apply::errors::{Error, SyncError};
use crate::apply::snapshot::hooks::{HookProgress, LastHook};
use crate::apply::state_machine::{self, Assessment, LiveState as _, NextStep};
use crate::apply::{Applier, SyncContext};
use crate::common::clock::now;

impl Applier {
    /// Returns a rejection for each hook that could not run. Does nothing once the hooks have started.
    pub(in crate::apply) async fn preflight_hooks(&self, ctx: &SyncContext<'_>) -> Result<Vec<String>, Error> {
        let mut rejected = Vec::new();
        if !ctx.has_pending_hooks() || ctx.hook_progress().is_some() {
            return Ok(rejected);
        }
        let first = plan::first_event(&ctx.desired, &ctx.live_objects);
        let will_run = |event: &HookEvent| *event == first || Some(*event) == first.next();
        for hook in ctx.desired.hooks.iter().filter(|hook| hook.settings.events.iter().any(will_run)) {
            match self.dry_run_hook(ctx, hook).await.map_err(|error| SyncError::classify(&hook.target.object, error)) {
                Ok(()) => {}
                Err(SyncError::Rejected(rejection)) => rejected.push(rejection.to_string()),
                Err(SyncError::Failed(error)) => return Err(error),
            }
        }
        Ok(rejected)
    }

    /// Advances the pre hooks. Returns what to report and when to requeue, or `None` if the objects may be applied.
    pub(super) async fn run_pre_hooks(
        &self,
        ctx: &mut SyncContext<'_>,
    ) -> Result<Option<(Assessment, Option<Instant>)>, SyncError> {
        if ctx.assignment.spec.intent != Intent::Apply || !ctx.has_pending_hooks() {
            return Ok(None);
        }
        match ctx.hook_progress() {
            // Start the whole event again, because the earlier hooks that the failed one needs may have been deleted.
            Some(progress) if progress.is_retried(&ctx.assignment.spec) => {
                let event = progress.event;
                self.begin_event(ctx, event).await?;
            }
            Some(_) => {}
            None => {
                let next = state_machine::next_step(ctx.assignment, &ctx.diff());
                if matches!(next, NextStep::Report(_)) && !ctx.diff().is_in_sync() {
                    return Ok(None);
                }
                if let Some(rejection) = ctx.dry_runs.blocking_rejection() {
                    return Err(SyncError::Rejected(rejection));
                }
                let event = plan::first_event(&ctx.desired, &ctx.live_objects);
                let live_hash = ctx.diff().live_hash();
                self.begin_change(ctx, live_hash).await?;
                ctx.save_hook_objects();
                self.begin_event(ctx, event).await?;
            }
        }
        let Some(mut progress) = ctx.hook_progress().cloned() else { return Ok(None) };
        let Some(post_event) = progress.event.next() else { return Ok(None) };
        let hooks = plan::hooks_of(&ctx.desired, progress.event);
        if hooks.is_empty() {
            return self.begin_event(ctx, post_event).await.map(|()| None);
        }
        let wait_reason = match self.create_prerequisites(ctx).await? {
            None => self.run_event(ctx, &hooks, &mut progress).await?,
            wait_reason => wait_reason,
        };
        if let Some(message) = wait_reason {
            return Ok(Some((ctx.assess_hooks(message), None)));
        }
        self.begin_event(ctx, post_event).await?;
        // Read the objects again, because the hooks may have changed them.
        Ok(Some((ctx.assess_hooks(format!("{} hooks succeeded", progress.event)), Some(Instant::now()))))
    }

    /// Advances the post hooks. Returns the assessment of the objects if no hook is left.
    pub(super) async fn run_post_hooks(
        &self,
        ctx: &mut SyncContext<'_>,
        objects: Assessment,
    ) -> Result<Assessment, SyncError> {
        let is_due = ctx.assignment.spec.intent == Intent::Apply && ctx.has_pending_hooks() && ctx.diff().is_in_sync();
        if !is_due {
            return Ok(objects);
        }
        let Some(mut progress) = ctx.hook_progress().cloned() else { return Ok(objects) };
        // The hooks wait for the promotion of a pod canary, unless the canary needs them to become ready.
        let was_healthy = objects.outcome == ReportOutcome::Healthy || ctx.assignment.healthy_at().is_some();
        if ctx.assignment.pod_limit().is_some() && was_healthy && progress.started.is_empty() {
            return Ok(objects);
        }
        let hooks = plan::hooks_of(&ctx.desired, progress.event);
        let deadline_seconds = ctx.assignment.spec.deadline_seconds;
        let now = now().0.as_millisecond();
        // The wait counts from the last progress, as the deadline does.
        if let Some(until) = ctx.assignment.deadline().and_then(|deadline| deadline.until.as_ref())
            && progress.started.is_empty()
        {
            progress.since = progress.since.max(until.0.as_millisecond() - deadline_seconds.saturating_mul(1000));
        }
        if objects.outcome != ReportOutcome::Healthy && plan::awaits_objects(&hooks, &progress, deadline_seconds, now) {
            let message = format!("{}; {} hooks are waiting for the objects", objects.message, progress.event);
            return Ok(Assessment { message, ..objects });
        }
        if let Some(message) = self.run_event(ctx, &hooks, &mut progress).await? {
            let Assessment { applied_hash, completed_jobs, .. } = objects;
            return Ok(Assessment { completed_jobs, applied_hash, ..ctx.assess_hooks(message) });
        }
        self.save_progress(ctx, &HookProgress { is_complete: true, ..progress }).await?;
        Ok(objects)
    }

    /// Gives the pods that follow a canary their full time to become ready before the hooks run.
    pub(super) async fn restart_hook_wait(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        let waiting = ctx.hook_progress().filter(|progress| !progress.is_complete && progress.started.is_empty());
        let Some(progress) = waiting.cloned() else { return Ok(()) };
        self.save_progress(ctx, &HookProgress { since: now().0.as_millisecond(), ..progress }).await
    }

    /// Creates the payload's missing Namespaces and CRDs. Returns a wait reason until they are ready.
    async fn create_prerequisites(&self, ctx: &mut SyncContext<'_>) -> Result<Option<String>, SyncError> {
        if ctx.hook_progress().is_some_and(|progress| !progress.started.is_empty()) {
            return Ok(None);
        }
        let mut wait_reason = None;
        let mut has_created = false;
        for index in 0..ctx.desired.objects.len() {
            let object = ctx.desired.objects[index].object.clone();
            if !order::is_applied_first(&object) {
                continue;
            }
            if ctx.live_objects.get(&object).is_none() {
                let target = ctx.desired.objects[index].clone();
                has_created |= self.apply_and_record(ctx, &target).await?.is_none();
            }
            if !ctx.live_objects.get(&object).is_some_and(|live| live.readiness.is_ready_or_unchecked()) {
                wait_reason = Some(format!("hooks are waiting for {object} to be ready"));
            }
        }
        if has_created {
            self.save_state(ctx).await?;
        }
        Ok(wait_reason)
    }

    /// Advances the hooks of one event, and applies their deletion policies when it ends. Returns a message about the
    /// hook that is running or has failed, or `None` once all have succeeded.
    async fn run_event(
        &self,
        ctx: &mut SyncContext<'_>,
        hooks: &[DesiredHook],
        progress: &mut HookProgress,
    ) -> Result<Option<String>, SyncError> {
        let result = self.advance_hooks(ctx, hooks, progress).await;
        // The objects are the evidence, so the results are stored before any of them is deleted.
        self.save_progress(ctx, progress).await?;
        if let Some(wait_reason) = result? {
            return Ok(Some(wait_reason));
        }
        for (index, (hook, started)) in hooks.iter().zip(&progress.started).enumerate().rev() {
            let policy =
                if index < progress.succeeded { HookDeletePolicy::Succeeded } else { HookDeletePolicy::Failed };
            match self.clean_up_hook(ctx, hook, started, policy).await {
                Err(error) if progress.failure.is_some() => tracing::warn!(%error, "failed to clean up a hook"),
                result => result.map_err(|error| SyncError::classify(&hook.target.object, error))?,
            }
        }
        Ok(progress.failure.as_ref().map(|failure| failure.message.clone()))
    }

    /// Runs hooks until one fails, all have succeeded, or one needs time. Returns a wait reason in the last case.
    async fn advance_hooks(
        &self,
        ctx: &mut SyncContext<'_>,
        hooks: &[DesiredHook],
        progress: &mut HookProgress,
    ) -> Result<Option<String>, SyncError> {
        while progress.failure.is_none()
            && let Some(hook) = hooks.get(progress.succeeded)
        {
            let object = &hook.target.object;
            let event = progress.event;
            let state = match progress.started.get(progress.succeeded) {
                Some(started) => {
                    // A user may have changed the deadline since the hook started.
                    self.record_hook(ctx, ObjectRef { name: started.name.clone(), ..object.clone() }).await?;
                    self.check_hook(ctx, hook, started).await
                }
                None => self.start_hook(ctx, hook, &progress.token).await,
            };
            match state.map_err(|error| SyncError::classify(object, error))? {
                HookState::Unrecorded(object) => self.record_hook(ctx, object).await?,
                HookState::Started(started) => {
                    // The stored state is untrusted. With a higher count, this loop would start the hook repeatedly.
                    progress.succeeded = progress.started.len();
                    progress.started.push(started);
                }
                HookState::Succeeded => {
                    progress.succeeded += 1;
                    ctx.has_finished_hook = true;
                    ctx.stored.state.last_hook = None;
                }
                HookState::Waiting(detail) => return Ok(Some(format!("waiting for {event} hook {object}: {detail}"))),
                HookState::Failed(detail) => {
                    progress.fail(&ctx.assignment.spec, format!("{event} hook {object} failed: {detail}"));
                }
            }
        }
        Ok(None)
    }

    /// Stores the Job or Pod that is running or about to, so that the next change finds it under any name.
    async fn record_hook(&self, ctx: &mut SyncContext<'_>, object: ObjectRef) -> Result<(), SyncError> {
        let hook = LastHook { object, deadline_seconds: ctx.assignment.spec.deadline_seconds };
        if !runs_to_completion(&hook.object) || ctx.stored.state.last_hook.as_ref() == Some(&hook) {
            return Ok(());
        }
        ctx.stored.state.last_hook = Some(hook);
        self.save_if_current(ctx).await
    }

    async fn begin_event(&self, ctx: &mut SyncContext<'_>, event: HookEvent) -> Result<(), SyncError> {
        let progress = HookProgress::new(event, &ctx.assignment.spec, now().0.as_millisecond());
        self.save_progress(ctx, &progress).await
    }

    async fn save_progress(&self, ctx: &mut SyncContext<'_>, progress: &HookProgress) -> Result<(), SyncError> {
        let change = ctx.stored.state.applying.as_mut().filter(|change| change.hooks.as_ref() != Some(progress));
        let Some(change) = change else { return Ok(()) };
        change.hooks = Some(progress.clone());
        self.save_if_current(ctx).await
    }
}

impl SyncContext<'_> {
    /// Adds the hook objects to the snapshot. An unreadable object must not be saved as missing.
    fn save_hook_objects(&mut self) {
        for hook in &self.desired.hooks {
            if !self.unreadable_objects.iter().any(|(object, _)| object.is_same(&hook.target.object)) {
                rollback::save_hook(&mut self.stored.state, hook, &self.live_objects);
            }
        }
    }

    /// Returns the progress of the hooks for the desired content. A rollback or other content discards it.
    fn hook_progress(&self) -> Option<&HookProgress> {
        self.stored.state.applying.as_ref().filter(|change| change.hash == self.desired.hash)?.hooks.as_ref()
    }

    /// Returns true if hooks must run before the member can be healthy.
    pub(super) fn has_pending_hooks(&self) -> bool {
        let assignment = self.assignment;
        // The status shows that the hooks have run even if the stored state is lost.
        let was_healthy = assignment.applied_hash() == Some(&self.desired.hash) && assignment.healthy_at().is_some();
        !self.desired.hooks.is_empty()
            && assignment.spec.on_drift == OnDrift::Repair
            && assignment.spec.manifests.as_ref().is_some_and(|manifests| !manifests.skip_hooks)
            && !state_machine::is_outcome_final(assignment)
            && !self.hook_progress().map_or(was_healthy, |progress| progress.is_complete)
    }

    /// Builds the assessment of a member that waits for a hook or whose hook has failed. The deadline keeps running.
    fn assess_hooks(&self, message: String) -> Assessment {
        let workload = WorkloadObservation { healthy: false, ..self.diff().health().observation };
        let mut assessment = state_machine::assess_error(self.assignment, workload, message);
        assessment.evidence.clone_from(&self.hook_evidence);
        if self.hook_progress().is_some_and(|progress| progress.failure.is_some()) {
            assessment.outcome = ReportOutcome::HookFailed;
        } else {
            assessment.has_progressed = self.has_finished_hook;
        }
        assessment
    }
}
