//! Other rollouts that want objects which this rollout's spec has dropped (rule 7).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;

use crate::common::{MemberName, RolloutName};
use crate::model::{Rollout, Target};

/// A rollout whose spec contains objects that are moving to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Recipient {
    /// The rollout's `metadata.name`.
    pub rollout: RolloutName,
    /// The objects in its spec that are among the [dropped ones](crate::dropped_targets).
    pub objects: BTreeSet<Target>,
    /// Its spec, or `None` if that is invalid. It then counts as selecting every member, so that a typo deletes nothing.
    #[serde(skip)]
    pub spec: Option<Arc<Rollout>>,
}

impl Recipient {
    /// Returns the objects that the rollout wants in a member.
    pub(crate) fn wanted_in(&self, member: &MemberName, labels: &BTreeMap<String, String>) -> Vec<&Target> {
        let Some(spec) = &self.spec else { return self.objects.iter().collect() };
        if !spec.targets.contains(member) && !spec.matches(member, labels) {
            return Vec::new();
        }
        let payload = spec.payload.as_ref().map(|payload| &payload.content).filter(|one| !one.variants.is_empty());
        // A member that matches no variant keeps the rollout from starting. Which objects it would get is unknown.
        match payload.and_then(|payload| Some(payload.objects_in(payload.variant_for(member, labels)?))) {
            Some(objects) => self.objects.iter().filter(|target| objects.clone().any(|one| target.is(one))).collect(),
            None => self.objects.iter().collect(),
        }
    }
}
