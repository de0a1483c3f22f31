//! Enforces the analysis that policies require (rule 76). This phase also runs while the rollout is paused, invalid,
//! missing or being deleted.

use crds::Verdict;

use super::draft::Draft;
use super::{build_assignment, judge, reject};
use crate::action_checks::retry::inconclusive_members;
use crate::analysis::GateEvaluation;
use crate::analysis::required::{
    GRACE_PERIOD, Health, VerifiedMember, deadline, is_measured, verified_members, window_of,
};
use crate::common::format;
use crate::model::decision::EventKind;
use crate::progress::reports::member_problem;
use crate::{Cause, Inputs, MemberName, RolloutState, Timestamp, Verification, VerificationPhase};

/// Starts, passes and fails the analysis of each member.
pub(super) fn check_members(draft: &mut Draft<'_>) {
    sync_verifying(draft);
    if !draft.state.header.verifying || draft.has_more {
        return;
    }
    let state = draft.state.clone();
    let inputs = draft.inputs;
    // A stale or restored hub may lack a recent policy. A member that passed now would skip that policy's analysis.
    let may_pass = inputs.hub_fresh && inputs.hub.restored.is_none();
    let mut passed = Vec::new();
    for member in verified_members(&state, inputs) {
        let result = member.evaluate(&state, inputs);
        let is_pending = member.record.is_unverified();
        if draft.state.runs.iter().zip(&state.runs).any(|(run, before)| run.phase != before.phase) {
            break;
        } else if result.failure().is_some() {
            roll_back(draft, &member, result);
        } else if is_pending && may_pass && result.passes() {
            passed.extend(pass(draft, &member, &result).then_some((member.name, result.text)));
        } else if member.policies.is_empty() || (is_pending && is_covered_by_others(&member, inputs)) {
            draft.needs_replan |= may_pass && store(draft, member.name, None);
        } else if state.header.deleting && inputs.is_undeliverable(&state, member.name, member.record) {
            cancel_update(draft, member.name);
        } else if let Some((_, cause)) = deadline(&member, &state, inputs).filter(|(at, _)| *at <= inputs.now) {
            if state.header.deleting && !inputs.has_received_update(member.name, member.record) {
                cancel_update(draft, member.name);
            } else {
                roll_back(draft, &member, member.without_evidence(Some(Verdict::Fail), cause));
            }
        } else if let Some(phase) = next_phase(&member, inputs) {
            store(draft, member.name, Some(Verification { phase, since: inputs.now, ..member.verification.clone() }));
        }
    }
    if let Some((_, text)) = passed.first() {
        let names: Vec<&MemberName> = passed.iter().map(|(name, _)| *name).collect();
        let message = format!("Required analysis passed on {}: {text}", format::named_clusters(&names));
        draft.emit_event(EventKind::Normal, "PolicyAnalysisPassed", &message);
    }
}

/// Recomputes `header.verifying`, which spares other rollouts a scan of their members. If it gets set, a pause or rollback window
/// has just started, and the next decision measures members again.
pub(super) fn sync_verifying(draft: &mut Draft<'_>) {
    let has_policy = draft.inputs.hub.policies.0.iter().any(|policy| policy.analysis.is_some());
    if draft.state.header.verifying || !draft.is_incremental || has_policy {
        let state = &mut draft.state;
        let verifying = state.members.values().any(|record| is_measured(state, record));
        state.header.verifying = verifying;
    }
}

/// Replaces a member's verification. Returns `false` if the transaction is full.
fn store(draft: &mut Draft<'_>, name: &MemberName, verification: Option<Verification>) -> bool {
    let fits = draft.reserve_member(name);
    if fits && let Some(record) = draft.record_mut(name) {
        record.verification = verification.map(Box::new);
    }
    fits
}

fn next_phase(member: &VerifiedMember<'_>, inputs: &Inputs) -> Option<VerificationPhase> {
    use VerificationPhase::{Assigned, Measuring, Started, Unready};
    match (member.verification.phase, member.health(inputs)) {
        (Assigned | Started | Unready, Health::Serving) => Some(Measuring),
        (Assigned | Started, Health::Idle) => Some(Unready),
        _ if !inputs.has_received_update(member.name, member.record) => None,
        (Assigned, Health::Unhealthy) => Some(Started),
        (Assigned | Started, _) if member.verification.since + GRACE_PERIOD <= inputs.now => Some(Unready),
        _ => None,
    }
}

/// Rolls back one member whose update has not arrived or is a pod canary. This is not a failure (rules 77 and 89).
pub(super) fn cancel_update(draft: &mut Draft<'_>, name: &MemberName) {
    let Some(id) = draft.state.members.get(name).map(|record| record.run) else { return };
    if draft.reserve_member(name) {
        build_assignment::roll_back(draft, id, name);
        draft.needs_replan = true;
        let message = format!("Canceled the pending update of cluster {name}, which the rollout no longer manages");
        draft.emit_event(EventKind::Normal, "UpdateCanceled", &message);
    }
}

fn pass(draft: &mut Draft<'_>, member: &VerifiedMember<'_>, result: &GateEvaluation) -> bool {
    if !store(
        draft,
        member.name,
        Some(Verification { phase: VerificationPhase::Passed, ..member.verification.clone() }),
    ) {
        return false;
    }
    if let Some(run) = draft.state.find_run_mut(member.verification.run) {
        run.gating.pass_evidence.clone_from(&result.text);
        run.gating.passed_policies.extend(member.policies.iter().map(|policy| policy.name.clone()));
    }
    // The step may now end, and a member that has left may be withdrawn.
    draft.needs_replan = true;
    true
}

/// Returns whether a member has no pods, and others have passed its policies with the same content (rule 19).
fn is_covered_by_others(member: &VerifiedMember<'_>, inputs: &Inputs) -> bool {
    let run = member.run.filter(|run| run.payload.is_uniform());
    member.health(inputs) == Health::Idle
        && run.is_some_and(|run| member.policies.iter().all(|policy| run.gating.passed_policies.contains(&policy.name)))
}

/// Rejects the revision, or fails only the member if it was catching up to an accepted one. `spec.rollback` does not apply.
fn roll_back(draft: &mut Draft<'_>, member: &VerifiedMember<'_>, result: GateEvaluation) {
    let message = format::truncate_middle(&result.text, format::MAX_MESSAGE_CHARS / 2);
    let cause = Cause::Analysis(result.evidence);
    let Verification { run: id, revision, .. } = member.verification;
    draft.needs_replan = true;
    if window_of(&draft.state, member.record).is_some() {
        reject::reject_accepted(draft, *id, cause, &message);
        return;
    }
    let is_unproven = draft.state.standing(revision).is_untrusted();
    match member.run {
        Some(run) if is_unproven || run.judges_health(member.record) => {
            let effect = reject::reject(draft, *id, cause, &message);
            let headline = format!("Revision {} of run {} failed {message}", revision.short(), run.number);
            draft.emit_event(EventKind::Warning, "RollbackStarted", &format!("{headline}. {effect}"));
        }
        None if is_unproven => reject::quarantine(draft, revision),
        _ => {
            let problem = member_problem(member.name, draft.inputs.report(member.name).map(|(_, report)| report));
            judge::fail_member(draft, *id, &problem, &format!("failed {message}"));
            draft.update_run(*id, |run, _| run.gating.policy_failure = Some(message));
        }
    }
}

/// Restarts the analysis of the members whose Job has ended without evidence, and returns their names.
pub(super) fn restart_inconclusive(draft: &mut Draft<'_>) -> Vec<MemberName> {
    let state = draft.state.clone();
    let inputs = draft.inputs;
    let restarted = inconclusive_members(&state, inputs).into_iter().filter(|member| {
        store(draft, member.name, Some(Verification { since: inputs.now, ..member.verification.clone() }))
    });
    restarted.map(|member| member.name.clone()).collect()
}

/// Returns the next time at which a result can change without new input.
pub(super) fn next_timer(state: &RolloutState, inputs: &Inputs) -> Option<Timestamp> {
    let members = verified_members(state, inputs);
    let timers = members.iter().filter(|member| member.record.is_unverified()).flat_map(|member| {
        let of_gates = member
            .gates()
            .flat_map(|(_, gate)| [gate.ends_at, Some(gate.grace_ends_at()), gate.next_watchdog_expiry(inputs)]);
        of_gates
            .chain([Some(member.verification.since + GRACE_PERIOD), deadline(member, state, inputs).map(|(at, _)| at)])
    });
    timers.flatten().filter(|at| *at > inputs.now).min()
}
