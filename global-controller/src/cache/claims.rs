//! Computes the claims that a decision depends on, from the store mirror and the hub cache. A claim is a rollout's
//! exclusive right to change one object (a target) in one member.

use std::collections::BTreeSet;
use std::sync::Arc;

use rollout_core::{
    ClaimTable, Claims, Contender, Inputs, RetainedRejections, RetainedStates, Rollout, RolloutState, RunNumber,
    Timestamp, live_targets, reserved_by_older, targets,
};
use tokio::time::Instant;

use super::Caches;
use crate::cache::hub::HubRollout;
use crate::cache::mirror::Mirror;
use crate::common::keys;

impl Caches {
    /// For a rollout that has not started, adds the claims that are reserved for older unstarted rollouts, which are
    /// about to acquire them. If such a rollout is waiting for validation, also returns since when.
    pub fn add_reserved_claims(&self, inputs: Inputs, state: &RolloutState) -> (Inputs, Option<Instant>) {
        if state.header.runs_started != RunNumber::NONE {
            return (inputs, None);
        }
        let Some(rollout) = inputs.desired.rollout() else {
            return (inputs, None);
        };
        let others = self.competing_rollouts(rollout);
        let started: Vec<bool> = {
            let mirror = self.mirror.read();
            others
                .iter()
                .map(|other| {
                    other
                        .metadata
                        .uid
                        .as_ref()
                        // A rollout with unreadable claims must not lose its objects to a newer one.
                        .filter(|uid| mirror.unreadable.get(&keys::claims(uid)).is_none())
                        .and_then(|uid| mirror.runs_started(uid))
                        .is_some_and(|runs| runs > RunNumber::NONE)
                })
                .collect()
        };
        let older_unstarted = others.iter().zip(&started).filter(|(other, started)| {
            !**started
                && other.metadata.creation_timestamp.as_ref().map_or(Timestamp::EPOCH, Timestamp::from_time)
                    <= rollout.created_at
        });
        let unvalidated_since = older_unstarted.filter_map(|(other, _)| other.unvalidated_since()).max();
        let valid_rollouts = others.iter().map(|other| other.desired_with(&inputs.gates).rollout().map(AsRef::as_ref));
        let contenders: Vec<Contender<'_>> = valid_rollouts
            .zip(started)
            .filter_map(|(rollout, started)| Some(Contender { rollout: rollout?, started }))
            .collect();
        let reserved = reserved_by_older(rollout, &contenders, &inputs.members, &inputs.claims.held);
        (Inputs { claims: Claims { reserved, ..inputs.claims }, ..inputs }, unvalidated_since)
    }

    /// Returns the other valid or unvalidated rollouts on the hub that share a target with this one.
    fn competing_rollouts(&self, rollout: &Rollout) -> Vec<Arc<HubRollout>> {
        let targets = BTreeSet::from_iter(targets(rollout));
        let hub = self.hub.read();
        let others = hub.rollouts().filter(|(_, object)| {
            let is_other = object.metadata.uid.as_deref() != Some(rollout.uid.as_str());
            is_other
                && (object.desired().rollout().is_some() || object.unvalidated_since().is_some())
                && object.targets().iter().any(|target| targets.contains(target))
        });
        others.map(|(_, object)| Arc::clone(object)).collect()
    }
}

/// Returns the stored claims of a rollout, plus the claims of other rollouts on its targets. `hub` is the member
/// that represents the hub.
pub(crate) fn held_claims(mirror: &Mirror, uid: &str, rollout: Option<&Rollout>, hub: &str) -> ClaimTable {
    let mut targets = rollout.map(targets).unwrap_or_default();
    targets.extend(mirror.rollout(uid).map(|stored| live_targets(&stored.state)).unwrap_or_default());
    mirror.claims().table(uid, &targets, hub)
}

/// Returns what deleted rollouts of a rollout's targets have rejected.
pub(crate) fn retained_rejections(mirror: &Mirror, rollout: Option<&Rollout>) -> RetainedRejections {
    let rollout = rollout.filter(|_| !mirror.rejections.is_empty());
    rollout.map(|rollout| mirror.rejections.for_targets(&targets(rollout))).unwrap_or_default()
}

/// Returns the previous states that deleted rollouts left on a rollout's targets.
pub(crate) fn retained_states(mirror: &Mirror, state: &RolloutState, rollout: Option<&Rollout>) -> RetainedStates {
    if mirror.retained.is_empty() {
        return RetainedStates::default();
    }
    let Some(rollout) = rollout else { return RetainedStates::default() };
    mirror.retained.for_targets(&[targets(rollout), live_targets(state)].concat())
}
