//! Decides what happens to each object that is no longer desired (rule 20). No I/O.

use std::collections::{BTreeMap, BTreeSet};

use crds::ObjectRef;
use crds::deletion::{Retention, allows_data_loss};
use field_ownership::{FieldSet, entry_string, managed_entries};
use kube::api::ObjectMeta;
use serde::Deserialize as _;
use serde_json::Value;

use super::needs;
use crate::apply::desired::order;
use crate::apply::diff::ManifestDiff;
use crate::apply::helm_release;
use crate::apply::snapshot::{ManifestState, uid};
use crate::cluster::assignment::Assignment;
use crate::cluster::assignment_cache::AssignmentCache;
use crate::cluster::gitops::GitOpsOwner;
use crate::health::flux;
use crate::health::live_objects::{LiveObject, LiveObjects};

/// The dropped objects that pods or pod templates still reference, each with the display name of one referrer.
pub type InUse = BTreeMap<ObjectRef, String>;

/// The other rollouts on the member.
pub trait Neighbors {
    /// Returns true if the rollout with this name has an assignment.
    fn has_assignment(&self, rollout: &str) -> bool;
    /// Returns true if the assignment of another rollout than that of `assignment` includes the object.
    fn lists(&self, assignment: &Assignment, object: &ObjectRef) -> bool;
}

impl Neighbors for AssignmentCache {
    fn has_assignment(&self, rollout: &str) -> bool {
        self.get(rollout).is_some()
    }

    fn lists(&self, assignment: &Assignment, object: &ObjectRef) -> bool {
        self.is_referenced_except_by(&assignment.own_uids(), object)
    }
}

/// What happens to one object that is no longer desired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prune {
    /// The object.
    pub object: ObjectRef,
    /// The decision.
    pub action: PruneAction,
}

/// The decision about an object that is no longer desired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PruneAction {
    /// The object is gone, so only its inventory entry is removed.
    Forget,
    /// Delete the object, unless it turns out to own data.
    Delete,
    /// Leave the object until the hub permits its deletion, because a rollback could not recreate it as it is.
    Defer,
    /// Wait for the terminating object to disappear.
    AwaitDeletion,
    /// Wait until this pod or workload no longer references the object.
    AwaitUnused(String),
    /// Keep the object in the inventory, so that an annotation can still permit its deletion, and name it in the status.
    Protect,
    /// Keep an object of a kind that is never deleted, and name it in the status.
    Retain,
    /// Keep the object, and remove the rollout's label and field manager from it.
    HandOver {
        /// True if the status names the object.
        is_reported: bool,
    },
}

/// Plans the objects of [`to_prune`](crate::apply::desired::DesiredObjects::to_prune), in the order of their deletion.
pub fn plan_prunes(diff: &ManifestDiff<'_>, in_use: &InUse, neighbors: &dyn Neighbors) -> Vec<Prune> {
    // Every sync calls this, and most have nothing to prune.
    if diff.desired.to_prune.is_empty() {
        return Vec::new();
    }
    let mut objects = diff.desired.to_prune.clone();
    order::sort_for_deletion(&mut objects, Clone::clone);
    // A source stays if the object that reads it is retained.
    objects.sort_by_key(|object| object.group() == flux::SOURCE_GROUP);
    let mut protected = diff.state.retained.clone();
    protected.retain(|object| diff.state.entry(object).is_some() || has_retention(object, diff.live_objects));
    let mut prunes = Vec::new();
    for object in objects {
        let action = match diff.live_objects.get(&object) {
            Some(live) => choose_action(diff, &object, live, &protected, neighbors),
            None => PruneAction::Forget,
        };
        // Adopted objects are only named in the status, and must not keep a rollback from deleting a policy that selects their pods.
        let is_named = matches!(action, PruneAction::Retain | PruneAction::HandOver { is_reported: true });
        if action == PruneAction::Protect || (is_named && has_retention(&object, diff.live_objects)) {
            protected.push(object.clone());
        }
        prunes.push(Prune { object, action });
    }
    defer_needed_objects(&mut prunes, diff.live_objects);
    for Prune { object, action } in &mut prunes {
        // What a protected object needs is retained with it, instead of waiting forever.
        if let Some(referrer) = in_use.get(object)
            && *action != PruneAction::Defer
            && !needs::is_needed_by(object, &protected, diff.live_objects)
        {
            *action = PruneAction::AwaitUnused(referrer.clone());
        }
    }
    prunes
}

/// Chooses the action for an object that exists. `protected` are the objects that must not be deleted.
fn choose_action(
    diff: &ManifestDiff<'_>,
    object: &ObjectRef,
    assessed: &LiveObject,
    protected: &[ObjectRef],
    neighbors: &dyn Neighbors,
) -> PruneAction {
    let live = &assessed.value.unpack();
    let is_dropped = !diff.desired.is_rollback && diff.assignment.fields().is_none();
    let is_applied = FieldSet::applied_by(diff.manager, live).is_some();
    let entry = diff.state.entry(object).filter(|entry| entry.uid == Some(uid(live)));
    // If the move is reverted, the object existed before this rollout had it, and is about to be handed back.
    let is_received = diff.state.is_received(&assessed.uid) && !diff.assignment.returns_to_earlier_state();
    let is_own = entry.is_some_and(|entry| entry.created || is_received || (is_applied && is_retirement(diff)));
    if object.is_secret() {
        return PruneAction::Retain;
    }
    if !is_own && !is_applied {
        return PruneAction::HandOver { is_reported: is_dropped };
    }
    if !order::may_delete(object) {
        return PruneAction::Retain;
    }
    if is_own && assessed.is_terminating {
        return PruneAction::AwaitDeletion;
    }
    if is_wanted_elsewhere(diff.assignment, object, neighbors) {
        return PruneAction::HandOver { is_reported: is_dropped };
    }
    // Another rollout can take over an object that a revision drops with a keep annotation.
    let is_kept = is_dropped && (matches!(Retention::of(object, live), Some(Retention::Kept(_))) || is_synced(live));
    if !is_own || is_kept {
        return PruneAction::HandOver { is_reported: true };
    }
    // The previous state lacks such an object, so a rollback would delete it too.
    let is_added = diff.state.saved(object).is_some_and(|saved| saved.fields.is_none());
    // The dependents of an object that a rejected revision added belong to that revision too.
    let is_undone = is_added && diff.assignment.returns_to_earlier_state();
    if Retention::of(object, live).is_some()
        || (!is_undone && Retention::of_dependents(object, live).is_some())
        || (!allows_data_loss(live) && needs::is_needed_by(object, protected, diff.live_objects))
        || helm_release::has_older_workloads(assessed)
    {
        return PruneAction::Protect;
    }
    let is_irreversible = (!is_undone && is_running(object, live))
        || (!is_added && (has_allocated_address(object, live) || allows_data_loss(live)));
    let is_permitted = diff.assignment.spec.manifests.as_ref().is_some_and(|manifests| manifests.delete_deferred);
    if is_dropped && is_irreversible && !is_permitted { PruneAction::Defer } else { PruneAction::Delete }
}

/// Returns true if the object moves to another rollout.
fn is_wanted_elsewhere(assignment: &Assignment, object: &ObjectRef, neighbors: &dyn Neighbors) -> bool {
    assignment.hands_over(object) || neighbors.lists(assignment, object)
}

/// Returns true if the revision has no objects, and so removes the adopted ones too. The desired objects cannot tell,
/// because they omit the unreadable ones.
fn is_retirement(diff: &ManifestDiff<'_>) -> bool {
    !diff.desired.is_rollback && diff.assignment.references().next().is_none()
}

/// Also defers the deletion of what the deferred objects need.
///
/// Suppose v2 renames an Ingress, its Service and its Deployment. The old Ingress may get the requests for its host until it is
/// deleted, so its Service and pods must stay too. A Service that no Ingress needs keeps only its address, and loses its pods with its wave.
fn defer_needed_objects(prunes: &mut [Prune], live_objects: &LiveObjects) {
    let deferred = prunes.iter().filter(|prune| prune.action == PruneAction::Defer);
    let mut holders: Vec<ObjectRef> =
        deferred.map(|prune| prune.object.clone()).filter(|one| !is_service(one)).collect();
    let mut seen: BTreeSet<ObjectRef> = holders.iter().cloned().collect();
    while let Some(holder) = holders.pop() {
        let Some(content) = live_objects.value(&holder) else { continue };
        for Prune { object, action } in &mut *prunes {
            if matches!(action, PruneAction::Delete | PruneAction::Defer)
                && !seen.contains(object)
                && (needs::needs(&holder, &content, object, live_objects)
                    || needs::routes_to(&holder, &content, object, live_objects))
            {
                *action = PruneAction::Defer;
                seen.insert(object.clone());
                holders.push(object.clone());
            }
        }
    }
}

pub(super) fn is_service(object: &ObjectRef) -> bool {
    object.group().is_empty() && object.kind == "Service"
}

/// Returns true if the cluster or a cloud has allocated an address, which a recreated object would not get again.
fn has_allocated_address(object: &ObjectRef, live: &Value) -> bool {
    let has_cluster_ip = live["spec"]["clusterIP"].as_str().is_some_and(|address| !["", "None"].contains(&address));
    (is_service(object) && has_cluster_ip) || live["status"]["loadBalancer"]["ingress"].get(0).is_some()
}

/// Returns true if deleting the object would interrupt a Job or a pod that runs once, such as a migration.
pub(super) fn is_running(object: &ObjectRef, live: &Value) -> bool {
    let status = &live["status"];
    match (object.group(), object.kind.as_str()) {
        // `active` also counts a pod that cannot pull its image.
        ("batch", "Job") => status["ready"].as_i64() > Some(0),
        ("batch", "CronJob") => status["active"].get(0).is_some(),
        ("", "Pod") => status["phase"] == "Running" && live["spec"]["restartPolicy"] != "Always",
        _ => false,
    }
}

fn has_retention(object: &ObjectRef, live_objects: &LiveObjects) -> bool {
    live_objects.value(object).is_some_and(|live| Retention::of(object, &live).is_some())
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

#[cfg(test)]
#[path = "prune_test.rs"]
mod tests;
