//! Determines which objects a rollout hands over to other rollouts on a member (rule 7).
//!
//! An object is *wanted* if this rollout's spec lacks it, and the spec of another rollout has it for that member. It is *ceded*
//! once no run in progress has it either. A handover changes no value, so it waits for no run: if two rollouts swap objects,
//! neither run could start before the other had released its claim.

use std::collections::{BTreeMap, BTreeSet};

use crds::{HANDOVER_API_LEVEL, Intent, Payload, RolloutAssignmentSpec};

use super::claims::{ClaimAvailability, live_targets};
use crate::common::MemberName;
use crate::model::{Claims, Inputs, Rollout, RolloutState, Target, targets};

/// Returns the objects that members may still have from a rollout although its spec lacks them. `claimed` has the objects
/// that it holds a claim on in any member.
pub fn dropped_targets<'a>(
    rollout: &Rollout,
    state: &RolloutState,
    claimed: impl IntoIterator<Item = &'a Target>,
) -> BTreeSet<Target> {
    if rollout.payload.as_ref().is_none_or(|payload| payload.content.manifests().is_none()) {
        return BTreeSet::new();
    }
    let desired = BTreeSet::from_iter(targets(rollout));
    let claimed = claimed.into_iter().filter(|target| !desired.contains(target)).cloned();
    claimed.chain(live_targets(state).into_iter().filter(|target| !desired.contains(target))).collect()
}

/// Returns the objects that the rollout has given up on a member, or is giving up.
pub(crate) fn ceded_objects<'a>(name: &MemberName, state: &RolloutState, inputs: &'a Inputs) -> BTreeSet<&'a Target> {
    let mut wanted = inputs.wanted_elsewhere(name);
    wanted.retain(|target| can_hand_over(name, inputs) && !is_in_progress(target, state));
    wanted
}

/// Like [`ClaimAvailability::for_targets`], without the objects that are ceded on each member.
pub(crate) fn find_availability(
    rollout: &Rollout,
    targets: &[Target],
    members: &[MemberName],
    claims: &Claims,
    state: &RolloutState,
    inputs: &Inputs,
) -> ClaimAvailability {
    if !inputs.claims.recipients.iter().any(|one| targets.iter().any(|target| one.objects.contains(target))) {
        return ClaimAvailability::for_targets(rollout, targets, members, claims);
    }
    let mut groups = BTreeMap::<_, Vec<MemberName>>::new();
    for name in members {
        groups.entry(ceded_objects(name, state, inputs)).or_default().push(name.clone());
    }
    let mut all = ClaimAvailability::default();
    for (ceded, members) in groups {
        let needed: Vec<Target> = targets.iter().filter(|target| !ceded.contains(target)).cloned().collect();
        let ClaimAvailability { free, contested } = ClaimAvailability::for_targets(rollout, &needed, &members, claims);
        all.free.extend(free);
        for (holder, members) in contested {
            all.contested.entry(holder).or_default().extend(members);
        }
    }
    all
}

/// Returns the objects that an assignment hands over.
pub(crate) fn listed_objects(spec: &RolloutAssignmentSpec) -> BTreeSet<Target> {
    let listed = spec.manifests.iter().flat_map(|manifests| &manifests.hand_over);
    listed.filter_map(|text| Target::try_from(text.clone()).ok()).collect()
}

/// Returns the objects that a member's agent has confirmed to have handed over.
pub(crate) fn confirmed_objects(name: &MemberName, inputs: &Inputs) -> BTreeSet<Target> {
    match inputs.report(name) {
        Some((spec, report)) if report.workload.as_ref().is_some_and(|one| one.has_handed_over) => listed_objects(spec),
        _ => BTreeSet::new(),
    }
}

/// Returns the objects that `spec` must hand over if it is the member's next assignment.
pub(crate) fn objects_to_hand_over(
    spec: &RolloutAssignmentSpec,
    state: &RolloutState,
    inputs: &Inputs,
) -> BTreeSet<Target> {
    let name = &MemberName::from(&spec.member);
    if spec.manifests.as_ref().is_none_or(|manifests| manifests.fields.is_some()) || !can_hand_over(name, inputs) {
        return BTreeSet::new();
    }
    let payload = payload_of(&spec.revision, state).filter(|_| spec.intent != Intent::Rollback);
    let is_assigned = |target: &Target| payload.is_some_and(|payload| contains(payload, target));
    let confirmed = confirmed_objects(name, inputs);
    let mut objects = inputs.assignments.get(name).map(listed_objects).unwrap_or_default();
    // An agent forgets what it has handed over, so only a payload with the object could make it take the object back.
    objects.retain(|target| {
        if is_assigned(target) { !is_needed_again(target, name, state, inputs) } else { !confirmed.contains(target) }
    });
    for target in inputs.wanted_elsewhere(name) {
        let is_held = inputs.claims.holds_all(&state.header.uid, name, std::slice::from_ref(target));
        let is_listed = if is_held && spec.intent == Intent::Apply && !is_assigned(target) {
            // The update would delete the object.
            true
        } else if is_in_progress(target, state) {
            false
        } else if is_held {
            !has_open_update(target, name, state)
        } else {
            is_assigned(target)
        };
        if is_listed {
            objects.insert(target.clone());
        }
    }
    // A deleted rollout has no spec that says what has moved, and takes no more claims for its fallback.
    if let Some(payload) = payload.filter(|_| state.header.deleting) {
        let is_held = |target: &Target| inputs.claims.holds_all(&state.header.uid, name, std::slice::from_ref(target));
        objects.extend(payload.objects().iter().map(Target::of_object).filter(|target| !is_held(target)));
    }
    objects
}

/// Returns whether the rollout needs an object again that it has handed over, and no other rollout holds it.
pub(crate) fn is_needed_again(target: &Target, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
    let desired = inputs.desired.rollout().and_then(|rollout| rollout.payload.as_ref());
    (desired.is_some_and(|payload| contains(&payload.content, target)) || is_in_progress(target, state))
        && inputs.claims.holder(name, target).is_none_or(|claim| claim.uid == state.header.uid)
}

/// Returns whether a member's agent would understand a handover. An older one would ignore it, and prune the object.
fn can_hand_over(name: &MemberName, inputs: &Inputs) -> bool {
    inputs.members.get(name).is_some_and(|info| info.api_level >= HANDOVER_API_LEVEL)
}

/// Returns whether a revision that has yet to be accepted is being rolled out with the object.
fn is_in_progress(target: &Target, state: &RolloutState) -> bool {
    state.runs.iter().any(|run| run.is_candidate() && contains(&run.payload, target))
}

/// Returns whether a member may run the object at a revision without a verdict, or at a rejected one. A rollback must
/// still be able to restore it.
fn has_open_update(target: &Target, name: &MemberName, state: &RolloutState) -> bool {
    let revisions = state.members.get(name).into_iter().flat_map(|record| record.content.revisions());
    let mut untrusted = revisions.filter(|revision| state.revision_phase(revision).is_untrusted());
    untrusted.any(|revision| payload_of(revision, state).is_none_or(|payload| contains(payload, target)))
}

fn payload_of<'a>(revision: &crds::Revision, state: &'a RolloutState) -> Option<&'a Payload> {
    state.history.payloads.get(revision)
}

fn contains(payload: &Payload, target: &Target) -> bool {
    payload.objects().iter().any(|object| target.is(object))
}
