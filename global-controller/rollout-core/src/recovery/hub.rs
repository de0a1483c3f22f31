//! Detects a hub that was restored from an older backup, and a rollout that is missing from the hub (rule 43).

use crate::common::{TimeDelta, Timestamp};
use crate::model::{DesiredState, Header, HubInfo};

/// How long a missing rollout stays on hold. An hour lets an operator react to the alert. Without a
/// limit, the agents would keep correcting drift for a rollout that no user can edit or delete.
const MISSING_HOLD: TimeDelta = TimeDelta::from_hours(1);

/// Returns a description of the evidence if the rollout's object is in a state that only a hub restore can explain.
///
/// The evidence holds all rollouts, so no user may be able to produce it. The API server assigns the UID and the
/// generation, and increments the generation with every change to the spec.
///
/// The result is not meaningful while the hub watch is stale or before this leader has listed the hub, because the
/// cache may be outdated.
pub fn detect_hub_restore(header: &Header, desired: &DesiredState, hub: &HubInfo) -> Option<String> {
    // Once an operator has accepted a restored hub, what was seen before is no longer evidence.
    let seen = header.seen.as_ref().filter(|seen| seen.accepted == hub.accepted)?;
    let spec = hub.spec.as_ref()?;
    let generation = desired.generation();
    if generation < seen.generation {
        return Some(format!(
            "rollout {} has generation {generation} but previously had generation {}",
            header.name, seen.generation
        ));
    }
    // Another release of the controller may have other fields and defaults, and so another hash for the same spec.
    let is_comparable = generation == seen.generation && spec.release == seen.spec.release;
    (is_comparable && spec.hash != seen.spec.hash).then(|| {
        format!(
            "rollout {} has generation {generation} but previously had a different spec at that generation",
            header.name
        )
    })
}

/// Returns whether the rollout is absent from the hub although its deletion was not observed.
///
/// This alone is no evidence of a restore. Any user can cause it by removing the finalizer and deleting the rollout
/// while no controller is watching.
pub fn is_missing(header: &Header, hub: &HubInfo) -> bool {
    let was_seen = header.seen.as_ref().is_some_and(|seen| seen.accepted == hub.accepted);
    was_seen && hub.spec.is_none() && !header.deleting && !hub.finalizer_removed
}

/// Returns the time from which a missing rollout counts as deleted, or `None` if it is not on hold as missing.
pub(crate) fn missing_hold_end(header: &Header) -> Option<Timestamp> {
    header.missing_since.map(|since| since + MISSING_HOLD)
}
