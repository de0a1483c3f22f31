//! The API requests for one hook: its dry run, start, result and cleanup.

use crds::{Hook, HookDeletePolicy, ObjectRef};
use serde_json::Value;

use super::plan::{self, Existing, TTL_POINTER, UPDATE_MANAGER};
use crate::apply::change_log::WritePurpose;
use crate::apply::desired::{DesiredHook, DesiredObject, runs_to_completion};
use crate::apply::diff::completed_jobs::is_job;
use crate::apply::dry_run::staged;
use crate::apply::errors::{Error, rejections};
use crate::apply::plan::hooks::CREATE_MANAGER;
use crate::apply::snapshot::hooks::StartedHook;
use crate::apply::snapshot::uid;
use crate::apply::{Applier, SyncContext};
use crate::cluster;
use crate::cluster::discovery::Kind;
use crate::cluster::objects::{self, ApplyOptions, WriteMode};
use crate::health::readiness::{Readiness, string_at};

/// The result of starting or checking a hook.
pub(super) enum HookState {
    /// The hook starts as this Job or Pod, once the stored state names it.
    Unrecorded(ObjectRef),
    Started(StartedHook),
    Waiting(String),
    Succeeded,
    Failed(String),
}

/// The object that a hook uses.
struct Slot {
    object: ObjectRef,
    kind: Kind,
    existing: Option<(Value, Existing)>,
}

impl Applier {
    /// Checks a hook against the policy, the agent's permissions and the API server. Changes nothing.
    pub(super) async fn dry_run_hook(&self, ctx: &SyncContext<'_>, hook: &DesiredHook) -> Result<(), Error> {
        let object = &hook.target.object;
        let Some(slot) = self.find_slot(hook, None).await? else {
            // An operator in the payload, or an earlier hook, may install the kind. Helm does not check it either.
            return Ok(());
        };
        if !self.permissions.may_create(&self.client, object, &slot.kind.resource.plural).await? {
            return Err(Error::NotAllowed(rejections::not_enabled_message(object)));
        }
        self.preflight_content(ctx, &hook.target).await?;
        let Err(error) = self.write_hook(ctx, hook, &slot, None).await else { return Ok(()) };
        if let Some(conflict) = error.field_conflicts().first() {
            return Err(Error::NotAllowed(format!(
                "hook {object} would change fields of an existing object that {} owns; rename the hook, or set spec.forceConflicts",
                conflict.manager
            )));
        }
        let resolves = |other: &DesiredObject| {
            let is_named = error.rejection().is_some_and(|text| text.contains(&format!("\"{}\"", other.object.name)));
            let is_missing = error.is_not_found() && is_named && !other.object.is_same(object);
            (is_missing || staged::may_resolve(other, object, &error)) && !ctx.diff().is_object_in_sync(other)
        };
        // The API server reports that the object to replace exists only after validation and admission.
        if error.is_conflict() || ctx.desired.objects_and_hooks().any(resolves) { Ok(()) } else { Err(error.into()) }
    }

    /// Creates or updates a hook's object, unless that already happened for the event with this token.
    pub(super) async fn start_hook(
        &self,
        ctx: &mut SyncContext<'_>,
        hook: &DesiredHook,
        token: &str,
    ) -> Result<HookState, Error> {
        if ctx.assignment.is_overdue {
            return Ok(HookState::Waiting("not started before the progress deadline".to_owned()));
        }
        let Some(mut slot) = self.find_slot(hook, Some(token)).await? else {
            return Ok(HookState::Waiting("its kind is not installed in this cluster".to_owned()));
        };
        let is_recorded = ctx.stored.state.last_hook.as_ref().is_some_and(|last| last.object == slot.object);
        if runs_to_completion(&slot.object) && !is_recorded {
            return Ok(HookState::Unrecorded(slot.object));
        }
        if let Some((live, _)) = slot.existing.take_if(|(_, action)| *action == Existing::Replace) {
            self.delete_unless_retained(ctx.assignment, &slot.object, &slot.kind, &live).await?;
            if objects::read(&self.client, &slot.object, &slot.kind).await?.is_some() {
                return Ok(HookState::Waiting("the object of its previous run is being deleted".to_owned()));
            }
        }
        // The policy's dry run must not require the UID of an object that has been deleted since it was read.
        ctx.live_objects.insert(&hook.target.object, None);
        self.check_write(ctx, &hook.target, &slot.kind, slot.existing.as_ref().map(|(live, _)| live)).await?;
        self.check_fence(ctx.assignment).await?;
        let written = self.with_lease(self.write_hook(ctx, hook, &slot, Some(token))).await?;
        tracing::info!(rollout = ctx.assignment.spec.rollout.name, object = %slot.object, token, "started hook");
        self.changes.record(ctx.assignment, WritePurpose::Apply, &format!("{} (hook)", slot.object));
        Ok(HookState::Started(StartedHook { name: slot.object.name, uid: uid(&written) }))
    }

    /// Returns the state of a started hook, and saves the evidence of its pod before a deletion policy applies.
    pub(super) async fn check_hook(
        &self,
        ctx: &mut SyncContext<'_>,
        hook: &DesiredHook,
        started: &StartedHook,
    ) -> Result<HookState, Error> {
        let object = &hook.target.object;
        if !runs_to_completion(object) {
            return Ok(HookState::Succeeded);
        }
        let Some((_, kind, live)) = self.read_started(hook, started).await? else {
            return Ok(match self.inspector.cause_finder.find_job_result(&object.namespace, &started.uid).await? {
                Some(failure) => failure.map_or(HookState::Succeeded, HookState::Failed),
                None => HookState::Failed("it was deleted before its result was known".to_owned()),
            });
        };
        let live = self.inspector.assess_object(ctx.assignment, live, &kind).await?;
        let mut detail = live.readiness.message().unwrap_or("running").trim_start_matches("failed: ").to_owned();
        ctx.hook_evidence = self.inspector.cause_finder.collect_evidence(live.footprint.failed_pod.as_deref()).await;
        // A Job deletes its pods at its deadline.
        if matches!(live.readiness, Readiness::Failed(_))
            && ctx.hook_evidence.is_none()
            && let Some(last) = ctx.assignment.reported_evidence().filter(|last| last.pod.starts_with(&started.name))
            && let Some(cause) = last.reason.as_ref().or(last.events.first())
        {
            detail = format!("{detail}; last known cause: {cause}");
        }
        if hook.settings.delete_policies.contains(&HookDeletePolicy::Failed) {
            detail = crds::strip_log_hints(&detail);
        }
        // A Pod can be ready, or in a crash loop, without having finished.
        Ok(match (is_job(object), &live.readiness, string_at(&live.value.unpack(), "/status/phase")) {
            (true, Readiness::Ready, _) | (false, _, "Succeeded") => HookState::Succeeded,
            (true, Readiness::Failed(_), _) | (false, _, "Failed") => HookState::Failed(detail),
            _ => HookState::Waiting(detail),
        })
    }

    /// Deletes the object of a finished hook if it has this deletion policy, and otherwise restores a Job's TTL.
    pub(super) async fn clean_up_hook(
        &self,
        ctx: &SyncContext<'_>,
        hook: &DesiredHook,
        started: &StartedHook,
        policy: HookDeletePolicy,
    ) -> Result<(), Error> {
        let found = self.read_started(hook, started).await?;
        let Some((object, kind, live)) = found.filter(|(object, _, live)| plan::may_delete(object, live)) else {
            return Ok(());
        };
        if hook.settings.delete_policies.contains(&policy) {
            return self.delete_unless_retained(ctx.assignment, &object, &kind, &live).await.map(drop);
        }
        self.check_fence(ctx.assignment).await?;
        let mut next = live.clone();
        if let Some((ttl, desired)) =
            next.pointer_mut(TTL_POINTER).zip(hook.target.manifest.unpack().pointer(TTL_POINTER))
        {
            ttl.clone_from(desired);
        }
        let patch =
            objects::patch_object(&self.client, &object, &kind, &live, &next, UPDATE_MANAGER, WriteMode::Persist);
        self.with_lease(patch).await.map(drop)
    }

    /// Chooses the object that a hook uses. Returns `None` if the API server does not serve its kind.
    async fn find_slot(&self, hook: &DesiredHook, token: Option<&str>) -> Result<Option<Slot>, Error> {
        let listed = &hook.target.object;
        let Some(kind) = self.find_allowed_kind(listed).await? else { return Ok(None) };
        for name in plan::candidate_names(&listed.name, token) {
            let object = ObjectRef { name, ..listed.clone() };
            let live = objects::read(&self.client, &object, &kind).await?;
            let mut action = live.as_ref().map(|live| plan::handle_existing(hook, live, token));
            if let (Some(live), Some(Existing::Replace)) = (&live, action)
                && self.find_retention(&object, live).await?.is_some()
            {
                action = Some(plan::handle_retained(&object));
            }
            if action != Some(Existing::Avoid) {
                return Ok(Some(Slot { object, kind, existing: live.zip(action) }));
            }
        }
        Err(Error::NotAllowed(format!(
            "hook {listed} exists and was not created by the agent, or has a keep annotation; delete it"
        )))
    }

    /// Writes a hook's object and returns it. Without the token of an event, this is a dry run.
    async fn write_hook(
        &self,
        ctx: &SyncContext<'_>,
        hook: &DesiredHook,
        slot: &Slot,
        token: Option<&str>,
    ) -> Result<Value, cluster::Error> {
        let rollout = &ctx.assignment.spec.rollout.name;
        let mode = if token.is_some() { WriteMode::Persist } else { WriteMode::DryRun };
        match &slot.existing {
            Some((live, Existing::Keep)) => Ok(live.clone()),
            Some((live, Existing::Update)) => {
                // Helm itself would replace what an earlier run of the hook left.
                let options = ApplyOptions { force: ctx.is_forced() || Hook::parse(live).is_some(), mode };
                let body = objects::body(hook.target.manifest.unpack(), rollout, Some(live));
                objects::apply(&self.client, &slot.object, &slot.kind, &body, UPDATE_MANAGER, options).await
            }
            _ => {
                let body = plan::creation_body(hook, &slot.object.name, rollout, token.unwrap_or_default());
                objects::create(&self.client, &slot.object, &slot.kind, &body, CREATE_MANAGER, mode).await
            }
        }
    }

    /// Reads the object of a started hook. Returns `None` if it was deleted or replaced.
    async fn read_started(
        &self,
        hook: &DesiredHook,
        started: &StartedHook,
    ) -> Result<Option<(ObjectRef, Kind, Value)>, Error> {
        let object = ObjectRef { name: started.name.clone(), ..hook.target.object.clone() };
        let Some(kind) = self.find_allowed_kind(&object).await? else { return Ok(None) };
        let live = objects::read(&self.client, &object, &kind).await?;
        Ok(live.filter(|live| uid(live) == started.uid).map(|live| (object, kind, live)))
    }
}
