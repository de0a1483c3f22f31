//! The last phase of a decision: turns the [`Draft`] (the decision under construction) into the final [`Decision`].
//!
//! The earlier phases have already changed the run and its members. This phase derives the rest from their result:
//!
//! 1. It updates the run history.
//! 2. It emits a warning Event if the run or the catch-up has just gone on hold. A hold is a waiting reason that needs
//!    an operator or a fix (see [`WaitingOn::is_hold`]). The catch-up delivers the last accepted revision after a
//!    failed run, and is the second [`crate::Campaign`] of a rollout.
//! 3. It raises and resolves the alerts stored in the state. The controller sends them to Alertmanager later.
//! 4. It computes when to decide again if no input changes.
//! 5. It increments the decision counter, unless the decision changed nothing.
//!
//! This module does not read the reports of agents into member records. The `observe` phase does that.

use super::draft::{Carryover, Draft};
use super::{authors, history, verify};
use crate::analysis::ActiveGate;
use crate::model::campaign::CampaignKind;
use crate::model::decision::{Decision, EventKind};
use crate::recovery::hub::missing_hold_end;
use crate::status::alerts;
use crate::status::view::RolloutView;
use crate::status::waiting::{catch_up_hold, select};
use crate::{Clock, Millis, RolloutState, RunPhase, WaitingOn};

/// Turns the draft into the final decision. `state_before` is the state that the decision started from.
///
/// Also returns the [`Carryover`]: the cached member counts and the unfinished work that let the next decision skip a
/// scan of all members.
pub(super) fn finish_decision(mut draft: Draft<'_>, state_before: &RolloutState) -> (Decision, Carryover) {
    authors::record_authors(&mut draft.state, state_before, draft.inputs);
    draft.state.header.strategy_has_approvals = draft.state.strategy_has_approvals(draft.inputs);
    let history_limit = draft.inputs.desired.rollout().map(|rollout| rollout.past_runs);
    draft.has_more |= history::update_history(&mut draft.state, state_before, history_limit);
    verify::sync_verifying(&mut draft);
    // A member cannot be measured without its payload.
    let is_pruned = |revision| !draft.state.history.payloads.contains_key(revision);
    draft.has_more |= draft.state.header.verifying && state_before.history.payloads.keys().any(is_pruned);
    if draft.has_more {
        // Another decision follows immediately, and until then the member records may be incomplete. A hold or alert
        // derived from them could be wrong, so raise only the alerts that follow from the run itself, and resolve none.
        let firing_alerts = alerts::run_alerts(&draft.state, draft.inputs);
        draft.state.header.alerts.raise(firing_alerts.keys(), draft.inputs.now);
    } else {
        update_holds_and_alerts(&mut draft);
    }
    let header = &draft.state.header;
    let timers = [
        missing_hold_end(header),
        verify::next_timer(&draft.state, draft.inputs),
        draft.state.catch_up_deadline(),
        header.prerequisites.as_ref().map(|recorded| recorded.not_before),
        draft.state.run_in_window().and_then(|run| run.gating.window_ends_at),
        next_decision_time(&mut draft),
    ];
    let wake_at = timers.into_iter().flatten().filter(|at| *at > draft.inputs.now).min();
    let tallies = draft.take_tallies();
    let Draft {
        mut state,
        inputs,
        has_more,
        commands,
        mut changed_members,
        members_to_recheck,
        unprocessed_report_positions,
        outdated_policy_members,
        ..
    } = draft;
    changed_members.retain(|member| state.members.get(member) != state_before.members.get(member));
    let is_unchanged =
        commands.is_empty() && changed_members.is_empty() && is_same_except_members(&state, state_before);
    if !is_unchanged {
        state.header.decisions += 1;
        state.header.decided_at = inputs.now;
    }
    (
        Decision { state, commands, changed_members, has_more, wake_at },
        Carryover { tallies, members_to_recheck, unprocessed_report_positions, outdated_policy_members },
    )
}

fn is_same_except_members(state: &RolloutState, state_before: &RolloutState) -> bool {
    let RolloutState { header, latest, catch_up, members: _, history } = state;
    (header, latest, catch_up, history)
        == (&state_before.header, &state_before.latest, &state_before.catch_up, &state_before.history)
}

fn update_holds_and_alerts(draft: &mut Draft<'_>) {
    let tallies = draft.take_tallies();
    let mut view = RolloutView::for_decision(&draft.state, draft.inputs, tallies);
    view.is_plan_current = draft.dirty_members.is_some();
    let waiting_reason = select::select_reason(&view);
    let catch_up_hold_reason = catch_up_hold(&view, waiting_reason.as_ref());
    let firing_alerts = alerts::firing_alerts(&view, waiting_reason.as_ref(), catch_up_hold_reason.as_ref());
    let tallies = view.into_tallies();
    draft.restore_tallies(tallies);
    end_restore(draft, waiting_reason.as_ref());
    let run_hold_reason = waiting_reason.filter(WaitingOn::is_hold);
    let last_reason = draft.state.header.held_for.take();
    draft.state.header.held_for = emit_event_if_hold_changed(draft, last_reason.as_deref(), run_hold_reason.as_ref());
    let last_reason = draft.state.header.catch_up_held_for.take();
    draft.state.header.catch_up_held_for =
        emit_event_if_hold_changed(draft, last_reason.as_deref(), catch_up_hold_reason.as_ref());
    let header = &mut draft.state.header;
    header.alerts.raise(firing_alerts.keys(), draft.inputs.now);
    header.alerts.resolve_others(&firing_alerts, draft.inputs.now);
}

/// Lets a restoring run that has succeeded be shown as `Succeeded` once its catch-up is over. Deferred members are
/// tolerated as in any run, unless they may still run the reverted revision.
fn end_restore(draft: &mut Draft<'_>, waiting: Option<&WaitingOn>) {
    let state = &draft.state;
    let is_over = || match waiting {
        Some(WaitingOn::Deferred { .. }) => !state.members.values().any(|record| record.phase.has_pending_rollback()),
        other => other.is_none(),
    };
    if state.run().is_some_and(|run| run.restoring && run.is_finished() && is_over())
        && let Some(run) = draft.run_mut(CampaignKind::Latest)
    {
        run.restoring = false;
    }
}

/// Emits a warning Event if `hold` is new or its reason differs from `last_reason`, so that an ongoing hold does not
/// emit an Event in every decision.
///
/// Returns the reason to store as the next decision's `last_reason`, or `None` if there is no hold.
fn emit_event_if_hold_changed(
    draft: &mut Draft<'_>,
    last_reason: Option<&str>,
    hold: Option<&WaitingOn>,
) -> Option<String> {
    let hold = hold?;
    if last_reason != Some(hold.reason()) {
        let message = hold.message_with_problem(&draft.state.header.name, draft.inputs);
        draft.emit_event(EventKind::Warning, hold.reason(), &message);
    }
    Some(hold.reason().to_owned())
}

/// Returns the time at which to decide again if no input changes before then, or `None` if no timer is running.
///
/// This is the earliest of the following times that is still in the future:
///
/// - the end of the current pause or soak
/// - the next deadline of a member in the latest run or its rollback, such as the progress deadline
/// - the next deadline of a member in the catch-up
/// - the end of the gate's grace period, after which insufficient evidence is reported as a hold
/// - the time at which the always-firing watchdog alert becomes overdue
fn next_decision_time(draft: &mut Draft<'_>) -> Option<Millis> {
    let inputs = draft.inputs;
    // On a restored hub, an absent object is not a deletion.
    let is_deleted = inputs.desired.is_deleted() && inputs.hub.restored.is_none();
    // After a store loss, nothing progresses until an operator acts, so no timer is needed. Deleting the rollout
    // overrides that hold.
    let is_on_hold = draft.state.header.hold.is_some() && !is_deleted;
    let run = draft.state.run().filter(|_| !is_on_hold)?;
    let timer_ends_at = match run.phase {
        RunPhase::Pausing(Clock::Running { ends_at }) | RunPhase::Soaking(Clock::Running { ends_at }) => Some(ends_at),
        _ => None,
    };
    let gate = ActiveGate::of(run).map(|gate| gate.grace_ends_at());
    let watchdog_expires_at = ActiveGate::of(run).and_then(|gate| gate.next_watchdog_expiry(inputs));
    let (members_can_fail, tracks_rollbacks) =
        (run.evaluates_members(), run.phase == RunPhase::RollingBack || is_deleted);
    let member_deadline = if tracks_rollbacks {
        draft.rollback_progress().groups.next_due()
    } else if members_can_fail {
        draft.tally(CampaignKind::Latest).and_then(|tally| tally.groups.next_due())
    } else {
        None
    };
    let catch_up_deadline =
        if is_deleted { None } else { draft.tally(CampaignKind::CatchUp).and_then(|tally| tally.groups.next_due()) };
    [timer_ends_at, member_deadline, catch_up_deadline, gate, watchdog_expires_at]
        .into_iter()
        .flatten()
        .filter(|at| *at > inputs.now)
        .min()
}
