//! Acquires and releases claims. A [`Claim`](crate::model::Claim) gives one rollout the exclusive right to change an
//! object in a member.
//!
//! A claim is taken before a member gets any assignment, and is held until the member has forgotten the rollout or
//! dropped the object. The commands are added to the [`Draft`], the decision under construction.

use std::collections::{BTreeMap, BTreeSet};

use crds::Intent;

use super::draft::Draft;
use crate::common::{MemberName, RolloutName, RunNumber};
use crate::model::{
    Claims, Command, EventKind, MemberPhase, Rollout, RolloutState, RunPhase, Target, claim_of, targets, targets_of,
};
use crate::planning::handover::find_availability;
use crate::waiting::WaitingOn;

/// The maximum number of conflicting rollouts that get an Event and are recorded. Others appear only in the status.
const MAX_REPORTED_CONFLICTS: usize = 16;

/// Takes the free claims of the spec and of the live runs. Returns the `selected` members that the newest of those runs
/// cannot update. A conflict over an object of any other revision removes no member from the plan, because others would
/// move up in it.
pub(super) fn acquire_claims(
    draft: &mut Draft<'_>,
    rollout: &Rollout,
    selected: &[MemberName],
) -> BTreeSet<MemberName> {
    let state = &draft.state;
    let newest = state.live_runs().next_back().or(state.run()).map(|run| targets_of(&run.payload)).unwrap_or_default();
    let desired = targets(rollout);
    let mut target_sets: Vec<Vec<Target>> = state.live_runs().map(|run| targets_of(&run.payload)).collect();
    target_sets.extend([newest.clone(), desired.clone()]);
    target_sets.sort();
    target_sets.dedup();
    // The sets can overlap, so each one must see the claims that were taken for those before it.
    let mut claims = draft.inputs.claims.clone();
    let mut contested = BTreeSet::new();
    for targets in target_sets {
        let availability = find_availability(rollout, &targets, selected, &claims, &draft.state, draft.inputs);
        if targets == newest {
            contested = availability.contested.values().flatten().cloned().collect();
        }
        if targets == desired {
            emit_conflict_event(draft, &availability.contested);
        }
        for (members, targets) in availability.free {
            claims.held.claim(&members, &targets, &claim_of(rollout));
            draft.push_command(Command::Claim { members, targets, claim: claim_of(rollout) });
        }
    }
    contested
}

/// Emits an Event if other rollouts' claims exclude members from this rollout. Each conflicting rollout is reported
/// only once.
fn emit_conflict_event(draft: &mut Draft<'_>, contested: &BTreeMap<RolloutName, Vec<MemberName>>) {
    let mut new_conflicts: BTreeMap<RolloutName, Vec<MemberName>> = contested
        .iter()
        .take(MAX_REPORTED_CONFLICTS)
        .map(|(holder, members)| (holder.clone(), members.clone()))
        .collect();
    let reported = new_conflicts.keys().cloned().collect();
    let already_reported = std::mem::replace(&mut draft.state.header.contested_with, reported);
    new_conflicts.retain(|holder, _| !already_reported.contains(holder));
    if !new_conflicts.is_empty() {
        let waiting_reason = WaitingOn::Conflicted { holders: new_conflicts };
        let message = waiting_reason.message_with_steps(&draft.state.header.name, draft.inputs);
        draft.emit_event(EventKind::Warning, waiting_reason.reason(), &message);
    }
}

/// Releases claims that are no longer needed: on deselected members that have forgotten the rollout, and on objects
/// that the accepted revision dropped.
pub(super) fn release_unneeded_claims(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let has_forgotten = draft.commands.iter().any(|command| matches!(command, Command::Forget { .. }));
    // Between full decisions, a claim becomes unneeded only when its member is forgotten.
    if (draft.is_incremental && !has_forgotten) || draft.needs_replan || inputs.hub.restored.is_some() {
        return;
    }
    // A rollout without a run has assigned nothing, so it must not keep other rollouts waiting.
    if draft.state.header.runs_started == RunNumber::NONE && inputs.hub_fresh {
        return release_claims(draft, |_, _| true, |_| true);
    }
    let Some(rollout) = inputs.desired.rollout() else { return };
    let is_selected = |member: &MemberName| inputs.members.contains_key(member) && inputs.is_selected(member);
    release_claims(draft, |state, member| !state.members.contains_key(member) && !is_selected(member), |_| true);
    if let Some(needed) = needed_targets(&draft.state, rollout) {
        // An object that awaits its deferred deletion can still move, which only its claim would reveal.
        let has_deferred = |member: &MemberName| {
            inputs
                .reports
                .get(member)
                .and_then(|one| one.workload.as_ref())
                .is_some_and(|one| one.has_deferred_deletions)
        };
        release_claims(
            draft,
            |state, member| has_converged(state, member) && !has_deferred(member),
            |target| !needed.contains(target),
        );
    }
}

/// Returns whether the rollout holds a claim on an object that the accepted revision no longer contains. An agent's
/// report can then be enough to release the claim, so the next decision cannot be incremental.
pub(super) fn holds_claim_on_dropped_object(draft: &Draft<'_>, rollout: &Rollout) -> bool {
    let mut held = draft.inputs.claims.held_by(&draft.state.header.uid).flat_map(|(_, targets)| targets);
    needed_targets(&draft.state, rollout).is_some_and(|needed| held.any(|target| !needed.contains(target)))
}

/// Returns the objects of the accepted and the desired revision. Returns `None` while a run is in progress or after a
/// rollback, because members may roll back to objects of any earlier revision.
fn needed_targets(state: &RolloutState, rollout: &Rollout) -> Option<BTreeSet<Target>> {
    let run = state.run().filter(|run| run.phase == RunPhase::Succeeded)?;
    Some(targets_of(&run.payload).into_iter().chain(targets(rollout)).collect())
}

/// Returns whether a member has no objects of an earlier revision: it is healthy at the latest revision and cannot roll
/// back, or it never had an assignment.
fn has_converged(state: &RolloutState, member: &MemberName) -> bool {
    let is_healthy = matches!(state.phase_of(member), MemberPhase::Healthy { .. });
    state.members.get(member).is_none_or(|record| is_healthy && !state.is_updated(record))
}

/// Releases the claims of a deleted rollout on members whose withdrawal is committed or that have nothing to withdraw.
/// A member that still has to roll back keeps its claims, because its rollback would conflict with the next holder.
pub(super) fn release_claims_after_deletion(draft: &mut Draft<'_>) {
    if !draft.state.header.finalizer_released {
        return;
    }
    let is_withdrawn = |name: &MemberName| {
        let is_committed =
            draft.inputs.assignments.get(name).is_some_and(|assignment| assignment.intent == Intent::Withdraw);
        draft.state.phase_of(name) == MemberPhase::Withdrawing && is_committed
    };
    let retained_members: BTreeSet<MemberName> =
        draft.state.members.keys().filter(|name| !is_withdrawn(name)).cloned().collect();
    release_claims(draft, |_, member| !retained_members.contains(member), |_| true);
}

/// Releases the rollout's claims on the objects that match `on_target` in the members that match `in_member`.
pub(super) fn release_claims(
    draft: &mut Draft<'_>,
    in_member: impl Fn(&RolloutState, &MemberName) -> bool,
    on_target: impl Fn(&Target) -> bool,
) {
    // Several phases may release the same claim.
    let is_release = |command: &&Command| matches!(command, Command::Release { .. });
    let releases: Vec<Command> = draft.commands.iter().filter(is_release).cloned().collect();
    let remaining = Claims { held: draft.inputs.claims.held.after(&releases), ..Claims::default() };
    let uid = draft.state.header.uid.clone();
    for (mut members, mut targets) in remaining.held_by(&uid) {
        targets.retain(|target| on_target(target));
        members.retain(|member| !targets.is_empty() && in_member(&draft.state, member));
        if !members.is_empty() {
            let members = members.into_iter().cloned().collect();
            let targets = targets.into_iter().cloned().collect();
            draft.push_command(Command::Release { members, targets });
        }
    }
}
