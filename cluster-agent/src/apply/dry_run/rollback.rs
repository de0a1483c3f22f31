//! Dry-runs the rollback right after a change, so that an irreversible change is detected before the next member
//! receives it.

use futures::{StreamExt as _, stream};
use tokio::sync::Semaphore;

use super::{MAX_CONCURRENT_BYTES, dry_run_bytes, staged};
use crate::apply::desired::{DesiredObject, preserve, rollback_targets};
use crate::apply::errors::{SyncError, rejections};
use crate::apply::{Applier, MAX_CONCURRENCY, SyncContext};
use crate::cluster::objects::WriteMode;
use crate::cluster::{limits, objects};

impl Applier {
    /// Dry-runs restoring every object in the snapshot. Returns the rejection message, if any.
    pub(in crate::apply) async fn dry_run_rollback(&self, ctx: &SyncContext<'_>) -> Result<Option<String>, SyncError> {
        let snapshot = ctx.assignment.snapshot_id().and_then(|name| ctx.stored.state.snapshot(name));
        let mut targets = snapshot.map(rollback_targets).unwrap_or_default();
        for target in &mut targets {
            preserve::keep_additions(target, &ctx.live_objects);
        }
        let mut rejected = Vec::new();
        let capacity = Semaphore::new(MAX_CONCURRENT_BYTES as usize);
        let requests: Vec<_> = targets
            .iter()
            .map(|target| limits::hold_responses(self.dry_run_restore(&capacity, ctx, target, &targets)))
            .collect();
        let mut responses = stream::iter(requests).buffered(MAX_CONCURRENCY);
        while let Some(response) = responses.next().await {
            let Err(sync_error) = response else { continue };
            match sync_error {
                SyncError::Rejected(rejection) => rejected.push(rejection.to_string()),
                sync_error @ SyncError::Failed(_) => return Err(sync_error),
            }
        }
        Ok(rejections::summarize_rollback(rejected))
    }

    async fn dry_run_restore(
        &self,
        capacity: &Semaphore,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        all_targets: &[DesiredObject],
    ) -> Result<(), SyncError> {
        let _permit = capacity.acquire_many(dry_run_bytes(ctx, target)).await;
        let object = &target.object;
        // A rollback recreates objects that were pruned or are otherwise missing.
        let Some(live) = &ctx.live_objects.value(object) else { return Ok(()) };
        let Some(kind) = self.find_target_kind(ctx.assignment, object).await? else { return Ok(()) };
        let Some(restored) = target.patch(live) else { return Ok(()) };
        if self.rolls_back_by_replacement(ctx, target, &kind).await? {
            return Ok(self.check_replacement(target, live).await?);
        }
        let also_rolls_back =
            |other: &DesiredObject| !other.is_in_sync(None, ctx.live_objects.get(&other.object), &ctx.manager);
        match objects::patch_object(&self.client, object, &kind, live, &restored, &ctx.manager, WriteMode::DryRun).await
        {
            // The error comes from another object that would be rolled back too.
            Err(error)
                if all_targets
                    .iter()
                    .any(|other| staged::may_resolve_in_rollback(other, object, &error) && also_rolls_back(other)) =>
            {
                Ok(())
            }
            // The object has been replaced.
            Err(error) if error.is_conflict() => Ok(()),
            result => result.map(drop).map_err(|error| SyncError::classify(object, error.into())),
        }
    }
}
