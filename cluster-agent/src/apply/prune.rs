//! Prunes objects that are no longer desired.

mod in_use;

use crds::ObjectRef;
use crds::deletion::{Retention, allows_data_loss};
use field_ownership::{FieldSet, entry_string, managed_entries};
use kube::api::ObjectMeta;
use serde::Deserialize as _;
use serde_json::Value;

use super::desired::order;
use super::errors::{ApplyErrors, SyncError};
use super::snapshot::{InventoryEntry, ManifestState, uid};
use super::{SyncContext, helm_release};
use crate::apply::Applier;
use crate::apply::change_log::WritePurpose;
use crate::apply::errors::Error;
use crate::cluster::discovery::Kind;
use crate::cluster::gitops::GitOpsOwner;
use crate::cluster::objects::{self, is_terminating};
use crate::cluster::{claims, limits};
use crate::health::flux;
use crate::health::live_objects::LiveObjects;

/// The claims of a pruned `StatefulSet` that the status names. Each costs a request per reconcile.
const MAX_NAMED_CLAIMS: usize = 10;

impl Applier {
    /// Prunes all objects that are no longer desired and not in use, and saves the state.
    pub(super) async fn prune_all(&self, ctx: &mut SyncContext<'_>) -> Result<(), SyncError> {
        let mut in_use = self.find_in_use(&ctx.desired.to_prune, &ctx.live_objects).await?;
        // These are retained too, instead of waiting forever.
        in_use.retain(|object, _| !is_needed(ctx, object));
        let prune_result = self.prune_matching(ctx, |object| !in_use.contains_key(object)).await;
        let save_result = self.save_state(ctx).await;
        prune_result?;
        save_result?;
        let in_use_message =
            |(object, referrer): (&ObjectRef, &String)| format!("{object} is still in use by {referrer}");
        in_use.iter().next().map_or(Ok(()), |item| Err(SyncError::rejected(in_use_message(item))))
    }

    /// Prunes the objects that match `include`, in reverse apply order, continuing after failures. The caller must save
    /// the state.
    pub(super) async fn prune_matching(
        &self,
        ctx: &mut SyncContext<'_>,
        include: impl Fn(&ObjectRef) -> bool,
    ) -> Result<Option<String>, SyncError> {
        let mut errors = ApplyErrors::default();
        let mut to_prune: Vec<ObjectRef> =
            ctx.desired.to_prune.iter().filter(|object| include(object)).cloned().collect();
        order::sort_for_deletion(&mut to_prune, Clone::clone);
        // A source stays if the object that reads it is retained.
        to_prune.sort_by_key(|object| object.group() == flux::SOURCE_GROUP);
        for object in to_prune {
            let pruned = limits::hold_packed(self.prune_object(ctx, &object))
                .await
                .map_err(|error| SyncError::classify(&object, error));
            if matches!(pruned, Ok(None)) {
                ctx.desired.to_prune.retain(|item| *item != object);
            }
            errors.record(pruned)?;
        }
        errors.into_result()
    }

    /// Deletes, hands over or retains one object. Returns a wait reason if its deletion is still in progress.
    async fn prune_object(&self, ctx: &mut SyncContext<'_>, object: &ObjectRef) -> Result<Option<String>, Error> {
        let live = ctx.live_objects.value(object);
        let kind = if live.is_some() { self.find_allowed_kind(object).await? } else { None };
        let Some((live, kind)) = live.as_ref().zip(kind) else {
            ctx.stored.state.remove_entry(object);
            return Ok(None);
        };
        let is_dropped = !ctx.desired.is_rollback && ctx.assignment.fields().is_none();
        // Another rollout can take over an object that a revision drops with a keep annotation.
        let is_kept =
            is_dropped && (matches!(Retention::of(object, live), Some(Retention::Kept(_))) || is_synced(live));
        let is_shared = self.cache.is_referenced_except_by(&ctx.assignment.own_uids(), object);
        let action = prune_action(object, live, ctx.stored.state.entry(object), is_kept || is_shared, &ctx.manager);
        match action {
            PruneAction::Wait => return Ok(Some(deletion_message(object))),
            PruneAction::Delete => return self.delete_object(ctx, object, &kind, live).await,
            PruneAction::Retain => {}
            PruneAction::Skip | PruneAction::HandOver => {
                self.check_fence(ctx.assignment).await?;
                self.hand_over_object(ctx.assignment, object, &kind).await?;
            }
        }
        if is_dropped || action == PruneAction::Retain || (action == PruneAction::HandOver && !is_shared) {
            ctx.stored.state.mark_retained(object);
        }
        ctx.stored.state.remove_entry(object);
        Ok(None)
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

    /// Deletes one of the rollout's own objects, unless it must be retained. Returns a wait reason if it is terminating.
    async fn delete_object(
        &self,
        ctx: &mut SyncContext<'_>,
        object: &ObjectRef,
        kind: &Kind,
        live: &Value,
    ) -> Result<Option<String>, Error> {
        let is_needed = !allows_data_loss(live) && is_needed(ctx, object);
        // The dependents of an object that a rejected revision added belong to that revision too.
        let is_added = ctx.stored.state.saved(object).is_some_and(|saved| saved.fields.is_none());
        let is_undone = is_added && ctx.assignment.returns_to_earlier_state();
        let may_cascade = !is_undone && Retention::of_dependents(object, live).is_some();
        let Some(assessed) = ctx.live_objects.get(object) else { return Ok(None) };
        let is_retained = is_needed || may_cascade || helm_release::has_older_workloads(assessed);
        let live = &helm_release::without_harmless_finalizer(assessed);
        if is_retained || self.delete_unless_retained(ctx.assignment, object, kind, live).await?.is_some() {
            // The entry stays, so that an annotation can still permit the deletion.
            ctx.stored.state.mark_retained(object);
            return Ok(None);
        }
        tracing::info!(rollout = ctx.assignment.spec.rollout.name, %object, "pruned object");
        self.changes.record(ctx.assignment, WritePurpose::Prune, &format!("{object} (deleted)"));
        ctx.live_objects.insert(object, None);
        self.retain_claims(ctx, live, &Value::Null).await;
        let remaining = objects::read(&self.client, object, kind).await?;
        if let Some(remaining) = remaining.filter(|remaining| uid(remaining) == uid(live)) {
            let remaining = self.inspector.assess_object(ctx.assignment, remaining, kind).await?;
            ctx.live_objects.insert(object, Some(remaining));
            return Ok(Some(deletion_message(object)));
        }
        ctx.stored.state.remove_entry(object);
        Ok(None)
    }
}

/// Returns true if an object that must not be deleted needs this one. Dropped hooks and adopted objects are only named in the
/// status, and must not keep a rollback from deleting a policy that selects their pods.
fn is_needed(ctx: &SyncContext<'_>, object: &ObjectRef) -> bool {
    let state = &ctx.stored.state;
    let mut protected = state.retained.clone();
    protected.retain(|other| {
        state.entry(other).is_some()
            || ctx.live_objects.value(other).is_some_and(|live| Retention::of(other, &live).is_some())
    });
    in_use::is_needed_by(object, &protected, &ctx.live_objects)
}

/// Returns true if Argo CD or Flux has applied the object, as after a chart has moved into a `HelmRelease`.
fn is_synced(live: &Value) -> bool {
    let owner = ObjectMeta::deserialize(&live["metadata"]).ok().as_ref().and_then(GitOpsOwner::from_metadata);
    owner.is_some_and(|owner| managed_entries(live).any(|entry| owner.is_manager(entry_string(entry, "manager"))))
}

/// Returns true if an object that was retained needs no other attempt, because nothing has permitted its deletion since.
pub(super) fn is_still_retained(object: &ObjectRef, state: &ManifestState, live_objects: &LiveObjects) -> bool {
    let is_permitted = |live: &Value| allows_data_loss(live) && Retention::of(object, live).is_none();
    state.retained.iter().any(|other| other.is_same(object))
        && live_objects.value(object).is_some_and(|live| !is_permitted(&live))
}

fn deletion_message(object: &ObjectRef) -> String {
    format!("waiting for {object} to be deleted")
}

/// The action for an object that is no longer desired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PruneAction {
    /// Keep the object, in which the rollout has applied no field.
    Skip,
    /// Keep the object with the rollout's label and field ownership, and list it in the status.
    Retain,
    /// Delete the object, which the rollout created.
    Delete,
    /// Wait: the rollout created the object, and it is terminating.
    Wait,
    /// Keep the object but release it, because the rollout did not create it or it is still needed.
    HandOver,
}

/// Chooses the prune action from the object's inventory entry and from whether it must be kept regardless of its
/// creator.
fn prune_action(
    object: &ObjectRef,
    live: &Value,
    entry: Option<&InventoryEntry>,
    must_keep: bool,
    manager: &str,
) -> PruneAction {
    let is_created = entry.is_some_and(|entry| entry.created && entry.uid.as_deref() == Some(uid(live).as_str()));
    match (is_created, order::may_delete(object)) {
        _ if object.is_secret() => PruneAction::Retain,
        (false, _) if FieldSet::applied_by(manager, live).is_none() => PruneAction::Skip,
        (_, false) => PruneAction::Retain,
        (true, true) if is_terminating(live) => PruneAction::Wait,
        (true, true) if must_keep => PruneAction::HandOver,
        (true, true) => PruneAction::Delete,
        (false, true) => PruneAction::HandOver,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::objects::{OWN_MANAGER, config_map_ref, created_entry, live, managed_entry, owned_config_map};

    #[test]
    fn rule_20_protected_kinds_are_retained_regardless_of_creator() {
        let claim = ObjectRef { kind: "PersistentVolumeClaim".to_owned(), ..config_map_ref("a") };
        let fields = owned_config_map("a", "u1", json!({"x": "1"}));
        let none = live("a", "u1", json!({}), vec![managed_entry("other", "Apply", 1, &["x"])]);
        let entry =
            |uid: &str, created| Some(InventoryEntry { uid: Some(uid.to_owned()), created, ..created_entry("a") });
        let rows = [
            (entry("u1", true), &fields, PruneAction::Delete, PruneAction::Retain),
            (entry("u1", true), &none, PruneAction::Delete, PruneAction::Retain),
            (entry("u1", false), &fields, PruneAction::HandOver, PruneAction::Retain),
            (entry("another", true), &fields, PruneAction::HandOver, PruneAction::Retain),
            (entry("another", true), &none, PruneAction::Skip, PruneAction::Skip),
            (entry("u1", false), &none, PruneAction::Skip, PruneAction::Skip),
            (None, &fields, PruneAction::HandOver, PruneAction::Retain),
        ];
        for (entry, live, plain, protected) in rows {
            let actions = [config_map_ref("a"), claim.clone()]
                .map(|object| prune_action(&object, live, entry.as_ref(), false, OWN_MANAGER));
            assert_eq!(actions, [plain, protected], "{entry:?} {live}");
        }
    }

    #[test]
    fn rule_07_object_desired_by_another_rollout_is_not_deleted() {
        let object = config_map_ref("a");
        let live = owned_config_map("a", "u1", json!({"x": "1"}));
        let entry = created_entry("a");
        let actions = [false, true].map(|must_keep| prune_action(&object, &live, Some(&entry), must_keep, OWN_MANAGER));
        assert_eq!(actions, [PruneAction::Delete, PruneAction::HandOver]);
    }

    #[test]
    fn rule_20_terminating_object_is_awaited() {
        let mut live = owned_config_map("a", "u1", json!({"x": "1"}));
        live["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
        let object = config_map_ref("a");
        let mut entry = created_entry("a");
        assert_eq!(prune_action(&object, &live, Some(&entry), false, OWN_MANAGER), PruneAction::Wait);
        // An object that the rollout did not create is handed over instead.
        entry.created = false;
        assert_eq!(prune_action(&object, &live, Some(&entry), false, OWN_MANAGER), PruneAction::HandOver);
    }
}
