//! Decides what the agent creates, changes and deletes, and in which order. No I/O.
//!
//! A plan is a function of the assignment, the stored state, the live objects and the dry runs. The
//! [`Applier`](super::Applier) carries it out, and [`record`] says how each result changes the stored state.

pub mod held;
pub mod hooks;
pub(super) mod needs;
pub mod prune;
pub mod record;
pub mod selectors;

use crds::deletion::allows_replacement;
use crds::{ObjectRef, ROLLOUT_LABEL};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Deserialize as _;
use serde_json::Value;

pub use self::prune::{Neighbors, Prune, PruneAction, plan_prunes};
use super::desired::{DesiredObject, DesiredObjects, desired_state, fields, order, pins, preserve};
use super::diff::ManifestDiff;
use super::diff::completed_jobs::is_job;
use super::dry_run::staged::{self, PendingObject};
use super::errors::Rejection;
use super::snapshot::{ManifestState, uid};
use super::state_machine::SCHEMA_PRUNED;
use super::{images, policy};
use crate::cluster::assignment::Assignment;
use crate::cluster::scale::ReplicasPath;
use crate::health::live_objects::LiveObjects;

/// What the desired state depends on, apart from the rollout's own objects.
pub struct Environment<'a> {
    /// The other rollouts on the member.
    pub neighbors: &'a dyn Neighbors,
    /// The display name of the stored state.
    pub location: &'a str,
    /// Returns the path of an object's replica count.
    pub replicas_path: &'a dyn Fn(&ObjectRef) -> ReplicasPath,
}

/// Computes the desired state, and adds to the inventory what a crash has kept out of it.
///
/// # Errors
///
/// Fails if the assignment is damaged or invalid, or if the snapshot of a rollback is lost.
pub fn prepare(
    assignment: &Assignment,
    state: &mut ManifestState,
    live_objects: &LiveObjects,
    environment: &Environment<'_>,
) -> Result<DesiredObjects, Rejection> {
    if !assignment.is_intact {
        return Err(Rejection::Invalid(SCHEMA_PRUNED.to_owned()));
    }
    let rollout = &assignment.spec.rollout.name;
    let mut desired = desired_state(assignment, state, environment.location)?;
    desired.exclude_taken_over(state, |object| {
        belongs_to_other_rollout(assignment, object, live_objects.value(object).as_ref(), environment.neighbors)
    });
    desired.to_prune.retain(|object| !prune::is_still_retained(object, state, live_objects));
    fields::resolve_images(assignment, &mut desired, live_objects).map_err(Rejection::Invalid)?;
    let is_applied = assignment.applied_hash() == Some(&desired.hash);
    if desired.is_rollback {
        desired.objects.retain(|target| !is_replaced_job(&target.object, state, live_objects));
    }
    for target in &mut desired.objects {
        target.replicas = (environment.replicas_path)(&target.object);
        pins::keep_live_pins(assignment, target, live_objects);
        if assignment.returns_to_earlier_state() {
            preserve::keep_additions(target, live_objects);
        }
        if is_applied && let Some(live) = &live_objects.value(&target.object) {
            target.leave_replicas_to_autoscaler(live);
        }
    }
    policy::validate_manifests(&desired, rollout).map_err(Rejection::Invalid)?;
    state.recover_inventory(&images::field_manager_name(rollout), |object| live_objects.get(object));
    Ok(desired)
}

/// Returns true if another rollout lists the object, or has applied it and still has an assignment. The label is
/// needed because an assignment does not list the objects of earlier revisions.
fn belongs_to_other_rollout(
    assignment: &Assignment,
    object: &ObjectRef,
    live: Option<&Value>,
    neighbors: &dyn Neighbors,
) -> bool {
    let owner = live.and_then(|live| live["metadata"]["labels"][ROLLOUT_LABEL].as_str());
    owner.is_some_and(|owner| owner != assignment.spec.rollout.name && neighbors.has_assignment(owner))
        || neighbors.lists(assignment, object)
}

/// Returns true for a Job that the rollout has replaced. Restoring it would run an older migration again.
fn is_replaced_job(object: &ObjectRef, state: &ManifestState, live_objects: &LiveObjects) -> bool {
    let is_replacement = |live: Value| {
        allows_replacement(&live) && state.saved(object).is_some_and(|saved| saved.uid != Some(uid(&live)))
    };
    is_job(object) && live_objects.value(object).is_some_and(is_replacement)
}

/// The changes that bring the objects in sync, in the order of the fields.
///
/// An update prunes only once its objects are ready, with [`plan_prunes`].
#[derive(Debug, Default)]
pub struct Plan {
    /// In a rollback, the admission and aggregation objects, which could reject the writes.
    pub first_prunes: Vec<Prune>,
    /// The objects to create, update or replace.
    pub writes: Vec<DesiredObject>,
    /// In a rollback, the other objects that the rejected revision added.
    pub last_prunes: Vec<Prune>,
}

/// Plans an update, a repair or a rollback. `pending` are the objects whose dry run failed for lack of another object.
pub fn plan_changes(diff: &ManifestDiff<'_>, pending: &[PendingObject], neighbors: &dyn Neighbors) -> Plan {
    let desired = diff.desired;
    // Apply only the dependencies of pending objects. The rest is retried once those have taken effect.
    let mut writes = if pending.is_empty() || desired.is_rollback {
        desired.objects.clone()
    } else {
        staged::first_stage(&desired.objects, pending)
    };
    writes.retain(|target| !diff.is_object_in_sync(target));
    order::sort_for_apply(&mut writes, |target| target.object.clone());
    let prunes = if desired.is_rollback { plan_prunes(diff, &prune::InUse::new(), neighbors) } else { Vec::new() };
    let (first_prunes, last_prunes) = prunes.into_iter().partition(|prune| order::is_applied_last(&prune.object));
    Plan { first_prunes, writes, last_prunes }
}

/// Returns a Job among `replacements` that an update must let finish, because no rollback can resume it. The wait ends one
/// progress deadline after the Job's start. `now` is in Unix seconds.
pub fn find_running_job<'a>(diff: &ManifestDiff<'_>, replacements: &'a [ObjectRef], now: i64) -> Option<&'a ObjectRef> {
    let is_awaited = |object: &&ObjectRef| {
        let Some(live) = diff.live_objects.value(object) else { return false };
        let started_at = Time::deserialize(&live["status"]["startTime"]).map_or(0, |time| time.0.as_second());
        prune::is_running(object, &live) && now < started_at.saturating_add(diff.assignment.spec.deadline_seconds)
    };
    replacements.iter().find(is_awaited)
}
