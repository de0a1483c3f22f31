//! Deletes an object so that it can be created with other immutable fields.
//!
//! The snapshot is stored first. An agent that restarts in between finds a missing object, and creates it.

use std::time::Duration;

use crds::deletion::{Retention, allows_data_loss, allows_replacement, keeps_pods};
use crds::{Hook, ObjectRef};
use kube::api::PropagationPolicy;
use serde_json::Value;

use crate::apply::change_log::WritePurpose;
use crate::apply::desired::DesiredObject;
use crate::apply::errors::{Error, SyncError};
use crate::apply::snapshot::{SavedObject, uid};
use crate::apply::{Applier, SyncContext};
use crate::cluster::discovery::Kind;
use crate::cluster::objects::WriteMode;
use crate::cluster::{limits, objects};

/// The garbage collector needs a moment to release the pods. Waiting for it in the same reconcile keeps a withdrawal from
/// leaving them without a controller.
const DELETION_POLL_INTERVAL: Duration = Duration::from_millis(250);
const MAX_DELETION_POLLS: usize = 20;

impl Applier {
    /// Checks that replacing an object loses no data.
    pub(in crate::apply) async fn check_replacement(&self, target: &DesiredObject, live: &Value) -> Result<(), Error> {
        let object = &target.object;
        let dependents = match Retention::of_dependents(object, live) {
            Some(_) if allows_data_loss(&target.manifest.unpack()) => None,
            retention => retention,
        };
        reject_if_retained(object, self.find_retention(object, live).await?.or(dependents))
    }

    /// Returns true if only a replacement can restore an object, and the object permits that or is itself a replacement.
    pub(in crate::apply) async fn rolls_back_by_replacement(
        &self,
        ctx: &SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
    ) -> Result<bool, Error> {
        let object = &target.object;
        let state = &ctx.stored.state;
        if target.is_field_patch {
            return Ok(false);
        }
        let Some(live) = &ctx.live_objects.value(object) else { return Ok(false) };
        let is_created = state.entry(object).is_some_and(|entry| entry.created && entry.uid == Some(uid(live)));
        let is_recreated = state.saved(object).is_some_and(|saved| saved.uid != Some(uid(live)));
        let is_permitted = allows_replacement(live) || (is_recreated && (is_created || Hook::parse(live).is_some()));
        if !is_permitted {
            return Ok(false);
        }
        let Some(restored) = target.patch(live) else { return Ok(false) };
        match objects::patch_object(&self.client, object, kind, live, &restored, &ctx.manager, WriteMode::DryRun).await
        {
            Err(error) if error.fails_validation() => Ok(self.dry_run_create(ctx, target, kind).await?.is_some()),
            Err(error) if error.is_overload() => Err(error.into()),
            // An update can keep a value that it omits, such as the `clusterIP` of a Service.
            Ok(Some(patched)) if is_recreated => {
                let (set, values) = target.unpack_fields().unwrap_or_default();
                let differs = |other: &Value| set.project(&patched)["spec"] != set.project(other)["spec"];
                Ok(differs(&values) && self.dry_run_create(ctx, target, kind).await?.as_ref().is_some_and(differs))
            }
            _ => Ok(false),
        }
    }

    /// Deletes the live object if the target must replace it. Returns a wait reason if it is still terminating.
    pub(super) async fn delete_if_replaced(
        &self,
        ctx: &mut SyncContext<'_>,
        target: &DesiredObject,
        kind: &Kind,
    ) -> Result<Option<String>, SyncError> {
        let object = &target.object;
        let is_replaced = if ctx.desired.is_rollback {
            self.rolls_back_by_replacement(ctx, target, kind).await?
        } else {
            ctx.dry_runs.replacements.contains(object)
        };
        if !is_replaced {
            return Ok(None);
        }
        let Some(live) = &ctx.live_objects.value(object) else { return Ok(None) };
        reject_if_retained(object, self.find_retention(object, live).await?)?;
        let mut unsaved = Vec::new();
        if let Some(count) = target.replicas_for_replacement(live, &ctx.manager) {
            ctx.stored.state.replaced_replicas.insert(object.to_string(), count.clone());
            unsaved = target.replicas.names();
        }
        if !ctx.desired.is_rollback {
            ctx.stored.state.extend_snapshot(&SavedObject::capture_whole(object, live, &unsaved));
        }
        let next = target.next_content(live);
        self.retain_claims(ctx, live, &next).await;
        self.check_lease()?;
        self.save_state(ctx).await?;
        let keeps_pods = keeps_pods(live, &next);
        let propagation = if keeps_pods { PropagationPolicy::Orphan } else { PropagationPolicy::Background };
        reject_if_retained(object, self.delete_with(ctx.assignment, object, kind, live, propagation).await?)?;
        self.changes.record(ctx.assignment, WritePurpose::Apply, &format!("{object} (replaced)"));
        ctx.live_objects.insert(object, None);
        for _ in 0..MAX_DELETION_POLLS {
            if limits::hold_responses(objects::read(&self.client, object, kind)).await?.is_none() {
                return Ok(None);
            }
            tokio::time::sleep(DELETION_POLL_INTERVAL).await;
        }
        Ok(Some(format!("waiting for {object} to be deleted")))
    }
}

fn reject_if_retained(object: &ObjectRef, retention: Option<Retention>) -> Result<(), Error> {
    let Some(reason) = retention else { return Ok(()) };
    let remedy = match reason {
        Retention::Data(_) if object.kind == "StatefulSet" => "; to keep the data, first roll out whenDeleted: Retain",
        _ => "",
    };
    Err(Error::NotAllowed(format!("{object} cannot be replaced, because {reason}{remedy}")))
}
