//! Hands objects over to the rollouts that they have moved to: notifies the agents, and then releases the claims (rule 7).

use std::collections::{BTreeMap, BTreeSet};

use crds::{Intent, ReportOutcome, RolloutAssignmentSpec};

use super::draft::Draft;
use super::{build_assignment, claims};
use crate::common::{MemberName, format};
use crate::holds::may_follow_spec;
use crate::model::{AssignmentPolicy, Command, EventKind, Inputs, MemberPhase, RolloutState, Target};
use crate::planning::handover::{
    ceded_objects, confirmed_objects, is_needed_again, listed_objects, objects_to_hand_over,
};
use crate::planning::policy::policy_block;

/// Advances the handovers. Returns whether one is unfinished. A report can then advance it, so the next decision cannot be
/// incremental.
pub(super) fn advance_handovers(draft: &mut Draft<'_>) -> bool {
    let inputs = draft.inputs;
    if draft.is_incremental || !inputs.hub_fresh || may_follow_spec(&draft.state, inputs).is_err() {
        return false;
    }
    let has_outdated_assignment = reissue_outdated(draft);
    if inputs.claims.recipients.is_empty() {
        return has_outdated_assignment;
    }
    // If the claims were released as the agents answer, the other rollout would start with the fastest member as its canary.
    if draft.is_current() && !awaits_answer(draft) {
        release_handed_over(draft);
    }
    let uid = &draft.state.header.uid;
    let is_held = |name, target: &Target| inputs.claims.holder(name, target).is_some_and(|claim| claim.uid == *uid);
    has_outdated_assignment
        || inputs.claims.held.keys().any(|name| inputs.wanted_elsewhere(name).iter().any(|one| is_held(name, one)))
}

/// Reissues the assignments that hand over too few objects or too many. Returns whether there was any.
fn reissue_outdated(draft: &mut Draft<'_>) -> bool {
    let inputs = draft.inputs;
    let assigned = list_assigned(draft);
    let is_outdated = |(name, spec): &(&MemberName, &RolloutAssignmentSpec)| {
        let listed = listed_objects(spec);
        if assigned.contains(*name) || (listed.is_empty() && inputs.claims.recipients.is_empty()) {
            return false;
        }
        let needed = objects_to_hand_over(spec, &draft.state, inputs);
        !needed.is_subset(&listed)
            || listed.difference(&needed).any(|target| is_needed_again(target, name, &draft.state, inputs))
    };
    let current = inputs.assignments.iter().filter(|(_, spec)| spec.intent != Intent::Withdraw);
    let outdated: Vec<&MemberName> = current.filter(is_outdated).map(|(name, _)| name).collect();
    for name in &outdated {
        if let Some(policy) = find_reissue_policy(name, &draft.state, inputs)
            && draft.reserve_member(name)
        {
            build_assignment::reissue(draft, name, policy);
        }
    }
    !outdated.is_empty()
}

/// Returns the policy of a member's reissued assignment, or `None` if a new fence would do harm now.
fn find_reissue_policy(name: &MemberName, state: &RolloutState, inputs: &Inputs) -> Option<AssignmentPolicy> {
    use ReportOutcome::{Contended, HookFailed, Reverted, Undone};
    let record = state.members.get(name)?;
    // A new fence makes an agent start over that has given up. What an unreachable one has done is unknown.
    let outcome = inputs.report(name).map(|(_, report)| report.outcome);
    if !inputs.is_reachable(name) || matches!(outcome, Some(Contended | HookFailed | Reverted | Undone)) {
        return None;
    }
    match record.phase {
        MemberPhase::Applying { .. } => {
            let run = state.live_runs().find(|run| run.id == record.run)?;
            policy_block(run, name, Some(record), inputs).is_none().then_some(record.policy)
        }
        MemberPhase::RollingBack { .. } | MemberPhase::Deferred | MemberPhase::Withdrawing => None,
        // The update has ended, so the agent must not roll back on its own.
        _ => Some(AssignmentPolicy { rollback_after: None, ..record.policy }),
    }
}

/// Returns the members that this decision assigns to.
fn list_assigned(draft: &Draft<'_>) -> BTreeSet<MemberName> {
    let to_member = |command: &Command| match command {
        Command::Assign { member, .. } => Some(member.clone()),
        _ => None,
    };
    draft.commands.iter().filter_map(to_member).collect()
}

/// Returns whether a reachable member has yet to answer an assignment with a handover.
fn awaits_answer(draft: &Draft<'_>) -> bool {
    let inputs = draft.inputs;
    let is_asked = |name: &MemberName, spec: &RolloutAssignmentSpec| {
        inputs.is_reachable(name) && spec.manifests.as_ref().is_some_and(|all| !all.hand_over.is_empty())
    };
    let has_answered = |name| inputs.report(name).is_some_and(|(_, report)| report.outcome != ReportOutcome::Accepted);
    draft.commands.iter().any(|command| matches!(command, Command::Assign { member, spec } if is_asked(member, spec)))
        || inputs.assignments.iter().any(|(name, spec)| is_asked(name, spec) && !has_answered(name))
}

/// Releases the claims on the ceded objects that a member has handed over, or has never had.
fn release_handed_over(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let state = &draft.state;
    let mut groups = BTreeMap::<BTreeSet<&Target>, BTreeSet<&MemberName>>::new();
    for name in inputs.claims.held.keys() {
        let is_untouched = !state.members.contains_key(name) && inputs.has_uploaded(name);
        let confirmed = confirmed_objects(name, inputs);
        let mut objects = ceded_objects(name, state, inputs);
        objects.retain(|target| {
            (is_untouched || confirmed.contains(target))
                && inputs.claims.holds_all(&state.header.uid, name, std::slice::from_ref(target))
        });
        if !objects.is_empty() {
            groups.entry(objects).or_default().insert(name);
        }
    }
    for (objects, members) in groups {
        claims::release_claims(draft, |_, name| members.contains(name), |target| objects.contains(target));
        let recipients = inputs.claims.recipients.iter();
        let recipients = recipients.filter(|one| objects.iter().any(|target| one.objects.contains(target)));
        let message = format!(
            "Handed over {} to rollout {} on {}",
            format::list(&objects.iter().map(ToString::to_string).collect::<Vec<_>>()),
            format::list(&recipients.map(|one| one.rollout.as_str()).collect::<Vec<_>>()),
            format::named_clusters(&Vec::from_iter(members))
        );
        draft.emit_event(EventKind::Normal, "HandedOver", &message);
    }
}
