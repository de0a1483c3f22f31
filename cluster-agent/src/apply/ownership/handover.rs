//! Hands over the objects that a rollout no longer manages (rule 87).

use std::collections::BTreeSet;

use crds::ObjectRef;
use field_ownership::handover::{KUBECTL_CLIENT, hand_over, mark_created_by_rollout};
use field_ownership::pod_canary::has_borrowed_fields;

use crate::apply::errors::Error;
use crate::apply::images::field_manager_name;
use crate::apply::pod_canary::{CanaryAction, CanaryTarget};
use crate::apply::snapshot::ManifestState;
use crate::apply::{ATTEMPT_LIMIT, Applier};
use crate::cluster::assignment::Assignment;
use crate::cluster::discovery::Kind;
use crate::cluster::objects::WriteMode;
use crate::cluster::{limits, objects};
use crate::common::logging::with_causes;

const FOREIGN_CANARY: &str =
    "it has a pod canary that this assignment did not start; the hand-over command rolls it back";

/// Whether the next rollout of an object may prune it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::apply) enum Origin {
    /// A rollout has created the object, which moves to another one.
    Created,
    /// The next rollout only adopts the object.
    Other,
}

impl Applier {
    /// Hands over all objects of a withdrawn assignment. Returns a message if the cluster refuses that for some of them,
    /// which must not block the deletion of the rollout.
    ///
    /// # Errors
    ///
    /// Fails if another attempt may succeed.
    pub async fn hand_over_all(&self, assignment: &Assignment, state: &ManifestState) -> Result<Option<String>, Error> {
        let mut objects: BTreeSet<ObjectRef> = state.objects().collect();
        for object in &state.retained {
            // The claims of a `StatefulSet` are only named, and have none of the rollout's fields.
            if !matches!(self.find_allowed_kind(object).await, Err(Error::NotAllowed(_))) {
                objects.insert(object.clone());
            }
        }
        objects.extend(assignment.spec.workload.iter().map(|workload| workload.object()));
        let mut failures = Vec::new();
        for object in objects.iter().filter(|object| !object.is_secret()) {
            let result = match self.find_withdrawn_kind(assignment, object).await {
                Ok(Some(kind)) => self.hand_over_object(assignment, object, &kind).await,
                found => found.map(drop),
            };
            match result {
                Err(error) if is_refusal(object, &error) => failures.push(format!("{object}: {}", with_causes(&error))),
                result => result?,
            }
        }
        Ok((!failures.is_empty()).then(|| failures.join("; ")))
    }

    async fn find_withdrawn_kind(&self, assignment: &Assignment, object: &ObjectRef) -> Result<Option<Kind>, Error> {
        match &assignment.spec.workload {
            Some(workload) if self.policy.check_images(workload).is_err() => Ok(None),
            Some(_) => Ok(self.kinds.find(&self.client, object).await?),
            None => self.find_target_kind(assignment, object).await,
        }
    }

    /// Removes the rollout's label and field ownership from an object, and changes no value.
    pub(in crate::apply) async fn hand_over_object(
        &self,
        assignment: &Assignment,
        object: &ObjectRef,
        kind: &Kind,
    ) -> Result<(), Error> {
        self.hand_over_with_origin(assignment, object, kind, Origin::Other).await
    }

    /// Like [`Self::hand_over_object`], and records for the next rollout where the object comes from.
    pub(in crate::apply) async fn hand_over_with_origin(
        &self,
        assignment: &Assignment,
        object: &ObjectRef,
        kind: &Kind,
        origin: Origin,
    ) -> Result<(), Error> {
        let manager = field_manager_name(&assignment.spec.rollout.name);
        for _ in 1..ATTEMPT_LIMIT {
            let target = CanaryTarget { assignment, object, kind, manager: &manager };
            match limits::hold_responses(self.try_hand_over(target, origin)).await {
                Err(error) if error.is_conflict() => {}
                result => return result,
            }
        }
        Err(Error::ObjectChanged(object.to_string()))
    }

    async fn try_hand_over(&self, target: CanaryTarget<'_>, origin: Origin) -> Result<(), Error> {
        let CanaryTarget { assignment, object, kind, manager } = target;
        let Some(mut live) = objects::read(&self.client, object, kind).await? else { return Ok(()) };
        if has_borrowed_fields(&live) {
            // Suppose the member was deleted during a canary of v2, and registered again. Giving the fields back would take all
            // pods to v2, which may be rejected by now.
            let has_written = assignment.status.iter().any(|status| !status.change_log.entries.is_empty());
            if assignment.spec.previous.is_none() && !has_written {
                return Err(Error::NotAllowed(FOREIGN_CANARY.to_owned()));
            }
            // The hub rolls a canary back before it withdraws it, so this is one whose promotion never arrived.
            match Box::pin(self.sync_canary(target, CanaryAction::Sync)).await {
                // The canary belongs to the rollout that has replaced this one.
                Err(Error::Superseded(_)) => return Ok(()),
                changed => live = changed?.unwrap_or(live),
            }
        }
        let mut next = hand_over(&live, manager);
        if origin == Origin::Created {
            mark_created_by_rollout(&mut next);
        }
        let patch = objects::patch_object(&self.client, object, kind, &live, &next, KUBECTL_CLIENT, WriteMode::Persist);
        self.with_lease(patch).await.map(drop)
    }
}

/// Returns true unless the error passes by itself. The aggregated API server of a kind that is not built in may never return.
fn is_refusal(object: &ObjectRef, error: &Error) -> bool {
    match error {
        Error::NotAllowed(_) => true,
        Error::Cluster(error) => !error.is_overload() || (error.may_persist() && object.group().contains('.')),
        _ => false,
    }
}
