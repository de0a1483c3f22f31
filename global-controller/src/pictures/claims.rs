//! The claims that a decision depends on, from the pictures of store and hub.

use std::collections::BTreeSet;
use std::sync::Arc;

use rollout_core::{
    ClaimTable, Claims, Contender, Inputs, Rollout, RolloutState, Target, catch_up_targets, targets, wanted_by_older,
};

use super::Pictures;
use crate::hub::HubRollout;
use crate::mirror::Mirror;

impl Pictures {
    /// Uids of the rollouts on the hub that change one of these objects.
    pub fn rollouts_on(&self, targets: &BTreeSet<Target>) -> Vec<String> {
        if targets.is_empty() {
            return Vec::new();
        }
        let hub = self.hub();
        let concerned = hub.rollouts().filter(|(_, object)| object.targets().iter().any(|one| targets.contains(one)));
        concerned.filter_map(|(_, object)| object.metadata.uid.clone()).collect()
    }

    /// Completes the claims of a rollout that has not started by those that older ones, which have not started either,
    /// are about to take.
    pub fn with_older(&self, inputs: Inputs, state: &RolloutState) -> Inputs {
        let Some(rollout) = inputs.desired.rollout().filter(|_| state.header.runs_started == 0) else { return inputs };
        let others = self.others_on(rollout);
        let started: Vec<bool> = {
            let mirror = self.mirror();
            others
                .iter()
                .map(|other| {
                    other.metadata.uid.as_ref().and_then(|uid| mirror.runs_started(uid)).is_some_and(|runs| runs > 0)
                })
                .collect()
        };
        let present = others.iter().map(|other| other.desired().rollout().map(AsRef::as_ref));
        let contenders: Vec<Contender<'_>> = present
            .zip(started)
            .filter_map(|(rollout, started)| Some(Contender { rollout: rollout?, started }))
            .collect();
        let held = inputs.claims.held.clone();
        let wanted = wanted_by_older(rollout, &contenders, &inputs.members, &held);
        Inputs { claims: Claims { held, wanted }, ..inputs }
    }

    /// Other valid rollouts of the hub that change one of this one's objects.
    fn others_on(&self, rollout: &Rollout) -> Vec<Arc<HubRollout>> {
        let targets = targets(rollout);
        let hub = self.hub();
        let others = hub.rollouts().filter(|(_, object)| {
            let other = object.metadata.uid.as_deref() != Some(rollout.uid.as_str());
            other && object.desired().rollout().is_some() && object.targets().iter().any(|one| targets.contains(one))
        });
        others.map(|(_, object)| Arc::clone(object)).collect()
    }
}

/// The claims that the store has of a rollout, and everybody's on its targets.
pub(crate) fn held(mirror: &Mirror, uid: &str, rollout: Option<&Rollout>) -> ClaimTable {
    let mut targets = rollout.map(targets).unwrap_or_default();
    targets.extend(mirror.rollout(uid).map(|stored| catch_up_targets(&stored.state)).unwrap_or_default());
    mirror.claims().table(uid, &targets)
}
