//! Holds the rolling update of a workload at the assignment's pod limit, and releases it (rule 89, ADR 95).
//!
//! The rest of the applier sees a workload without its borrowed fields, so they are neither drift nor part of a snapshot.
//! Only the writes here know about them.

mod support;

use crds::pod_canary::{check_workload, is_supported_kind, replaces_pods};
use crds::{Intent, ObjectRef};
use field_ownership::pod_canary::{BorrowedFields, apply_own_values, has_borrowed_fields};
use serde_json::Value;

use super::desired::DesiredObject;
use super::errors::{Error, SyncError};
use super::{ATTEMPT_LIMIT, Applier, SyncContext};
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::objects::{self, ApplyOptions, WriteMode};
use crate::cluster::workload::Workload;
use crate::cluster::{self, limits, replica_sets};

/// A Deployment or `StatefulSet` that has borrowed fields or is about to.
#[derive(Clone, Copy)]
pub(super) struct CanaryTarget<'a> {
    pub assignment: &'a Assignment,
    pub object: &'a ObjectRef,
    pub kind: &'a Kind,
    pub manager: &'a str,
}

impl Applier {
    /// Reads a workload with its borrowed fields, if it has any.
    async fn read_borrowed(&self, target: CanaryTarget<'_>) -> Result<(Value, Option<BorrowedFields>), cluster::Error> {
        let live = objects::read(&self.client, target.object, target.kind).await?.unwrap_or_default();
        if !has_borrowed_fields(&live) {
            return Ok((live, None));
        }
        let mut fields = BorrowedFields::of(&live);
        // `kubectl rollout undo` replaces the annotations of a Deployment, but the canary's `ReplicaSet` has a copy.
        if fields.is_none()
            && let Some(workload) = Workload::from_json(&live)
        {
            let sets = replica_sets::list(&self.client, &target.object.namespace, &workload).await?;
            fields = sets.into_iter().filter_map(|set| set.borrowed).rfind(|fields| fields.pods.is_some());
        }
        Ok((live, Some(fields.unwrap_or_default())))
    }

    /// Applies `body` together with the borrowed fields, or with their own values if the assignment has no limit.
    ///
    /// The fields are borrowed only together with a new template. By itself, a long `minReadySeconds` would reach the old
    /// `ReplicaSet`, whose pods would then count as unavailable.
    pub(super) async fn apply_with_canary(
        &self,
        target: CanaryTarget<'_>,
        mut body: Value,
        options: ApplyOptions,
    ) -> Result<Value, cluster::Error> {
        let CanaryTarget { assignment, object, kind, manager } = target;
        let dry_run = ApplyOptions { mode: WriteMode::DryRun, ..options };
        let own = match self.read_borrowed(target).await? {
            (live, Some(fields)) => {
                let mut own = fields.give_back(&live);
                apply_own_values(&mut own, &body, manager);
                Some(own)
            }
            (live, None) => {
                // This also finds the conflicts in the payload, which the forced apply would hide.
                let next = objects::apply(&self.client, object, kind, &body, manager, dry_run).await?;
                (replaces_pods(object, &live, &next) && check_workload(object, &next).is_ok()).then_some(next)
            }
        };
        let Some(own) = own else { return objects::apply(&self.client, object, kind, &body, manager, options).await };
        let fields = BorrowedFields::plan(&own, assignment.pod_limit());
        fields.write_to(&mut body);
        if fields.pods.is_some() {
            let admitted =
                objects::apply(&self.client, object, kind, &body, manager, ApplyOptions { force: true, ..dry_run })
                    .await?;
            if let Some(path) = fields.find_changed(&admitted) {
                let message = format!(
                    "an admission policy changes {path}, which a pod canary needs; exempt the workload from it, or remove pods from the step"
                );
                return Err(cluster::Error::Status {
                    operation: "start a pod canary",
                    code: 422,
                    message,
                    causes: vec![],
                });
            }
        }
        objects::apply(&self.client, object, kind, &body, manager, ApplyOptions { force: true, ..options }).await
    }

    /// Restores a snapshot and the borrowed values in one patch. `seen` is the workload on which that was decided.
    pub(super) async fn restore_with_canary(
        &self,
        target: CanaryTarget<'_>,
        desired: &DesiredObject,
        seen: &Value,
    ) -> Result<Value, cluster::Error> {
        let CanaryTarget { object, kind, manager, .. } = target;
        let (mut live, fields) = self.read_borrowed(target).await?;
        live["metadata"]["resourceVersion"] = seen["metadata"]["resourceVersion"].clone();
        let mut next = desired.next_content(&fields.unwrap_or_default().give_back(&live));
        BorrowedFields::plan(&next, None).write_to(&mut next);
        let changed =
            objects::patch_object(&self.client, object, kind, &live, &next, manager, WriteMode::Persist).await?;
        Ok(changed.unwrap_or(live))
    }

    /// Brings the borrowed fields of a workload to the assignment's limit, or gives them back if it has none. Call this only
    /// if the workload has the template that all its pods may get. Returns the workload if it was changed.
    pub(super) async fn sync_canary(&self, target: CanaryTarget<'_>) -> Result<Option<Value>, Error> {
        let mut changed = None;
        // Giving the fields back takes two writes, and each races with the status updates that it causes.
        for _ in 0..4 * ATTEMPT_LIMIT {
            match limits::hold_packed(self.write_borrowed(target)).await {
                Ok(None) => return Ok(changed),
                Ok(written) => changed = written,
                Err(error) if error.is_conflict() => {}
                Err(error) => return Err(error),
            }
        }
        Err(Error::ObjectChanged(target.object.to_string()))
    }

    async fn write_borrowed(&self, target: CanaryTarget<'_>) -> Result<Option<Value>, Error> {
        let CanaryTarget { assignment, object, kind, manager } = target;
        let (live, Some(fields)) = self.read_borrowed(target).await? else { return Ok(None) };
        let next = fields.next_state(&live, assignment.pod_limit());
        if next == live {
            return Ok(None);
        }
        self.check_fence(assignment).await?;
        self.with_lease(objects::patch_object(&self.client, object, kind, &live, &next, manager, WriteMode::Persist))
            .await
    }

    /// Runs [`Self::sync_canary`] on the manifests that are in sync. Returns true if it changed any.
    pub(super) async fn sync_canaries(&self, ctx: &mut SyncContext<'_>) -> Result<bool, SyncError> {
        let assignment = ctx.assignment;
        let mut has_changed = false;
        for desired in &ctx.desired.objects {
            let object = &desired.object;
            let is_borrowed = ctx.live_objects.get(object).is_some_and(|live| live.has_borrowed_fields);
            if !is_borrowed || assignment.spec.intent == Intent::Observe || !ctx.diff().is_object_in_sync(desired) {
                continue;
            }
            let Some(kind) = &self.find_allowed_kind(object).await? else { continue };
            let changed = self.sync_canary(CanaryTarget { assignment, object, kind, manager: &ctx.manager }).await;
            if let Some(changed) = changed.map_err(|error| SyncError::classify(object, error))? {
                ctx.live_objects.insert(object, Some(self.assess_object(assignment, object, kind, changed).await?));
                has_changed = true;
            }
        }
        Ok(has_changed)
    }
}

impl SyncContext<'_> {
    /// Returns the target for a write to an object, if that involves borrowed fields.
    pub(super) fn canary_target<'a>(&'a self, object: &'a ObjectRef, kind: &'a Kind) -> Option<CanaryTarget<'a>> {
        let is_limited = self.assignment.pod_limit().is_some() && is_supported_kind(object);
        let is_canary = self.live_objects.get(object)?.has_borrowed_fields || is_limited;
        is_canary.then_some(CanaryTarget { assignment: self.assignment, object, kind, manager: &self.manager })
    }
}
