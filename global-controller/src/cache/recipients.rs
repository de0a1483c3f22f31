//! Finds the rollouts that the objects which a rollout has dropped are moving to (rule 7).

use std::collections::BTreeSet;

use rollout_core::{Inputs, Recipient, RolloutState, dropped_targets};
use tokio::time::Instant;

use super::Caches;

impl Caches {
    /// Sets the recipients in `inputs`. If one that wants a claimed object is waiting for validation, returns since when. Which
    /// members it selects is unknown until then.
    pub(super) fn add_recipients(&self, inputs: &mut Inputs, state: &RolloutState) -> Option<Instant> {
        let rollout = inputs.desired.rollout()?;
        let (dropped, claimed) = {
            let mirror = self.mirror.read();
            let claimed = || mirror.claims().targets_of(&rollout.uid);
            let dropped = dropped_targets(rollout, state, claimed());
            let claimed: BTreeSet<_> = claimed().filter(|target| dropped.contains(target)).cloned().collect();
            (dropped, claimed)
        };
        let hub = self.hub.read();
        let names: BTreeSet<&str> = dropped.iter().flat_map(|target| hub.rollouts_with(target)).collect();
        let mut unvalidated_since = None;
        for name in names.into_iter().filter(|name| *name != rollout.name.as_str()) {
            let Some(other) = hub.rollout(name).filter(|other| !other.desired().is_deleted()) else { continue };
            let objects: BTreeSet<_> = other.targets().into_iter().filter(|target| dropped.contains(target)).collect();
            if !objects.is_disjoint(&claimed) {
                unvalidated_since = unvalidated_since.max(other.unvalidated_since());
            }
            let spec = other.desired().rollout().cloned();
            inputs.claims.recipients.push(Recipient { rollout: name.into(), objects, spec });
        }
        unvalidated_since
    }
}
