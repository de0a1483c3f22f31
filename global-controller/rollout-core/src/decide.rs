//! Computes one decision: a pure function from a rollout's state and inputs to the next state and the commands that
//! produce it.
//!
//! ```text
//! recover ─┬─ hub restored: actions ▶ as for an invalid spec ───────────────────────────────────────────────┐
//!          ├─ adopting runs after a store loss, or missing from the hub ────────────────────────────────────┤
//!          ▼                                                                                                │
//! actions ─┬─ deleted:      deletion (finish a rollback, then withdraw) ────────────────────────────────────┤
//!          ├─ on hold:      claims (if the spec is valid) ▶ observe both campaigns ─────────────────────────┤
//!          ├─ invalid spec: observe ▶ failures ▶ rollback, then observe ▶ failures for the catch-up ────────┤
//!          ├─ incremental:  sync spec ▶ LATEST ▶ assign ────────────────────────────────────────────────────┤
//!          └─ otherwise:    claims, sync spec and members ▶ LATEST ▶ CATCH-UP ▶ withdraw leavers ▶ assign ──┤
//!                                                                                                           ▼
//! LATEST   = observe ▶ failures ▶ rollback ▶ retry ▶ policy analysis ▶ advance ▶ rollback window         finish
//! CATCH-UP = sync members ▶ observe ▶ failures ▶ retry ▶ advance ▶ assign
//! ```
//!
//! `run_phases` selects the path, and each phase has its own module. LATEST acts on the latest run, and CATCH-UP on the
//! catch-up to the previously accepted revision. The incremental path is an optimization of [`Decider`]: if it ends
//! the run or finds a member that must catch up, its result is discarded and the decision is repeated on the full path.
//!
//! If a phase cannot finish within the size limit of one transaction, it leaves the rest to the next decision and sets
//! [`Decision::has_more`].
//!
//! Terms used by all phases:
//!
//! - Each phase modifies a [`Draft`], the decision under construction. The last phase, `finish`, turns the draft into
//!   the [`Decision`].
//! - A [`crate::Campaign`] delivers one revision to an ordered list of members, called its plan. There are at most two
//!   campaigns: the latest run, and the catch-up, which delivers the last accepted revision to members that still need
//!   it after the latest run failed.
//! - A leaver is a member that has a record but is no longer in any plan.
//! - The [`Carryover`] holds the cached member counts and unfinished work that one decision passes to the next.

mod actions;
mod advance;
mod assign;
mod authors;
mod build_assignment;
mod claims;
mod coverage;
mod deletion;
mod domains;
mod draft;
mod failures;
mod finish;
mod gate;
mod history;
mod inherit;
mod late_rollback;
mod membership;
mod observe;
mod recover;
mod replan;
mod revert;
mod rollback;
mod skip;
mod stages;
mod start;
mod sync_spec;
mod timer;
mod verify;

use std::collections::BTreeSet;

use crds::IfMissing;

use crate::model::campaign::CampaignKind;
use crate::planning::impact::{Impact, member_impact};
use crate::recovery::is_store_behind;
use crate::{
    Command, Decision, DesiredState, Inputs, MemberPhase, MemberSelection, Rollout, RolloutState, select_members,
};
use draft::{Carryover, Draft};

pub(crate) use start::new_run;

/// Decides what to do next.
///
/// Deciding is idempotent: with unchanged inputs, deciding on the resulting state returns an equal state, no commands,
/// and `has_more` set to false. If `has_more` is true, this holds for the last decision of the sequence.
pub fn decide(state: &RolloutState, inputs: &Inputs) -> Decision {
    Decider::default().decide(state, inputs)
}

/// Returns whether the rollout would restore the accepted revision on `members` instead of following its steps.
pub(crate) fn would_restore(state: &RolloutState, rollout: &Rollout, members: &[String], inputs: &Inputs) -> bool {
    let draft = Draft::new(state, inputs);
    rollout.payload.iter().any(|payload| revert::restoring_campaign(&draft, rollout, payload, members).is_some())
}

/// Makes repeated decisions for one rollout incrementally, with the same results as [`decide`].
///
/// Member categories are cached between decisions, so the cost of a report or a change in reachability does not grow
/// with the fleet. The changes are found by comparing the inputs, which is fast if their maps share structure.
#[derive(Clone, Debug, Default)]
pub struct Decider(Option<DecisionCache>);

/// The results of a decision that remain valid while the plan does.
#[derive(Clone, Debug)]
struct DecisionCache {
    /// `header.decisions` after the decision.
    number: u64,
    /// The effective inputs of the decision.
    inputs: Inputs,
    selection: MemberSelection,
    carryover: Carryover,
}

impl Decider {
    /// Returns whether the next decision can be incremental, provided that only reports change.
    pub fn is_incremental(&self) -> bool {
        self.0.is_some()
    }

    /// Decides what to do next. The previous decision must have been committed, unless it changed nothing.
    pub fn decide(&mut self, state: &RolloutState, inputs: &Inputs) -> Decision {
        let is_queued = |state: &RolloutState| state.run_ahead_of_queue(inputs).is_some();
        let inputs = state.effective_inputs(inputs);
        let cache = self.0.take().filter(|cache| cache.number == state.header.decisions);
        let incremental = cache.and_then(|DecisionCache { inputs: before, selection, carryover, .. }| {
            let mut draft = Draft::incremental(state, &inputs, carryover, changed_members(state, &before, &inputs)?);
            let selection = run_phases(&mut draft, Some(selection));
            (!needs_full_scan(&draft)).then_some((draft, selection))
        });
        let (mut draft, selection) = incremental.unwrap_or_else(|| {
            let mut draft = Draft::new(state, &inputs);
            let selection = run_phases(&mut draft, None);
            (draft, selection)
        });
        // When the queue is released, the next decision sees another spec.
        let is_spec_outdated = is_queued(state) != is_queued(&draft.state);
        draft.has_more |= is_spec_outdated;
        let selection = selection
            .filter(|_| !is_spec_outdated && !has_new_action(state, &inputs) && can_decide_incrementally(&draft));
        let (mut decision, mut carryover) = finish::finish_decision(draft, state);
        // A hold is recorded last, so the next decision takes the templates that were corrected before it began.
        let has_outdated_templates = state.header.held_for.is_none() && decision.state.takes_newer_templates(&inputs);
        decision.has_more |= has_outdated_templates;
        let selection = selection.filter(|_| !has_outdated_templates);
        // Committing this decision changes the records and assignments of these members, so the next decision must
        // reexamine them.
        carryover
            .members_to_recheck
            .extend(decision.commands.iter().filter_map(affected_member).chain(&decision.changed_members).cloned());
        let number = decision.state.header.decisions;
        self.0 = selection.map(|selection| DecisionCache { number, inputs, selection, carryover });
        decision
    }

    /// Returns a description of every invariant that the latest decision violates. `before` and `inputs` are its arguments.
    ///
    /// If the run's position and membership are unchanged, the cost does not grow with the fleet.
    pub fn lint(&self, before: &RolloutState, decision: &Decision, inputs: &Inputs) -> Vec<String> {
        let tally = self.0.as_ref().and_then(|cache| cache.carryover.tallies.latest.as_ref());
        crate::lint::lint_decision(before, decision, inputs, tally)
    }
}

/// Returns the members whose progress may differ from `before`, or `None` if the plan may differ too.
fn changed_members(state: &RolloutState, before: &Inputs, inputs: &Inputs) -> Option<BTreeSet<String>> {
    // Nothing is cached about samples and alerts.
    let Inputs {
        now,
        desired,
        members,
        assignments,
        reports,
        claims,
        actions: _,
        samples: _,
        alerts: _,
        gates,
        batch_size,
        hub_fresh,
        leading_since,
        hub,
        recovery: _,
    } = inputs;
    // The status in `recovery` changes constantly, and is read only when the epoch or the uploads trigger an adoption.
    let uploads =
        |inputs: &Inputs| inputs.recovery.as_ref().map(|recovery| (recovery.epoch, recovery.assignments.clone()));
    let is_same = (desired, claims, gates, hub) == (&before.desired, &before.claims, &before.gates, &before.hub)
        && (*batch_size, *hub_fresh, *leading_since) == (before.batch_size, before.hub_fresh, before.leading_since)
        && uploads(inputs) == uploads(before);
    if !is_same || *now < before.now || has_new_action(state, inputs) {
        return None;
    }
    let mut changed = BTreeSet::new();
    for (name, old, new) in members.changes_since(&before.members) {
        match member_impact(state, desired, &hub.policies, name, old, new) {
            Impact::None => {}
            Impact::Progress => drop(changed.insert(name.clone())),
            Impact::Plan => return None,
        }
    }
    changed.extend(reports.changes_since(&before.reports).map(|(name, ..)| name.clone()));
    changed.extend(assignments.changes_since(&before.assignments).map(|(name, ..)| name.clone()));
    Some(changed)
}

fn has_new_action(state: &RolloutState, inputs: &Inputs) -> bool {
    inputs.actions.iter().any(|action| state.header.handled.get(&action.uid).is_none())
}

/// Returns whether the reports triggered something that requires a scan of all members: the end of the run or of a stage,
/// after which late joiners matter, or the start of a catch-up.
fn needs_full_scan(draft: &Draft<'_>) -> bool {
    draft.has_run_just_ended()
        || draft.needs_replan
        || sync_spec::has_catch_up_newcomers(draft, draft.dirty_members.iter().flatten().chain(&draft.changed_members))
}

/// Returns whether the next decision only needs to consider reports.
fn can_decide_incrementally(draft: &Draft<'_>) -> bool {
    let Draft { state, inputs, .. } = draft;
    let desired_payload = inputs.desired.rollout().and_then(|rollout| rollout.payload.as_ref());
    let skips_missing_workloads =
        desired_payload.is_some_and(|payload| payload.content.if_missing() == IfMissing::Skip);
    let is_only_run_in_progress =
        state.run().is_some() && !draft.has_run_just_ended() && state.catch_up.is_none() && !skips_missing_workloads;
    is_only_run_in_progress
        && inputs.hub.restored.is_none()
        && state.header.prerequisites.as_ref().is_none_or(|recorded| recorded.not_before <= inputs.now)
        && state.header.hold.is_none()
        && state.header.contested_with.is_empty()
}

fn affected_member(command: &Command) -> Option<&String> {
    match command {
        Command::Assign { member, .. } | Command::Forget { member } | Command::DeleteUpload { member } => Some(member),
        Command::Claim { .. }
        | Command::Release { .. }
        | Command::SetRetained { .. }
        | Command::AcceptHub
        | Command::EmitEvent { .. }
        | Command::ReleaseFinalizer => None,
    }
}

/// Runs every phase except the last (`finish`). Returns the member selection if the next decision can reuse it.
///
/// `cached_selection` is the previous decision's selection. It is set only if the plan is still valid.
fn run_phases(draft: &mut Draft<'_>, cached_selection: Option<MemberSelection>) -> Option<MemberSelection> {
    if membership::forget_rebound_members(draft) {
        return None;
    }
    if draft.inputs.hub.restored.is_some() {
        hold_for_restored_hub(draft);
        return None;
    }
    if recover::shows_hub_restore(draft) {
        return None;
    }
    recover::record_seen_spec(draft);
    if recover::adopt_after_store_loss(draft) || recover::hold_missing_rollout(draft) {
        return None;
    }
    actions::process_actions(draft);
    let on_hold = draft.state.header.hold.is_some();
    let selection = match &draft.inputs.desired {
        DesiredState::Deleted { .. } => {
            deletion::advance_deletion(draft);
            None
        }
        DesiredState::Present { rollout } if on_hold => {
            // Keep the claims during the hold. Otherwise another rollout could take over members that this rollout has
            // only partly updated.
            let selection = select_members(rollout, &draft.inputs.members);
            claims::acquire_claims(draft, rollout, &selection, false);
            record_reports(draft);
            None
        }
        DesiredState::Invalid { .. } if on_hold => {
            record_reports(draft);
            None
        }
        DesiredState::Invalid { .. } => {
            handle_failures_only(draft);
            None
        }
        DesiredState::Present { rollout } => match cached_selection {
            Some(selection) => {
                sync_spec::sync_spec(draft, rollout);
                advance_latest(draft, rollout, &selection);
                write_assignments(draft, rollout);
                Some(selection)
            }
            None => run_full_decision(draft, rollout),
        },
    };
    actions::reject_stale_approvals(draft);
    selection
}

/// Ignores the spec, which may be outdated. Aborts and rollbacks need only the store, so they continue unless the
/// store may be outdated too.
fn hold_for_restored_hub(draft: &mut Draft<'_>) {
    let can_roll_back = !is_store_behind(&draft.state, draft.inputs) && !draft.state.header.deleting;
    actions::process_actions_on_restored_hub(draft, can_roll_back);
    if can_roll_back && draft.state.header.hold.is_none() {
        handle_failures_only(draft);
    } else if !draft.state.header.deleting {
        record_reports(draft);
    }
}

/// Records member reports while the rollout is on hold for an operator.
fn record_reports(draft: &mut Draft<'_>) {
    observe::update_members(draft, CampaignKind::Latest);
    observe::update_members(draft, CampaignKind::CatchUp);
}

/// Handles failures and continues a rollback. Runs even when the spec is invalid or may be outdated.
fn handle_failures_only(draft: &mut Draft<'_>) {
    timer::set_timer_stopped(draft, true);
    observe::update_members(draft, CampaignKind::Latest);
    failures::handle_failures(draft, CampaignKind::Latest);
    rollback::advance_rollback(draft);
    late_rollback::check_window(draft);
    observe::update_members(draft, CampaignKind::CatchUp);
    failures::handle_failures(draft, CampaignKind::CatchUp);
    verify::check_members(draft);
    assign::sync_policies(draft, CampaignKind::CatchUp);
    claims::release_claims_if_unstarted(draft);
    assign::sync_policies(draft, CampaignKind::Latest);
}

/// Runs all phases for a valid rollout whose membership may have changed. Returns the selected members, unless
/// membership work remains.
fn run_full_decision(draft: &mut Draft<'_>, rollout: &Rollout) -> Option<MemberSelection> {
    let selection = select_members(rollout, &draft.inputs.members);
    let claimed = sync_spec::sync_latest_run(draft, rollout, &selection);
    let retained = replan::retained_leavers(draft, &selection.members);
    inherit::inherit_previous_states(draft, CampaignKind::Latest);
    advance_latest(draft, rollout, &selection);
    advance_catch_up(draft, rollout, &claimed.members);
    let has_leavers = membership::withdraw_leavers(draft, &selection, &claimed.contested);
    draft.has_more |= sync_spec::has_catch_up_newcomers(draft, &claimed.members);
    claims::release_unneeded_claims(draft, rollout, &selection);
    // The member selection can be reused only if no membership or claim work remains. Otherwise the next decision must
    // scan all members again.
    let is_complete = !has_leavers
        && retained.is_empty()
        && !draft.has_more
        && !claims::holds_claim_on_dropped_object(draft, rollout);
    write_assignments(draft, rollout);
    draft.has_more |= retained.iter().any(|name| !replan::must_stay_in_plan(draft, name));
    is_complete.then_some(selection)
}

fn advance_latest(draft: &mut Draft<'_>, rollout: &Rollout, selection: &MemberSelection) {
    observe::update_members(draft, CampaignKind::Latest);
    actions::sync_expedite(draft);
    revert::roll_back_inherited(draft);
    failures::handle_failures(draft, CampaignKind::Latest);
    rollback::advance_rollback(draft);
    actions::apply_retry(draft, CampaignKind::Latest, rollout);
    verify::check_members(draft);
    advance::advance_run(draft, rollout, selection);
    late_rollback::sync_window(draft, rollout);
    late_rollback::check_window(draft);
    // A pause or rollback window that has just started measures members again.
    if draft.has_phase_changed() || draft.dirty_members.is_none() {
        verify::check_members(draft);
    }
    advance::advance_catch_up_waves(draft, CampaignKind::Latest, rollout);
}

fn write_assignments(draft: &mut Draft<'_>, rollout: &Rollout) {
    assign::sync_policies(draft, CampaignKind::Latest);
    assign::assign_members(draft, CampaignKind::Latest, rollout);
}

/// Runs the phases of the catch-up. `claimed` are the selected members on which the rollout holds its claims.
fn advance_catch_up(draft: &mut Draft<'_>, rollout: &Rollout, claimed: &[String]) {
    let unpaused = draft.state.catch_up_deadline().map(|_| Rollout { paused: false, ..rollout.clone() });
    let rollout = unpaused.as_ref().unwrap_or(rollout);
    let is_active = sync_spec::sync_catch_up(draft, rollout, claimed);
    if is_active {
        inherit::inherit_previous_states(draft, CampaignKind::CatchUp);
    }
    observe::update_members(draft, CampaignKind::CatchUp);
    failures::handle_failures(draft, CampaignKind::CatchUp);
    if is_active {
        actions::apply_retry(draft, CampaignKind::CatchUp, rollout);
        add_skipped_members_to_catch_up(draft);
        late_rollback::complete_after_catch_up(draft);
        advance::advance_catch_up_waves(draft, CampaignKind::CatchUp, rollout);
    }
    assign::sync_policies(draft, CampaignKind::CatchUp);
    if is_active {
        assign::assign_members(draft, CampaignKind::CatchUp, rollout);
    }
    advance::end_catch_up_priority(draft);
}

/// Adds members to the catch-up that the accepted run skipped and that now have the workload.
fn add_skipped_members_to_catch_up(draft: &mut Draft<'_>) {
    let Some(campaign) = &draft.state.catch_up else { return };
    let is_skipped = |name: &&String| campaign.phase_of(&draft.state.members, name) == MemberPhase::Skipped;
    for name in campaign.members.iter().filter(is_skipped).cloned().collect::<Vec<_>>() {
        if draft.reserve_member(&name) {
            draft.update_record(CampaignKind::CatchUp, &name, |record| record.phase = MemberPhase::Planned);
        }
    }
}
