//! Hands over the objects that have moved to other rollouts, and notes those that this rollout receives (rule 7).

use std::collections::BTreeSet;

use crds::{Intent, ObjectRef};
use field_ownership::handover::was_created_by_rollout;

use super::read::RolloutObjects;
use crate::apply::errors::{Error, SyncError};
use crate::apply::ownership::handover::Origin;
use crate::apply::{Applier, SyncResult};
use crate::cluster::assignment::Assignment;

impl Applier {
    /// Runs the next step of a manifest assignment that is not withdrawn. The objects must have been read before the
    /// assignment.
    pub async fn sync_with_moves(
        &self,
        assignment: &Assignment,
        mut objects: RolloutObjects,
    ) -> Result<SyncResult, Error> {
        // A damaged assignment or an unreadable state must not pass for a finished handover.
        let may_move = assignment.is_intact && objects.rejection.is_none();
        if may_move {
            match Box::pin(self.sync_moves(assignment, &mut objects)).await {
                Ok(()) => {}
                Err(SyncError::Rejected(rejection)) => return Ok(self.reject(assignment, None, &rejection)),
                Err(SyncError::Failed(error)) => return Err(error),
            }
        }
        let mut result = Box::pin(self.sync_manifests(assignment, objects)).await?;
        if let Some(observed) = &mut result.assessment.workload {
            let has_moves = assignment.spec.manifests.as_ref().is_some_and(|all| !all.hand_over.is_empty());
            observed.has_handed_over = may_move && has_moves;
        }
        Ok(result)
    }

    /// Settles the moves before anything else. They change no value, and another rollout waits for them, so they happen with any
    /// intent and in any state of health.
    async fn sync_moves(&self, assignment: &Assignment, objects: &mut RolloutObjects) -> Result<(), SyncError> {
        let state = &mut objects.stored.state;
        let known = state.objects().chain(state.retained.iter().cloned());
        let moved: BTreeSet<ObjectRef> = known.filter(|object| assignment.hands_over(object)).collect();
        let mut is_changed = !moved.is_empty();
        for object in &moved {
            let live = objects.live_objects.get(object);
            let is_own = live.is_some_and(|live| state.is_created(object, &live.uid) || state.is_received(&live.uid));
            let origin = if is_own { Origin::Created } else { Origin::Other };
            Box::pin(self.hand_over_moved(assignment, object, origin)).await?;
            state.forget(object);
        }
        if assignment.effective_intent() == Intent::Apply {
            // The first apply replaces the managed fields that record who created the object.
            for object in assignment.references().filter(|object| !assignment.hands_over(object)) {
                if state.entry(&object).is_none()
                    && let Some(live) = objects.live_objects.get(&object)
                    && was_created_by_rollout(&live.value.unpack())
                {
                    is_changed |= state.received.insert(live.uid.clone());
                }
            }
        }
        if is_changed {
            self.check_fence(assignment).await?;
            self.check_lease()?;
            self.save_stored(&mut objects.stored).await?;
        }
        Ok(())
    }

    async fn hand_over_moved(
        &self,
        assignment: &Assignment,
        object: &ObjectRef,
        origin: Origin,
    ) -> Result<(), SyncError> {
        // The agent never reads a Secret, and owns no field of one.
        if object.is_secret() {
            return Ok(());
        }
        let hand_over = async {
            let Some(kind) = self.find_allowed_kind(object).await? else { return Ok::<_, Error>(()) };
            self.check_fence(assignment).await?;
            self.hand_over_with_origin(assignment, object, &kind, origin).await
        };
        hand_over.await.map_err(|error| SyncError::classify(object, error))
    }
}
