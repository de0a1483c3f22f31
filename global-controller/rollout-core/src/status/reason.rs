//! Selects the [hold](crate::holds) that the status shows. What blocks everything takes precedence over normal progress.

// A hold is returned a few times per decision, not per member, so boxing it would gain nothing.
#![allow(clippy::result_large_err)]

use std::collections::BTreeSet;

use crate::analysis::assess::report::GateReport;
use crate::analysis::describe::window::{describe_only_reported, describe_window_problem};
use crate::common::{MemberName, ShortList, format};
use crate::holds::cleanup::check_cleanup;
use crate::holds::members::{
    check_catch_up_analysis, check_claims, check_deadlines, check_obstacles, check_policies, check_updates, no_members,
};
use crate::holds::rollback::{incomplete_rollback, rollback_in_progress};
use crate::holds::{may_end_phase, may_follow_spec, may_observe, may_start};
use crate::model::{Inputs, MemberPhase, Rollout, RolloutState, Run};
use crate::planning::next_run::{current_run, next_run};
use crate::planning::selection::select_members;
use crate::progress::category::Category;
use crate::progress::reports::member_problem;
use crate::progress::tally::Tally;
use crate::progress::view::{RolloutView, RunView};
use crate::waiting::WaitingOn;

/// Returns the reason the rollout is waiting, or `None` if it is done.
pub fn waiting_on(state: &RolloutState, inputs: &Inputs) -> Option<WaitingOn> {
    let inputs = inputs.not_before(state.header.decided_at);
    select_reason(RolloutView::new(state, &inputs, &Tally::of(state, &inputs)))
}

/// Returns the reason the rollout in `view` is waiting, or `None` if it is done.
pub(crate) fn select_reason(view: RolloutView<'_>) -> Option<WaitingOn> {
    match check_done(view).err() {
        // A member whose agent reaches the wrong cluster counts as unreachable, but needs another fix (rule 53).
        reason @ (None
        | Some(
            WaitingOn::MemberUnreachable { .. } | WaitingOn::Deferred { .. } | WaitingOn::Drifted { .. },
        )) => cluster_mismatch(view).or(reason),
        reason => reason,
    }
}

/// Returns the first thing that keeps the rollout from being done.
fn check_done(view: RolloutView<'_>) -> Result<(), WaitingOn> {
    let RolloutView { state, inputs, .. } = view;
    let rollout = match may_follow_spec(state, inputs) {
        Err(WaitingOn::Withdrawal { members }) => return check_withdrawn(view, members),
        result => result?,
    };
    rollback_in_progress(view).map_or(Ok(()), Err)?;
    if let Some(next) = next_run(state, rollout, inputs) {
        return Err(match may_start(next, rollout, state, inputs) {
            // If v2 is quarantined and a cluster may still run it, that is more urgent than the retry.
            Err(quarantined @ WaitingOn::NeedsRetry { .. }) => incomplete_rollback(view).unwrap_or(quarantined),
            result => result.err().unwrap_or(WaitingOn::Decision),
        });
    }
    let (Some(run), Some(_)) = (state.run(), &rollout.payload) else { return Err(WaitingOn::NoPayload) };
    if run.is_progressing() {
        may_end_phase(view.of(run))?;
        return Err(WaitingOn::Decision);
    }
    degraded_after_success(state, inputs).or_else(|| incomplete_rollback(view)).map_or(Ok(()), Err)?;
    if run.is_rolled_back() {
        // The revision needs no new run, so it is still accepted. Only a stage that it ran later has failed (rule 55).
        let member = state.find_failure_site(run);
        return Err(WaitingOn::StageFailed { revision: run.revision.clone(), cause: run.describe_failure(), member });
    }
    match check_caught_up(view.of(run), rollout) {
        Err(reason) if reason.is_hold() || reason == WaitingOn::Decision => Err(reason),
        // A catch-up can wait for weeks, and must not hide a cluster that runs something else.
        result => check_drift(view.of(run)).and(result),
    }
}

/// Checks that no member of a successful run has drift that is not repaired (rule 22).
fn check_drift(view: RunView<'_>) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { inputs, .. } } = view;
    let to_problem = |name: &MemberName| member_problem(name, inputs.report(name).map(|(_, report)| report));
    let (drifted, reassigned): (Vec<_>, Vec<_>) = view
        .drifted_members()
        .into_iter()
        .partition(|name| inputs.report(name).is_some_and(|(_, report)| report.is_drifted()));
    if !drifted.is_empty() {
        let members = drifted.into_iter().map(to_problem).collect();
        return Err(WaitingOn::Drifted { members, revision: run.revision.clone() });
    }
    // The agent cannot re-create a workload of which the payload has only images or fields.
    if view.count(Category::WorkloadMissing) > 0 {
        let members = view.problems(Category::WorkloadMissing);
        return Err(WaitingOn::WorkloadMissing { members, workload: format::workload(&run.payload) });
    }
    // After a success, the only change that a member can reject is a repair.
    if view.count(Category::Rejected) > 0 {
        return Err(WaitingOn::Rejected { members: view.problems(Category::Rejected) });
    }
    // A retry has repaired nothing until the agent reports on it.
    if !reassigned.is_empty() {
        let members = reassigned.into_iter().map(to_problem).collect();
        return Err(WaitingOn::MemberHealth { members, until: None, auto_rollback: false });
    }
    Ok(())
}

/// Checks that a deleted rollout has ended its rollback, withdrawn from `members` and released its finalizer (rule 34).
fn check_withdrawn(view: RolloutView<'_>, members: ShortList<MemberName>) -> Result<(), WaitingOn> {
    rollback_in_progress(view).map_or(Ok(()), Err)?;
    match (members.is_empty(), view.state.header.finalizer_released) {
        (true, true) => Ok(()),
        (true, false) => Err(WaitingOn::Decision),
        (false, _) => Err(WaitingOn::Withdrawal { members }),
    }
}

/// Checks that every selected member has the revision of a successful run.
fn check_caught_up(view: RunView<'_>, rollout: &Rollout) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let pending = view.pending_members();
    let analysis = if run.is_catch_up_held() { Ok(()) } else { check_catch_up_analysis(view) };
    if analysis.as_ref().is_err_and(WaitingOn::is_hold) {
        return analysis;
    }
    if pending.is_empty() && !run.is_catch_up_held() {
        return check_selection(view, rollout).and_then(|()| check_cleanup(view.rollout)).and(analysis);
    }
    let (cordoned, deferred): (Vec<_>, Vec<_>) =
        pending.into_iter().partition(|name| inputs.is_blocked_by_cordon(name, state.phase_in(run, name)));
    if !run.is_catch_up_held() && deferred.iter().all(|name| inputs.is_unreachable(name)) {
        check_cleanup(view.rollout)?;
        analysis?;
        return Err(WaitingOn::Deferred {
            members: deferred.into_iter().cloned().collect(),
            cordoned: cordoned.into_iter().cloned().collect(),
            revision: run.revision.clone(),
        });
    }
    if may_observe(view)?.paused {
        return Err(WaitingOn::Paused { remaining: None });
    }
    check_catch_up(view)?;
    Err(WaitingOn::Decision)
}

/// Unreachable members and members that became unhealthy later do not hold a catch-up.
fn check_catch_up(view: RunView<'_>) -> Result<(), WaitingOn> {
    check_deadlines(view)?;
    check_obstacles(view)?;
    check_updates(view)
}

/// Checks that a successful run covers the current selection. The status can be written between a change and the decision on it.
fn check_selection(view: RunView<'_>, rollout: &Rollout) -> Result<(), WaitingOn> {
    let RolloutView { state, inputs, is_for_decision, .. } = view.rollout;
    // A decision has already synced the plan, so only an empty plan or a claim conflict is left to report.
    if is_for_decision && !state.plan.is_empty() && state.header.contested_with.is_empty() {
        return Ok(());
    }
    check_claims(rollout, inputs)?;
    let selected = select_members(rollout, &inputs.members).members;
    let planned: BTreeSet<&MemberName> = state.plan.iter().collect();
    let has_joiner =
        selected.iter().any(|name| !planned.contains(name) && state.phase_of(name) != MemberPhase::Skipped);
    if has_joiner || view.total().total < planned.len() {
        return Err(WaitingOn::Decision);
    }
    if selected.is_empty() || planned.is_empty() {
        return Err(no_members(view, rollout));
    }
    Ok(())
}

/// Returns what a run in progress waits for.
fn run_reason(view: RunView<'_>) -> WaitingOn {
    may_end_phase(view).err().unwrap_or(WaitingOn::Decision)
}

/// Returns the reason that the status shows for a run in progress. `waiting` is that of the rollout.
pub(crate) fn select_run_reason(view: RunView<'_>, waiting: Option<&WaitingOn>) -> WaitingOn {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    // A run that is about to be replaced waits for whatever holds its replacement.
    let is_shared = current_run(state, inputs).is_some_and(|current| current.id == run.id)
        || may_observe(view).err() == Some(WaitingOn::Decision);
    match waiting {
        Some(waiting) if is_shared => waiting.clone(),
        _ => run_reason(view),
    }
}

/// Returns the runs in progress that the rollout's own reason does not describe, each with what only it waits for.
pub(crate) fn earlier_reasons(view: RolloutView<'_>) -> Vec<(&Run, WaitingOn)> {
    let current = current_run(view.state, view.inputs).map(|run| run.id);
    let earlier = view.state.active_runs().filter(|run| Some(run.id) != current);
    let reasons = earlier.filter_map(|run| match may_observe(view.of(run)) {
        Ok(_) => Some((run, run_reason(view.of(run)))),
        Err(held @ WaitingOn::EarlierRevisionRejected { .. }) if run.number < view.state.header.runs_started => {
            Some((run, held))
        }
        Err(_) => None,
    });
    reasons.collect()
}

/// Returns the oldest of those runs that is on hold, with its reason.
pub(crate) fn earlier_hold(view: RolloutView<'_>) -> Option<(&Run, WaitingOn)> {
    earlier_reasons(view).into_iter().find(|(_, reason)| reason.is_hold())
}

/// Returns the hold of the catch-up to the accepted revision, if `waiting` describes something else.
pub(crate) fn catch_up_hold(view: RolloutView<'_>, waiting: Option<&WaitingOn>) -> Option<WaitingOn> {
    let RolloutView { state, inputs, .. } = view;
    // If v1 is accepted and v2 is the latest run, `waiting` describes v2, but a new cluster still catches up to v1.
    let run = state.accepted_run().filter(|run| run.number < state.header.runs_started || run.is_rolled_back())?;
    let is_suspended = matches!(waiting, Some(WaitingOn::HubRestored { .. } | WaitingOn::StoreRebuilt { .. }));
    if is_suspended || inputs.desired.is_deleted() {
        return None;
    }
    let view = view.of(run);
    let has_failed = view.total().failed > 0 && state.active_runs().next().is_none();
    if run.is_catch_up_held() && (has_failed || !view.pending_members().is_empty()) {
        return may_observe(view).err().filter(|reason| !matches!(reason, WaitingOn::Invalid { .. }));
    }
    let mut reasons = [check_catch_up(view), check_policies(view, Category::PolicyHeld), check_catch_up_analysis(view)]
        .into_iter()
        .filter_map(Result::err);
    reasons.find(WaitingOn::is_hold)
}

/// Returns the waiting reason for members that count as unreachable because their agents reach the wrong cluster.
fn cluster_mismatch(view: RolloutView<'_>) -> Option<WaitingOn> {
    let latest = view.of(view.state.run()?);
    let names = latest.members(Category::UnreachableAssigned).chain(latest.members(Category::UnreachableUnassigned));
    let members: ShortList<MemberName> = names.filter(|name| view.inputs.mismatch(name).is_some()).cloned().collect();
    let text = view.inputs.mismatch(members.first.first()?)?.to_owned();
    Some(WaitingOn::ClusterMismatch { members, text })
}

/// Returns the waiting reason for a failure in the rollback window that does not start a rollback.
pub(crate) fn degraded_after_success(state: &RolloutState, inputs: &Inputs) -> Option<WaitingOn> {
    let run = state.run_in_window()?;
    let failure = GateReport::of(run, state, inputs).window_failure()?;
    let reason = describe_only_reported(failure.only_reported?);
    Some(WaitingOn::DegradedAfterSuccess {
        revision: run.revision.clone(),
        cause: describe_window_problem(&failure.problem),
        reason,
    })
}
