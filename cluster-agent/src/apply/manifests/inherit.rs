//! Finds the snapshot that a rollout inherits from a deleted one (rule 51), and reports to the hub what an observation means
//! for the previous state.

use crds::{Intent, ObjectRef, WorkloadObservation};

use crate::apply::desired::DesiredObject;
use crate::apply::errors::Error;
use crate::apply::snapshot::{ManifestState, SavedObject, config_map};
use crate::apply::{Applier, SyncContext};
use crate::cluster::assignment::Assignment;
use crate::cluster::limits;
use crate::common::packed::PackedJson;

impl Applier {
    /// Returns the state that the assignment inherits, unless `own` already has the snapshot or the snapshot is lost.
    pub(super) async fn find_inherited_state(
        &self,
        assignment: &Assignment,
        own: &ManifestState,
    ) -> Result<Option<ManifestState>, Error> {
        let rollout = &assignment.spec.rollout;
        let Some((inherited, id)) = assignment.spec.inherited.as_ref().zip(assignment.snapshot_id()) else {
            return Ok(None);
        };
        if own.rollout_uid == rollout.uid && own.snapshot(id).is_some() {
            return Ok(None);
        }
        for deleted in &inherited.rollouts {
            if let Some(state) = self.state_store.read_deleted(deleted).await?
                && state.snapshot(id).is_some()
            {
                return Ok(Some(state.into_inherited(&rollout.uid, id, &inherited.scopes)));
            }
        }
        // The state is written before any change, so the deleted rollout changed nothing.
        Ok((!inherited.applied).then(|| ManifestState::default().into_inherited(&rollout.uid, id, &inherited.scopes)))
    }

    /// Keeps the state of a deleted rollout of the same name for its successor, unless the assignment is that successor.
    pub(super) async fn displace_foreign_state(
        &self,
        assignment: &Assignment,
        stored: &ManifestState,
    ) -> Result<(), Error> {
        let rollout = &assignment.spec.rollout;
        let mut predecessors = assignment.spec.inherited.iter().flat_map(|origin| &origin.rollouts);
        let is_own = [rollout.uid.as_str(), ""].contains(&stored.rollout_uid.as_str())
            || predecessors.any(|deleted| deleted.uid == stored.rollout_uid);
        if is_own || stored.snapshot.is_none() {
            return Ok(());
        }
        self.check_lease()?;
        match limits::hold_responses(self.state_store.displace(&rollout.name, stored)).await {
            Err(config_map::Error::Cluster(error)) => Err(error.into()),
            // The state was stored before, so it fits.
            Ok(()) | Err(config_map::Error::TooLarge) => Ok(()),
        }
    }

    /// Updates the inherited objects that the rollout has not listed. It may list them now, or another rollout may.
    pub(super) fn update_unlisted(&self, assignment: &Assignment, state: &mut ManifestState) {
        let listed: Vec<ObjectRef> = assignment.references().collect();
        state.unlisted.retain(|object| !listed.iter().any(|other| other.is_same(object)));
        state.forget_unlisted(|object| self.cache.is_referenced_except_by(&assignment.own_uids(), object));
    }
}

impl SyncContext<'_> {
    /// Adds the facts about the previous state to the observation of an `Observe` assignment.
    pub(super) fn describe_previous_state(&self, observed: &mut WorkloadObservation) {
        if self.assignment.spec.intent != Intent::Observe {
            return;
        }
        let snapshot = self.assignment.snapshot_id().and_then(|id| self.stored.state.snapshot(id));
        observed.inherits_previous =
            self.assignment.spec.inherited.is_some() && snapshot.is_some_and(|snapshot| !snapshot.objects.is_empty());
        let current = self.diff().capture_current();
        let mut targets = self.desired.objects.iter().zip(&current);
        // A revision that changes only hooks differs from the one that this rollout applied before.
        let has_new_hooks = self.has_pending_hooks() && !self.stored.state.inventory.is_empty();
        observed.matches_payload = !has_new_hooks
            && self.transition.finals.is_empty()
            && self.desired.to_prune.is_empty()
            && targets.all(|(target, saved)| self.has_desired_values(target, saved));
    }

    /// Returns true if an apply would change only the ownership of the object's fields.
    fn has_desired_values(&self, target: &DesiredObject, current: &SavedObject) -> bool {
        let Some(predicted) = self.dry_runs.predicted.get(&target.object) else {
            return self.diff().is_object_in_sync(target);
        };
        let adoption = self.dry_runs.adoptions.get(&target.object);
        adoption.is_none_or(|adoption| adoption.without_stale_fields.is_none())
            && current.fields == Some(PackedJson::new(current.set.unpack().project(&predicted.unpack())))
    }
}
