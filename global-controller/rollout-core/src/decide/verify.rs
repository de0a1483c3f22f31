//! Enforces the analysis that policies require (rule 76). This phase also runs while the rollout is paused, invalid,
//! missing or being deleted.

use crds::Verdict;

use super::draft::Draft;
use super::{build_assignment, failures, late_rollback};
use crate::analysis::GateEvaluation;
use crate::analysis::required::{GRACE_MILLIS, Health, VerifiedMember, is_measured, verified_members, window_of};
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::progress::reports::member_problem;
use crate::progress::tally::progress_deadline;
use crate::{
    FailureCause, Inputs, MemberPhase, Millis, RolloutState, Run, RunFailure, RunPhase, Verification, VerificationPhase,
};

/// Starts, passes and fails the analysis of each member. A verdict sets `has_more`.
pub(super) fn check_members(draft: &mut Draft<'_>) {
    sync_verifying(draft);
    if !draft.state.header.verifying || draft.has_more {
        return;
    }
    let (state, inputs) = (draft.state.clone(), draft.inputs);
    // A stale or restored hub may lack a policy.
    let may_pass = inputs.hub_fresh && inputs.hub.restored.is_none();
    let mut passed = Vec::new();
    for member in verified_members(&state, inputs) {
        let result = member.evaluate(&state, inputs);
        let is_pending = member.record.is_unverified();
        if draft.state.rolling_back_run().is_some() {
            break;
        } else if result.failure().is_some() {
            roll_back(draft, &member, result);
        } else if is_pending && may_pass && result.passes() {
            passed.extend(pass(draft, &member, &result).then_some((member.name, result.text)));
        } else if member.policies.is_empty() || (is_pending && is_covered_by_others(&member, &state, inputs)) {
            if may_pass && store(draft, member.name, None) {
                (draft.has_more, draft.needs_replan) = (true, true);
            }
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
        let names: Vec<&String> = passed.iter().map(|(name, _)| *name).collect();
        let message = format!("Required analysis passed on {}: {text}", format::named_clusters(&names));
        draft.emit_event(EventKind::Normal, "PolicyAnalysisPassed", &message);
    }
}

/// Recomputes `header.verifying`, which spares other rollouts a scan of their members.
pub(super) fn sync_verifying(draft: &mut Draft<'_>) {
    if draft.state.header.verifying || draft.dirty_members.is_none() || draft.has_phase_changed() {
        let state = &mut draft.state;
        let verifying = state.members.values().any(|record| is_measured(state, record));
        state.header.verifying = verifying;
    }
}

/// Replaces a member's verification. Returns `false` if the transaction is full.
fn store(draft: &mut Draft<'_>, name: &str, verification: Option<Verification>) -> bool {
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
        (Assigned | Started, _) if member.verification.since + GRACE_MILLIS <= inputs.now => Some(Unready),
        _ => None,
    }
}

/// Rolls back one member whose update has not arrived, so that it never does. This is not a failure (rule 77).
pub(super) fn cancel_update(draft: &mut Draft<'_>, name: &str) {
    let Some(number) = draft.state.members.get(name).map(|record| record.run) else { return };
    let kind = campaign_of(&draft.state, number);
    let Some(run) = draft.run(kind).cloned() else { return };
    if draft.reserve_member(name) {
        build_assignment::roll_back_or_defer(draft, kind, &run, name);
        let message = format!("Canceled the pending update of cluster {name}, which the rollout no longer manages");
        draft.emit_event(EventKind::Normal, "UpdateCanceled", &message);
    }
}

/// Returns the campaign of the run with this number, or else the latest one.
fn campaign_of(state: &RolloutState, number: i64) -> CampaignKind {
    let is_catch_up = state.catch_up.as_ref().is_some_and(|catch_up| catch_up.run.number == number);
    if is_catch_up { CampaignKind::CatchUp } else { CampaignKind::Latest }
}

fn pass(draft: &mut Draft<'_>, member: &VerifiedMember<'_>, result: &GateEvaluation) -> bool {
    let number = member.verification.run;
    if !store(
        draft,
        member.name,
        Some(Verification { phase: VerificationPhase::Passed, ..member.verification.clone() }),
    ) {
        return false;
    }
    if let Some(run) = draft.run_mut(campaign_of(&draft.state, number)).filter(|run| run.number == number) {
        run.gating.pass_evidence.clone_from(&result.text);
        run.gating.passed_policies.extend(member.policies.iter().map(|policy| policy.name.clone()));
    }
    // The step may now end, and a member that has left may be withdrawn.
    (draft.has_more, draft.needs_replan) = (true, true);
    true
}

/// Returns whether a member has no pods, and others have passed its policies with the same content (rule 19).
fn is_covered_by_others(member: &VerifiedMember<'_>, state: &RolloutState, inputs: &Inputs) -> bool {
    let number = member.verification.run;
    let run = state.campaign(campaign_of(state, number)).map(|campaign| &campaign.run);
    let run =
        run.filter(|run| run.number == number && run.payload.overrides.is_empty() && run.payload.substitute.is_empty());
    member.health(inputs) == Health::Idle
        && run.is_some_and(|run| member.policies.iter().all(|policy| run.gating.passed_policies.contains(&policy.name)))
}

/// Returns when and why a member that has not passed rolls back without a failed measurement.
fn deadline(member: &VerifiedMember<'_>, state: &RolloutState, inputs: &Inputs) -> Option<(Millis, &'static str)> {
    let VerifiedMember { name, record, .. } = member;
    let run = &state.campaign(campaign_of(state, record.run)).filter(|_| record.is_unverified())?.run;
    if member.run.is_none() {
        return Some((0, "runs a revision that left the history before it passed"));
    }
    if state.header.deleting {
        // Without the object, another rollout can take the name, and with it the member's assignment and reports.
        let at = if inputs.hub.spec.is_some() { member.deletion_deadline() } else { 0 };
        return Some((at, "has not passed, and the rollout is deleted"));
    }
    // In automatic mode, a member of the current run fails as usual (rule 28).
    let at = match record.phase {
        _ if record.run == run.number && run.strategy.failure_rules.mode == crds::RollbackMode::Automatic => {
            return None;
        }
        _ if !inputs.is_reachable(name) || member.health(inputs) != Health::Unhealthy => return None,
        _ if record.run == run.number => progress_deadline(run, name, record, inputs)?,
        // The record of a superseded run is no longer updated, so only the verification knows when the update started.
        MemberPhase::Applying { .. }
            if !record.awaits_pod_deletion
                && matches!(member.verification.phase, VerificationPhase::Started | VerificationPhase::Unready) =>
        {
            member.verification.since + run.strategy.failure_rules.deadline_millis()
        }
        _ => return None,
    };
    Some((at, "was not healthy by its deadline"))
}

/// Rolls back the fleet, or only the member if it was catching up to an accepted revision.
fn roll_back(draft: &mut Draft<'_>, member: &VerifiedMember<'_>, result: GateEvaluation) {
    let message = format::truncate_middle(&result.text, format::MAX_MESSAGE_CHARS / 2);
    let failure =
        RunFailure { cause: FailureCause::Gate, evidence: Some(result.evidence), message, ..RunFailure::default() };
    let is_unsettled = |run: &Run| (!run.is_finished() || run.phase == RunPhase::Halted) && !run.restoring;
    let kind = campaign_of(&draft.state, member.record.run);
    if window_of(&draft.state, member.record).is_some() {
        late_rollback::roll_back_last_success(draft, &result.text, failure);
    } else if kind == CampaignKind::Latest && draft.state.run().is_some_and(is_unsettled) {
        roll_back_latest_run(draft, member.verification, failure);
    } else if let Some(run) = draft.run(kind).cloned() {
        let problem = member_problem(member.name, draft.inputs.report(member.name).map(|(_, report)| report));
        failures::fail_member(draft, kind, &run, &problem, &format!("failed {}", failure.message));
        if let Some(run) = draft.run_mut(kind) {
            run.gating.policy_failure = Some(failure.message);
        }
    }
    (draft.has_more, draft.needs_replan) = (true, true);
}

/// Rolls back all updated members. If the failed revision was superseded, the newer one starts again afterward.
fn roll_back_latest_run(draft: &mut Draft<'_>, failed: &Verification, failure: RunFailure) {
    let is_own = draft.state.run().is_some_and(|run| run.number == failed.run);
    if is_own || draft.state.header.accepted_revision.as_ref() != Some(&failed.revision) {
        failures::quarantine(draft, failed.revision.clone());
    }
    let message = format!(
        "Revision {} of run {} failed {}. All updated clusters are being rolled back, regardless of spec.rollback.",
        failed.revision.short(),
        failed.run,
        failure.message
    );
    draft.emit_event(EventKind::Warning, "RollbackStarted", &message);
    let RolloutState { header, latest: Some(latest), catch_up, .. } = &mut draft.state else { return };
    let run = &mut latest.run;
    (run.phase, run.finished_at, run.retry, *catch_up) = (RunPhase::RollingBack, None, false, None);
    run.failure = RunFailure { reverted: !header.quarantine.contains(&run.revision), ..failure };
}

/// Returns whether the run's next step or catch-up wave waits for the analysis of a reachable member.
pub(super) fn holds(draft: &Draft<'_>, run: &Run) -> bool {
    let Draft { state, inputs, .. } = draft;
    state.header.verifying
        && state.members.iter().any(|(name, record)| {
            record.is_unverified()
                && record.verification.as_ref().is_some_and(|verification| verification.run == run.number)
                && !record.phase.is_pending()
                && inputs.is_reachable(name)
                && !(run.is_progressing() && run.skips_pauses_in(inputs.stage_of(run, name, Some(record))))
        })
}

/// Restarts the analysis of the members whose Job has ended without evidence, and returns their names.
pub(super) fn restart_inconclusive(draft: &mut Draft<'_>) -> Vec<String> {
    let (state, inputs) = (draft.state.clone(), draft.inputs);
    let restarted = verified_members(&state, inputs).into_iter().filter(|member| {
        let result = member.evaluate(&state, inputs);
        result.needs_retry
            && result.failure().is_none()
            && store(draft, member.name, Some(Verification { since: inputs.now, ..member.verification.clone() }))
    });
    restarted.map(|member| member.name.clone()).collect()
}

/// Returns the next time at which a result can change without new input.
pub(super) fn next_timer(state: &RolloutState, inputs: &Inputs) -> Option<Millis> {
    let members = verified_members(state, inputs);
    let timers = members.iter().filter(|member| member.record.is_unverified()).flat_map(|member| {
        let of_gates = member
            .gates()
            .flat_map(|(_, gate)| [gate.ends_at, Some(gate.grace_ends_at()), gate.next_watchdog_expiry(inputs)]);
        of_gates
            .chain([Some(member.verification.since + GRACE_MILLIS), deadline(member, state, inputs).map(|(at, _)| at)])
    });
    timers.flatten().filter(|at| *at > inputs.now).min()
}
