//! Reads the stored state and the live objects of a manifest rollout.

use crds::{Intent, ObjectRef, RolloutAssignmentSpec};
use futures::{StreamExt as _, stream};

use super::unreadable::classify_read_error;
use crate::apply::diff::completed_jobs::is_job;
use crate::apply::errors::{Error, Rejection, SyncError};
use crate::apply::helm_release::footprint_before_takeover;
use crate::apply::snapshot::config_map::StoredState;
use crate::apply::snapshot::{MAX_REFERENCES, ManifestState};
use crate::apply::{Applier, MAX_CONCURRENCY, UnreadableObject};
use crate::cluster::assignment::{Assignment, FinishedJob};
use crate::cluster::chunks::Head;
use crate::cluster::{self, claims, limits, objects, watch_scopes};
use crate::health::footprint::Footprint;
use crate::health::live_objects::{LiveObject, LiveObjects};

/// The stored state and live objects of a rollout, as read for one reconcile.
#[derive(Debug, Default)]
pub struct RolloutObjects {
    pub(super) stored: StoredState,
    /// True if the state was just taken over from a deleted rollout, and is not stored as this rollout's yet.
    pub(super) is_inherited: bool,
    pub(super) live_objects: LiveObjects,
    /// The reason that an object could not be read.
    pub(super) rejection: Option<Rejection>,
    /// Objects that cannot be read because their conversion webhook or aggregated API is down.
    pub(super) unreadable_objects: Vec<UnreadableObject>,
    /// Objects that appear only in the stored state and that the agent may no longer read.
    pub(super) forbidden_objects: Vec<ObjectRef>,
    /// Jobs that have finished and been deleted.
    pub finished_jobs: Vec<FinishedJob>,
}

impl RolloutObjects {
    /// Returns the stored state.
    pub fn state(&self) -> &ManifestState {
        &self.stored.state
    }

    /// Returns what the live objects deploy.
    pub fn footprint(&self, assignment: &Assignment) -> Footprint {
        let mut footprint = footprint_before_takeover(assignment, &self.live_objects);
        for live in self.live_objects.0.iter().flat_map(|(_, live)| live) {
            footprint.add(&live.footprint);
        }
        footprint
    }
}

impl Applier {
    /// Reads the stored state of a withdrawn rollout.
    pub async fn read_stored_state(&self, state: Head) -> Result<RolloutObjects, Error> {
        Ok(RolloutObjects { stored: self.state_store.load(state).await?, ..RolloutObjects::default() })
    }

    /// Marks the stored state as retained if the withdrawal asks for that, or if the state is from a deleted rollout of
    /// the same name whose withdrawal was replaced before it arrived. Call this before deleting the assignment.
    pub async fn retain_stored_state(
        &self,
        spec: &RolloutAssignmentSpec,
        rollout_objects: &mut RolloutObjects,
    ) -> Result<(), Error> {
        let stored = &mut rollout_objects.stored;
        if spec.retain_snapshot || ![spec.rollout.uid.as_str(), ""].contains(&stored.state.rollout_uid.as_str()) {
            self.check_lease()?;
            self.state_store.retain(&spec.rollout.name, stored).await?;
        }
        Ok(())
    }

    /// Deletes the stored state of a rollout whose assignment was withdrawn and deleted. State that is retained, or that
    /// a newer assignment has written since, is kept.
    pub async fn delete_stored_state(&self, spec: &RolloutAssignmentSpec, rollout_objects: &RolloutObjects) {
        let rollout = &spec.rollout.name;
        let stored = &rollout_objects.stored;
        if stored.is_retained() {
            return;
        }
        if let Err(error) = self.state_store.delete(stored).await {
            let location = self.state_store.location(rollout);
            tracing::error!(rollout, location, %error, "failed to delete the state of a withdrawn rollout; delete it manually");
        }
    }

    /// Reads the stored state and every past, current and desired object of a rollout. Each object is read in the API
    /// version in which it is applied.
    pub async fn read_objects(&self, assignment: &Assignment, state: Head) -> Result<RolloutObjects, Error> {
        let rollout = &assignment.spec.rollout.name;
        let mut rollout_objects = self.read_own_state(assignment, state).await?;
        let Some(objects) = objects_to_read(assignment, &rollout_objects.stored.state) else {
            let location = self.state_store.location(rollout);
            let message = format!("the assignment and {location} reference more than {MAX_REFERENCES} objects");
            return Ok(RolloutObjects { rejection: Some(Rejection::Invalid(message)), ..rollout_objects });
        };
        let reads: Vec<_> =
            objects.iter().map(|object| limits::hold_packed(self.read_object(assignment, object))).collect();
        let mut reads = stream::iter(reads).buffered(MAX_CONCURRENCY);
        for object in &objects {
            match reads.next().await.unwrap_or(Ok(None)) {
                Ok(live) => rollout_objects.live_objects.insert(object, live),
                Err(SyncError::Rejected(rejection)) if is_assigned(assignment, object) => {
                    return Ok(RolloutObjects { rejection: Some(rejection), ..rollout_objects });
                }
                // A permission can disappear together with its namespace. That must not block applying or rolling back
                // other objects.
                Err(SyncError::Rejected(rejection)) => {
                    if assignment.effective_intent() == Intent::Rollback
                        && rollout_objects.stored.state.has_saved(object)
                    {
                        let message = rejection.to_string();
                        let error =
                            cluster::Error::Status { operation: "read an object", code: 403, message, causes: vec![] };
                        rollout_objects.unreadable_objects.push((object.clone(), error));
                    }
                    rollout_objects.forbidden_objects.push(object.clone());
                }
                Err(SyncError::Failed(error)) => {
                    rollout_objects.unreadable_objects.push((object.clone(), classify_read_error(object, error)?));
                }
            }
        }
        let was_read = |item: &&ObjectRef| objects.iter().any(|other| other.is_same(item));
        for object in rollout_objects.stored.state.retained.iter().filter(|item| !was_read(item)) {
            match limits::hold_packed(self.read_object(assignment, object)).await {
                Ok(live) => rollout_objects.live_objects.insert(object, live),
                // The agent may list the claims of a pruned `StatefulSet` even if rollouts may not manage claims.
                Err(SyncError::Rejected(_)) if claims::is_deleted(&self.client, object).await => {}
                // An object that cannot be read may still exist.
                Err(SyncError::Rejected(_)) => rollout_objects.live_objects.insert_name(object),
                Err(SyncError::Failed(error)) => {
                    classify_read_error(object, error)?;
                    rollout_objects.live_objects.insert_name(object);
                }
            }
        }
        if rollout_objects.is_inherited {
            let RolloutObjects { stored, live_objects, unreadable_objects, .. } = &mut rollout_objects;
            let is_readable = |object: &ObjectRef| !unreadable_objects.iter().any(|(other, _)| other.is_same(object));
            stored.state.forget_changed(|object| is_readable(object).then(|| live_objects.value(object)));
        }
        self.update_unlisted(assignment, &mut rollout_objects.stored.state);
        rollout_objects.finished_jobs =
            self.find_finished_jobs(&rollout_objects.stored.state, &rollout_objects.live_objects).await?;
        Ok(rollout_objects)
    }

    /// Reads the stored state of the rollout, or the state that it inherits.
    async fn read_own_state(&self, assignment: &Assignment, head: Head) -> Result<RolloutObjects, Error> {
        let mut stored = self.state_store.load(head).await?;
        Box::pin(self.displace_foreign_state(assignment, &stored.state)).await?;
        let inherited = self.find_inherited_state(assignment, &stored.state).await?;
        let is_inherited = inherited.is_some();
        if let Some(state) = inherited {
            stored.state = state;
        }
        stored.state.reset_if_other_rollout(&assignment.spec.rollout.uid);
        Ok(RolloutObjects { stored, is_inherited, ..RolloutObjects::default() })
    }

    async fn read_object(&self, assignment: &Assignment, object: &ObjectRef) -> Result<Option<LiveObject>, SyncError> {
        let kind = self.find_target_kind(assignment, object).await.inspect_err(|_| watch_scopes::mark_unwatched())?;
        // Secrets are not watched either.
        let Some(kind) = kind.filter(|_| !object.is_secret()) else {
            watch_scopes::mark_unwatched();
            return Ok(None);
        };
        match objects::read(&self.client, object, &kind).await {
            Ok(None) => Ok(None),
            Ok(Some(value)) => Ok(Some(self.assess_object(assignment, object, &kind, value).await?)),
            Err(error) => Err(SyncError::classify(object, error.into())),
        }
    }

    /// Returns the applied Jobs that have been deleted and whose result is known from an Event. A Job that deletes
    /// itself immediately is never observed as finished.
    async fn find_finished_jobs(
        &self,
        state: &ManifestState,
        live_objects: &LiveObjects,
    ) -> Result<Vec<FinishedJob>, Error> {
        let mut finished = Vec::new();
        for entry in state.inventory.iter().filter(|entry| is_job(&entry.object)) {
            let is_deleted = live_objects.get(&entry.object).is_none();
            if !is_deleted || entry.manifest_hash.is_none() {
                continue;
            }
            let Some(uid) = entry.uid.as_deref() else {
                continue;
            };
            // Propagate errors: a failed lookup must not cause a Job to run twice.
            if let Some(failure) = self.inspector.cause_finder.find_job_result(&entry.object.namespace, uid).await? {
                finished.push(FinishedJob { object: entry.object.clone(), failure });
            }
        }
        Ok(finished)
    }
}

/// Returns true if the object is in the assignment's manifests, as opposed to an earlier revision.
fn is_assigned(assignment: &Assignment, object: &ObjectRef) -> bool {
    let mut references = assignment.references();
    assignment.effective_intent() != Intent::Rollback && references.any(|item| item.is_same(object))
}

/// Returns every past, current and desired object of an assignment, without duplicates, or `None` if there are too
/// many.
fn objects_to_read(assignment: &Assignment, state: &ManifestState) -> Option<Vec<ObjectRef>> {
    let snapshot = state.snapshot.as_ref().filter(|_| assignment.effective_intent() == Intent::Rollback);
    let saved = snapshot.into_iter().flat_map(|snapshot| &snapshot.objects).map(|saved| saved.object.clone());
    let manifests = assignment.references();
    let mut objects: Vec<ObjectRef> = Vec::new();
    let references: Vec<ObjectRef> = saved.chain(manifests).chain(state.objects()).collect();
    if references.len() + state.retained.len() > MAX_REFERENCES {
        return None;
    }
    for object in references {
        // Duplicate manifests are rejected later, during validation.
        if !objects.iter().any(|other| other.is_same(&object)) {
            objects.push(object);
        }
    }
    Some(objects)
}
