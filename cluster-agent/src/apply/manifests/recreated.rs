//! Carries the patched fields of an object over to the object that replaces it (rule 22).
//!
//! Argo CD and Flux create an object from Git, which does not have the value that the rollout set. That is not a manual
//! change, so it is repaired whatever the drift policy is. It is also repaired before an observation, which would
//! otherwise make the value from Git the target of a rollback.

use crds::Intent;

use crate::apply::change_log::WritePurpose;
use crate::apply::desired::{DesiredObject, fields};
use crate::apply::errors::SyncError;
use crate::apply::snapshot::SavedObject;
use crate::apply::{Applier, SyncContext};
use crate::cluster::limits;

impl Applier {
    /// Gives a re-created object the values that the rollout last set.
    pub(super) async fn restore_recreated(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        let Some(target) = ctx.find_recreated() else { return Ok(()) };
        let object = &target.object;
        let Some(kind) = self.find_target_kind(ctx.assignment, object).await? else { return Ok(()) };
        let written = limits::hold_packed(self.write_with_retry(ctx, &target, &kind)).await;
        let (_, restored) = match written.map_err(|error| SyncError::classify(object, error)) {
            // Old values that the new object does not accept must not block the next revision.
            Err(SyncError::Rejected(_)) => return Ok(()),
            written => written?,
        };
        tracing::info!(rollout = ctx.assignment.spec.rollout.name, %object, "restored the fields of a re-created object");
        self.changes.record(ctx.assignment, WritePurpose::Repair, &format!("{object} (re-created)"));
        ctx.live_objects.insert(object, Some(self.assess_object(ctx.assignment, object, &kind, restored).await?));
        self.save_fields(ctx, &target).await
    }

    /// Remembers the values of a field patch once the object has them, even if the agent did not have to write them.
    pub(super) async fn remember_patched(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        let is_applied = |target: &&DesiredObject| target.is_field_patch && ctx.diff().is_object_in_sync(target);
        match ctx.desired.objects.iter().find(is_applied).cloned() {
            Some(target) if ctx.assignment.spec.intent != Intent::Observe => self.save_fields(ctx, &target).await,
            _ => Ok(()),
        }
    }

    async fn save_fields(&self, ctx: &mut SyncContext<'_>, target: &DesiredObject) -> Result<(), SyncError> {
        let Some((set, _)) = target.unpack_fields() else { return Ok(()) };
        let applied =
            SavedObject::capture(&target.object, ctx.live_objects.value(&target.object).as_ref(), set).with_ready(true);
        if ctx.stored.state.last_applied.contains(&applied) {
            return Ok(());
        }
        ctx.stored.state.record_applied(applied);
        self.save_if_current(ctx).await
    }
}

impl SyncContext<'_> {
    /// Returns the last values of the patched object, if another object has replaced it since.
    fn find_recreated(&self) -> Option<DesiredObject> {
        // Until a rollback is applied, the last values are those of the rejected revision.
        if self.desired.is_rollback && self.assignment.applied_hash() != Some(&self.desired.hash) {
            return None;
        }
        let object = &self.assignment.fields()?.object;
        let live = self.live_objects.get(object).filter(|live| !live.is_terminating)?;
        let last = self.stored.state.last_applied.iter().find(|last| last.object == *object)?;
        if last.uid.as_ref() == Some(&live.uid) {
            return None;
        }
        let target = DesiredObject::from_fields(object, last.set.clone(), last.fields.clone()?);
        let target = DesiredObject { is_field_patch: true, ..target };
        fields::find_missing_target(std::slice::from_ref(&target), &self.live_objects).is_none().then_some(target)
    }
}
