//! Carries out the [plan](super::plan::prune) for the objects that are no longer desired.

mod in_use;

use std::collections::VecDeque;

use crds::ObjectRef;
use serde_json::Value;

use super::errors::{ApplyErrors, SyncError};
use super::plan::prune::InUse;
use super::plan::record::record_prune;
use super::plan::{Prune, PruneAction, plan_prunes};
use super::snapshot::uid;
use super::{SyncContext, helm_release};
use crate::apply::Applier;
use crate::apply::change_log::WritePurpose;
use crate::apply::errors::Error;
use crate::cluster::discovery::Kind;
use crate::cluster::{claims, limits, objects};

/// The claims of a pruned `StatefulSet` that the status names. Each costs a request per reconcile.
const MAX_NAMED_CLAIMS: usize = 10;

impl Applier {
    /// Prunes the objects that an update has dropped, and saves the state.
    pub(super) async fn prune_dropped(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        // A deferred deletion can wait for days, in which nothing needs to be listed or saved.
        let planned = plan_prunes(&ctx.diff(), &InUse::new(), &*self.cache);
        if planned.iter().all(|prune| prune.action == PruneAction::Defer) {
            return Ok(());
        }
        let in_use = self.find_in_use(&ctx.desired.to_prune, &ctx.live_objects).await?;
        let prunes = plan_prunes(&ctx.diff(), &in_use, &*self.cache);
        let prune_result = self.prune_objects(ctx, prunes, &in_use).await;
        let save_result = self.save_state(ctx).await;
        prune_result?;
        save_result
    }

    /// Carries out `prunes`, continuing after failures. Returns a wait reason if a deletion is still in progress. The
    /// caller must save the state.
    pub(super) async fn prune_objects(
        &self,
        ctx: &mut SyncContext<'_>,
        prunes: Vec<Prune>,
        in_use: &InUse,
    ) -> Result<Option<String>, SyncError> {
        let mut errors = ApplyErrors::default();
        let mut prunes = VecDeque::from(prunes);
        while let Some(Prune { object, action }) = prunes.pop_front() {
            let result = match limits::hold_packed(self.prune_object(ctx, &object, &action)).await {
                Ok(result) => result,
                Err(error) => {
                    errors.record(Err(SyncError::classify(&object, error)))?;
                    continue;
                }
            };
            if record_prune(&mut ctx.stored.state, &object, &result) {
                ctx.desired.to_prune.retain(|other| *other != object);
            }
            match result {
                PruneAction::AwaitDeletion => errors.record(Ok(Some(format!("waiting for {object} to be deleted"))))?,
                PruneAction::AwaitUnused(referrer) => {
                    errors.record(Err(SyncError::rejected(format!("{object} is still in use by {referrer}"))))?;
                }
                // The object has turned out to own data, so the objects that it needs must stay too.
                PruneAction::Protect if action == PruneAction::Delete => {
                    let mut replanned = plan_prunes(&ctx.diff(), in_use, &*self.cache);
                    replanned.retain(|new| prunes.iter().any(|old| old.object == new.object));
                    prunes = replanned.into();
                }
                _ => {}
            }
        }
        errors.into_result()
    }

    /// Deletes or hands over one object, if that is its action. Returns what has happened to it.
    async fn prune_object(
        &self,
        ctx: &mut SyncContext<'_>,
        object: &ObjectRef,
        action: &PruneAction,
    ) -> Result<PruneAction, Error> {
        if !matches!(action, PruneAction::Delete | PruneAction::HandOver { .. }) {
            return Ok(action.clone());
        }
        let Some(kind) = self.find_allowed_kind(object).await? else { return Ok(PruneAction::Forget) };
        if *action == PruneAction::Delete {
            return self.delete_pruned(ctx, object, &kind).await;
        }
        self.check_fence(ctx.assignment).await?;
        self.hand_over_object(ctx.assignment, object, &kind).await?;
        Ok(action.clone())
    }

    /// Marks the claims that outlive a `StatefulSet` as retained, except those of its `replacement`.
    pub(super) async fn retain_claims(&self, ctx: &mut SyncContext<'_>, deleted: &Value, replacement: &Value) {
        let used = claims::list(&self.client, replacement).await.unwrap_or_default();
        let is_used = |object: &ObjectRef| used.iter().any(|claim| claim.object == *object);
        ctx.stored.state.retained.retain(|object| !is_used(object));
        let claims = claims::list(&self.client, deleted).await.unwrap_or_default();
        for claim in claims.iter().filter(|claim| !is_used(&claim.object)).take(MAX_NAMED_CLAIMS) {
            ctx.stored.state.mark_retained(&claim.object);
            ctx.live_objects.insert_name(&claim.object);
        }
    }

    /// Deletes one of the rollout's own objects, unless it owns data. Returns what has happened to it.
    async fn delete_pruned(
        &self,
        ctx: &mut SyncContext<'_>,
        object: &ObjectRef,
        kind: &Kind,
    ) -> Result<PruneAction, Error> {
        let Some(assessed) = ctx.live_objects.get(object) else { return Ok(PruneAction::Forget) };
        let live = &helm_release::without_harmless_finalizer(assessed);
        if self.delete_unless_retained(ctx.assignment, object, kind, live).await?.is_some() {
            return Ok(PruneAction::Protect);
        }
        tracing::info!(rollout = ctx.assignment.spec.rollout.name, %object, "pruned object");
        self.changes.record(ctx.assignment, WritePurpose::Prune, &format!("{object} (deleted)"));
        ctx.live_objects.insert(object, None);
        self.retain_claims(ctx, live, &Value::Null).await;
        let remaining = objects::read(&self.client, object, kind).await?;
        let Some(remaining) = remaining.filter(|remaining| uid(remaining) == uid(live)) else {
            return Ok(PruneAction::Delete);
        };
        let remaining = self.inspector.assess_object(ctx.assignment, remaining, kind).await?;
        ctx.live_objects.insert(object, Some(remaining));
        Ok(PruneAction::AwaitDeletion)
    }
}
