//! Selects the reason a rollout is waiting. Reasons that block everything take precedence over the next phase of normal
//! progress.
//!
//! The reason describes the latest run. A hold of the other [`crate::Campaign`], the catch-up to the last accepted
//! revision, is reported separately by [`catch_up_hold`].

use std::collections::BTreeSet;

use crds::{GateMode, RollbackMode, Verdict};

use super::policy::policy_reason;
use super::{PayloadDescription, WaitingOn};
use crate::analysis::find_step_delay;
use crate::analysis::required::pending_result;
use crate::analysis::warnings::describe_preflight;
use crate::analysis::window::{manual_rollback_reason, window_failure};
use crate::analysis::{Finding, GateEvaluation, Preflight, missing_source, missing_source_in_run};
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::model::stability::Instability;
use crate::planning::approvals::has_irreplaceable_member;
use crate::planning::claims::ClaimAvailability;
use crate::planning::dependencies::dependency_wait;
use crate::planning::stages::needs_extending_run;
use crate::progress::reports::member_problem;
use crate::progress::rollback::{RollbackCategory, members_without_known_good};
use crate::progress::tally::{MemberCategory, describe_unhealthy, progress_deadline};
use crate::recovery::hub::missing_hold_end;
use crate::status::view::RolloutView;
use crate::{
    Clock, DesiredState, Hold, Inputs, MemberPhase, MemberProblem, Millis, Payload, RollbackCheck, Rollout,
    RolloutState, Run, RunPhase, ShortList, detect_hub_restore, is_missing, select_members,
};

/// Returns the reason the rollout is waiting, or `None` if it is done.
pub fn waiting_on(state: &RolloutState, inputs: &Inputs) -> Option<WaitingOn> {
    select_reason(&RolloutView::new(state, &state.effective_inputs(inputs)))
}

/// Returns the reason the rollout in `view` is waiting, or `None` if it is done.
pub(crate) fn select_reason(view: &RolloutView<'_>) -> Option<WaitingOn> {
    let reason = reason_from_progress(view);
    let reason = policy_analysis_reason(view, reason.as_ref()).or(reason);
    let may_hide_mismatch = matches!(
        reason,
        None | Some(
            WaitingOn::MemberUnreachable { .. } | WaitingOn::StrictTolerance { .. } | WaitingOn::Deferred { .. }
        )
    );
    may_hide_mismatch.then(|| cluster_mismatch(view)).flatten().or(reason)
}

/// Returns the waiting reason for the analysis of a policy, if it says more than the `other` reason.
fn policy_analysis_reason(view: &RolloutView<'_>, other: Option<&WaitingOn>) -> Option<WaitingOn> {
    if other.is_some_and(|other| other.is_hold() || matches!(other, WaitingOn::Approval { .. })) {
        return None;
    }
    // A newer revision that is on its way may be the fix.
    let advancing = view.inputs.desired.rollout().filter(|rollout| other.is_some() && !rollout.paused);
    let payload = advancing.and_then(|rollout| rollout.payload.as_ref());
    let (result, until) =
        pending_result(view.state, view.inputs, |one| payload.is_none_or(|payload| payload.revision == one.revision))?;
    let verdict = result
        .verdict
        .filter(|_| result.failure().is_none() && (result.needs_retry || result.is_hold(view.inputs.now)));
    let is_only_wait = matches!(
        other,
        None | Some(
            WaitingOn::Decision
                | WaitingOn::Deferred { .. }
                | WaitingOn::Withdrawal { .. }
                | WaitingOn::Gate { verdict: Some(Verdict::Pass), .. }
        )
    );
    (verdict.is_some() || is_only_wait).then(|| WaitingOn::PolicyAnalysis {
        verdict,
        text: result.text,
        until: until.filter(|_| verdict.is_none()),
    })
}

/// Returns the waiting reason for a catch-up in which a member has failed the analysis of a policy.
fn policy_failure(run: &Run) -> Option<WaitingOn> {
    Some(WaitingOn::PolicyAnalysis {
        verdict: Some(Verdict::Fail),
        text: run.gating.policy_failure.clone()?,
        until: None,
    })
}

/// Returns the waiting reason for members that count as unreachable because their agents reach the wrong cluster.
fn cluster_mismatch(view: &RolloutView<'_>) -> Option<WaitingOn> {
    let groups = &view.tally(CampaignKind::Latest)?.groups;
    let unreachable = [MemberCategory::UnreachableAssigned, MemberCategory::UnreachableUnassigned];
    let names = unreachable.into_iter().flat_map(|category| groups.in_category(category));
    let members: ShortList<String> = names.filter(|name| view.inputs.mismatch(name).is_some()).cloned().collect();
    let text = view.inputs.mismatch(members.first.first()?)?.to_owned();
    Some(WaitingOn::ClusterMismatch { members, text })
}

fn reason_from_progress(view: &RolloutView<'_>) -> Option<WaitingOn> {
    let RolloutView { state, inputs, .. } = view;
    let recorded = inputs.hub.restored.as_ref().map(|restore| restore.evidence.clone());
    let detected = || detect_hub_restore(&state.header, &inputs.desired, &inputs.hub).filter(|_| inputs.hub_fresh);
    if let Some(evidence) = recorded.or_else(detected) {
        return Some(WaitingOn::HubRestored { evidence });
    }
    if let Some(until) = missing_hold_end(&state.header).filter(|_| is_missing(&state.header, &inputs.hub)) {
        return Some(WaitingOn::RolloutMissing { until });
    }
    let rollout = match &inputs.desired {
        DesiredState::Deleted { .. } => return rollback_reason(view, None).or_else(|| withdrawal_reason(state)),
        DesiredState::Invalid { problems, .. } => {
            let problems = problems.iter().map(|problem| problem.with_member_names(&inputs.members)).collect();
            return Some(WaitingOn::Invalid { problems });
        }
        DesiredState::Present { rollout } => rollout,
    };
    match state.header.hold {
        Some(Hold::StoreRebuilt { .. }) => return Some(store_rebuilt(state, inputs)),
        None => {}
    }
    if let Some(rollback) = rollback_reason(view, Some(rollout)) {
        return Some(rollback);
    }
    let Some(payload) = &rollout.payload else { return Some(WaitingOn::NoPayload) };
    let run = state.run().filter(|run| run.revision == payload.revision);
    let is_finishing = run.is_some_and(|run| run.phase == RunPhase::Finishing);
    if state.header.quarantine.contains(&payload.revision) && !is_finishing {
        return Some(quarantine_reason(view, payload));
    }
    let Some(run) = run.filter(|run| !run.awaits_rerun() && !state.needs_restart(rollout, inputs)) else {
        return Some(reason_before_start(state, rollout, inputs));
    };
    match run.phase {
        RunPhase::Succeeded => {
            return degraded_after_success(state, inputs)
                .or_else(|| policy_failure(run))
                .or_else(|| catch_up_reason(view, rollout, run));
        }
        RunPhase::Finishing => return Some(finishing_reason(view, run)),
        _ if run.is_finished() => return None,
        _ => {}
    }
    if rollout.paused {
        return Some(WaitingOn::Paused { remaining_millis: remaining_pause_millis(&run.phase, inputs.now) });
    }
    if state.planned_members().is_empty() {
        let no_members = workload_missing_everywhere(state, run, inputs).or_else(|| claim_conflict(rollout, inputs));
        return Some(no_members.unwrap_or(WaitingOn::NoMembersSelected));
    }
    if let Some(stage) = run.empty_stage() {
        return Some(WaitingOn::StageEmpty { stage: stage.name.clone(), policy: stage.required_by.clone() });
    }
    if let Some(source) = missing_source_in_run(run, rollout, &inputs.gates).filter(|_| !run.restoring) {
        return Some(WaitingOn::SourceMissing { source });
    }
    let waiting_reason = blocking_member_problem(view, CampaignKind::Latest, run)
        .or_else(|| rollback_blocked(view, run))
        .or_else(|| preflight_reason(view, CampaignKind::Latest, run))
        .or_else(|| normal_progress(view, run));
    Some(waiting_reason.unwrap_or(WaitingOn::Decision))
}

/// Returns the waiting reason for a failure in the rollback window that does not start a rollback.
pub(crate) fn degraded_after_success(state: &RolloutState, inputs: &Inputs) -> Option<WaitingOn> {
    let (run, reason) = (state.run_in_window()?, manual_rollback_reason(state, inputs)?);
    let cause = window_failure(state, inputs)?.text;
    Some(WaitingOn::DegradedAfterSuccess { revision: run.revision.clone(), cause, reason })
}

fn store_rebuilt(state: &RolloutState, inputs: &Inputs) -> WaitingOn {
    let run = state.run().map(|run| (run.number, run.revision.clone()));
    let unknown = state.planned_members().iter().filter(|name| !inputs.has_uploaded(name)).cloned().collect();
    WaitingOn::StoreRebuilt { run, unknown }
}

fn withdrawal_reason(state: &RolloutState) -> Option<WaitingOn> {
    let members: ShortList<String> = state.members.keys().cloned().collect();
    match (members.is_empty(), state.header.finalizer_released) {
        (true, true) => None,
        (true, false) => Some(WaitingOn::Decision),
        (false, _) => Some(WaitingOn::Withdrawal { members }),
    }
}

/// Returns the waiting reason for a rollback in progress, if there is one.
fn rollback_reason(view: &RolloutView<'_>, rollout: Option<&Rollout>) -> Option<WaitingOn> {
    let run = view.state.rolling_back_run()?;
    let (rolled_back, updated) =
        (view.rollback_progress().count(RollbackCategory::RolledBack), view.rollback_progress().total());
    let desired = rollout.and_then(|rollout| rollout.payload.as_ref());
    let needs_new_run = |desired: &Payload| desired.revision != run.revision || run.failure.reverted;
    if desired.is_some_and(|desired| needs_new_run(desired) && !view.state.is_revert(&desired.revision)) {
        return Some(WaitingOn::RollbackBeforeUpdate { rolled_back, updated });
    }
    let in_progress = view.rollback_progress().count(RollbackCategory::RollingBack)
        + view.rollback_progress().count(RollbackCategory::Overdue);
    let members = view.list_unless_deciding(in_progress, || rolling_back_members(view));
    Some(WaitingOn::Rollback { members, cause: run.describe_failure(), rolled_back, updated })
}

fn rolling_back_members(view: &RolloutView<'_>) -> ShortList<MemberProblem> {
    view.rollback_problems(RollbackCategory::RollingBack).concat(view.rollback_problems(RollbackCategory::Overdue))
}

/// Returns the waiting reason for members that joined after a successful run or were unreachable during it, or `None`
/// if every planned member has the revision.
fn catch_up_reason(view: &RolloutView<'_>, rollout: &Rollout, run: &Run) -> Option<WaitingOn> {
    let RolloutView { state, inputs, .. } = view;
    let latest = state.latest.as_ref()?;
    if !run.allows_catch_up() {
        let members = latest.failed_members(&state.members).into_iter().map(str::to_owned).collect();
        let (failures, allowed) = (run.worst_stage().failures, run.worst_stage().failure_limit);
        return Some(WaitingOn::CatchUpHeld {
            failures,
            allowed,
            members,
            pending: latest.pending_members(&state.members).len(),
        });
    }
    let pending = view.pending_members();
    let are_all_started = !latest.unstarted_members().iter().any(|name| state.phase_of(name).is_pending());
    if pending.is_empty() && are_all_started {
        if view.is_plan_current && !latest.members.is_empty() {
            return None;
        }
        return claim_conflict(rollout, inputs).or_else(|| selection_reason(view, rollout, run));
    }
    if needs_extending_run(state, rollout, latest.unstarted_members(), inputs) {
        return Some(reason_before_start(state, rollout, inputs));
    }
    let (cordoned, deferred): (Vec<_>, Vec<_>) =
        pending.into_iter().partition(|name| inputs.is_blocked_by_cordon(name, state.phase_of(name)));
    if are_all_started && deferred.iter().all(|name| inputs.is_unreachable(name)) {
        let to_owned_names = |names: Vec<&str>| names.into_iter().map(str::to_owned).collect();
        let (cordoned, members) = (to_owned_names(cordoned), to_owned_names(deferred));
        return Some(WaitingOn::Deferred { members, cordoned, revision: run.revision.clone() });
    }
    if rollout.paused {
        return Some(WaitingOn::Paused { remaining_millis: None });
    }
    // Unreachable members and members that became unhealthy later do not hold the catch-up, even if they need manual
    // pod deletion.
    let waiting_reason = blocking_update_problem(view, CampaignKind::Latest, run)
        .or_else(|| preflight_reason(view, CampaignKind::Latest, run));
    Some(waiting_reason.or_else(|| members_in_progress(view, run, true)).unwrap_or(WaitingOn::Decision))
}

/// Returns the reason why a successful run does not cover the current selection: no member is left, or a selected member
/// is not in the plan yet. The status can be written between a spec change and the decision on it.
fn selection_reason(view: &RolloutView<'_>, rollout: &Rollout, run: &Run) -> Option<WaitingOn> {
    let RolloutView { state, inputs, .. } = view;
    let selected = select_members(rollout, &inputs.members).members;
    let planned: BTreeSet<&String> = state.planned_members().iter().collect();
    if selected.iter().any(|name| !planned.contains(name) && state.phase_of(name) != MemberPhase::Skipped) {
        return Some(WaitingOn::Decision);
    }
    let is_empty = selected.is_empty() || planned.is_empty();
    is_empty.then(|| workload_missing_everywhere(state, run, inputs).unwrap_or(WaitingOn::NoMembersSelected))
}

/// Returns the reason the catch-up to the previously accepted revision is on hold after a failed run, if any.
///
/// This is reported in addition to `waiting`, which describes the latest run. Returns `None` while the rollout is being
/// deleted, or is on hold after a hub restore or store loss.
pub(crate) fn catch_up_hold(view: &RolloutView<'_>, waiting: Option<&WaitingOn>) -> Option<WaitingOn> {
    let is_frozen = matches!(waiting, Some(WaitingOn::HubRestored { .. } | WaitingOn::StoreRebuilt { .. }));
    let is_inactive = is_frozen || view.inputs.desired.is_deleted();
    let campaign = view.state.catch_up.as_ref().filter(|_| !is_inactive)?;
    let (run, records) = (&campaign.run, &view.state.members);
    if !run.allows_catch_up() {
        let members = campaign.failed_members(records).into_iter().map(str::to_owned).collect();
        let (failures, allowed, pending) =
            (run.worst_stage().failures, run.worst_stage().failure_limit, campaign.unassigned_members(records).len());
        return policy_failure(run).or(Some(WaitingOn::EarlierCatchUpHeld { failures, allowed, members, pending }));
    }
    let problems_in = |category| view.problems(CampaignKind::CatchUp, category);
    if let Some(blocking_reason) = deadline_exceeded(problems_in(MemberCategory::Overdue), run)
        .or_else(|| rejection_reason(problems_in(MemberCategory::Rejected)))
    {
        return Some(blocking_reason);
    }
    let awaiting = problems_in(MemberCategory::AwaitingPodDeletion);
    if !awaiting.is_empty() && problems_in(MemberCategory::Applying).is_empty() {
        return Some(WaitingOn::ManualPodDeletion { members: awaiting });
    }
    agent_too_old(view, CampaignKind::CatchUp, run)
        .or_else(|| variable_reason(view, CampaignKind::CatchUp, run))
        .or_else(|| unresolved_reason(view, CampaignKind::CatchUp, run))
        .or_else(|| policy_reason(view, CampaignKind::CatchUp, MemberCategory::PolicyHeld))
        .or_else(|| preflight_reason(view, CampaignKind::CatchUp, run).filter(WaitingOn::is_hold))
        .or_else(|| policy_analysis_reason(view, None).filter(WaitingOn::is_hold))
}

/// Returns the waiting reason for a failed run in which only the failed members roll back.
fn finishing_reason(view: &RolloutView<'_>, run: &Run) -> WaitingOn {
    let categories = [
        MemberCategory::Overdue,
        MemberCategory::UnhealthyTooLong,
        MemberCategory::Rejected,
        MemberCategory::WorkloadMissing,
        MemberCategory::ManagedByGitOps,
        MemberCategory::Unhealthy,
        MemberCategory::AwaitingPodDeletion,
        MemberCategory::Applying,
        MemberCategory::RollingBack,
    ];
    let problems = categories.into_iter().map(|category| view.problems(CampaignKind::Latest, category));
    let members = problems.fold(ShortList::default(), ShortList::concat);
    WaitingOn::Finishing { members, cause: run.describe_failure() }
}

fn quarantine_reason(view: &RolloutView<'_>, payload: &Payload) -> WaitingOn {
    let state = view.state;
    let description = PayloadDescription::of(&payload.revision, &payload.content);
    let Some(run) = state.run().filter(|run| run.revision == payload.revision) else {
        return WaitingOn::Quarantined { payload: description, cause: String::new() };
    };
    if run.phase == RunPhase::Failed {
        let members = rolling_back_members(view);
        if !members.is_empty() {
            return WaitingOn::RollbackIncomplete { members, payload: description };
        }
        let members: ShortList<String> = members_without_known_good(state, view.inputs).into_iter().cloned().collect();
        if !members.is_empty() {
            return WaitingOn::NoKnownGoodState { members, payload: description, cause: run.describe_failure() };
        }
    }
    if run.phase == RunPhase::Halted {
        let on_revision = state.planned_members().iter().filter(|name| state.phase_of(name).is_assigned()).count();
        return WaitingOn::MaxFailuresExceeded { cause: run.describe_failure(), on_revision, payload: description };
    }
    WaitingOn::Quarantined { payload: description, cause: run.describe_failure() }
}

fn reason_before_start(state: &RolloutState, rollout: &Rollout, inputs: &Inputs) -> WaitingOn {
    let selection = select_members(rollout, &inputs.members);
    let availability = ClaimAvailability::of(rollout, &selection.members, &inputs.claims);
    let contested = availability.contested_members();
    let contested_count = contested.len();
    // A rollout that has started before continues without the contested members, as long as any member is left and
    // no approval depends on a contested one.
    let conflicted = (contested_count > 0
        && (state.header.runs_started == 0 || contested_count == selection.members.len()))
        || has_irreplaceable_member(state, rollout, &selection.members, inputs, |name| {
            contested.contains(name.as_str())
        });
    if !selection.missing.is_empty() {
        WaitingOn::TargetMissing { names: selection.missing.into_iter().collect() }
    } else if selection.members.is_empty() {
        WaitingOn::NoMembersSelected
    } else if conflicted {
        WaitingOn::Conflicted { holders: availability.contested }
    } else if let Some(source) = missing_source(rollout, &inputs.gates) {
        WaitingOn::SourceMissing { source }
    } else if let Some(catch_up) = state.catch_up.as_ref().filter(|_| state.catch_up_deadline().is_some()) {
        let updated = state.planned_members().len();
        let rolled_back = updated.saturating_sub(catch_up.pending_members(&state.members).len());
        WaitingOn::RollbackBeforeUpdate { rolled_back, updated }
    } else if inputs.hub_fresh {
        dependency_wait(state, rollout, inputs).map_or(WaitingOn::Decision, WaitingOn::Dependency)
    } else {
        hub_unreachable(inputs)
    }
}

/// Returns the waiting reason for a rollout whose members were all skipped because they lack the workload.
fn workload_missing_everywhere(state: &RolloutState, run: &Run, inputs: &Inputs) -> Option<WaitingOn> {
    let to_problem = |name: &str| member_problem(name, inputs.report(name).map(|(_, report)| report));
    let members: ShortList<MemberProblem> = state.skipped_members().into_iter().map(to_problem).collect();
    (!members.is_empty())
        .then(|| WaitingOn::WorkloadMissingEverywhere { members, workload: format::workload(&run.payload) })
}

/// Returns the waiting reason for selected members that other rollouts have claimed.
fn claim_conflict(rollout: &Rollout, inputs: &Inputs) -> Option<WaitingOn> {
    let members = select_members(rollout, &inputs.members).members;
    let holders = ClaimAvailability::of(rollout, &members, &inputs.claims).contested;
    (!holders.is_empty()).then_some(WaitingOn::Conflicted { holders })
}

fn remaining_pause_millis(phase: &RunPhase, now: Millis) -> Option<i64> {
    match phase {
        RunPhase::Pausing(clock) | RunPhase::Soaking(clock) => Some(match clock {
            Clock::Running { ends_at } => (ends_at - now).max(0),
            Clock::Stopped { remaining_millis } => *remaining_millis,
        }),
        _ => None,
    }
}

/// Returns the member problem that blocks all further updates, if any.
fn blocking_member_problem(view: &RolloutView<'_>, kind: CampaignKind, run: &Run) -> Option<WaitingOn> {
    // The status can be written before the decision that rolls a failed member back. It must not report a hold then,
    // because Helm and Flux give up on a stalled object.
    let has_failed = view.count(MemberCategory::Overdue) + view.count(MemberCategory::UnhealthyTooLong) > 0;
    if has_failed && run.strategy.failure_rules.mode == RollbackMode::Automatic {
        return Some(WaitingOn::Decision);
    }
    if let Some(members) = non_empty(view.problems(kind, MemberCategory::Overdue)) {
        return deadline_exceeded(members, run);
    }
    if let Some(members) = non_empty(view.problems(kind, MemberCategory::UnhealthyTooLong)) {
        let first = members.first.first().and_then(|member| view.state.members.get(&member.name));
        let reason = describe_unhealthy(first, &run.strategy.failure_rules);
        return Some(WaitingOn::MemberFailed { members, reason });
    }
    if let Some(blocking_reason) = blocking_update_problem(view, kind, run) {
        return Some(blocking_reason);
    }
    if let Some(members) = non_empty(view.problems(kind, MemberCategory::Unhealthy)) {
        return Some(no_longer_healthy(view, run, members));
    }
    let (members, allowed) = (view.names(kind, MemberCategory::UnreachableAssigned), run.limits.unreachable);
    (members.len() > allowed).then(|| unreachable_reason(view, members, allowed))
}

/// Returns the problem that prevents members from becoming healthy at the revision for the first time, if any.
fn blocking_update_problem(view: &RolloutView<'_>, kind: CampaignKind, run: &Run) -> Option<WaitingOn> {
    let workload_missing = || {
        let members = non_empty(view.problems(kind, MemberCategory::WorkloadMissing))?;
        Some(WaitingOn::WorkloadMissing { members, workload: format::workload(&run.payload) })
    };
    deadline_exceeded(view.problems(kind, MemberCategory::Overdue), run)
        .or_else(workload_missing)
        .or_else(|| {
            non_empty(view.problems(kind, MemberCategory::ManagedByGitOps))
                .map(|members| WaitingOn::ManagedByGitOps { members })
        })
        .or_else(|| rejection_reason(view.problems(kind, MemberCategory::Rejected)))
        .or_else(|| unresolved_reason(view, kind, run))
}

fn non_empty<T>(members: ShortList<T>) -> Option<ShortList<T>> {
    Some(members).filter(|members| !members.is_empty())
}

fn deadline_exceeded(members: ShortList<MemberProblem>, run: &Run) -> Option<WaitingOn> {
    let deadline_seconds = run.strategy.failure_rules.progress_deadline_seconds;
    non_empty(members).map(|members| WaitingOn::ProgressDeadlineExceeded { members, deadline_seconds })
}

fn rejection_reason(members: ShortList<MemberProblem>) -> Option<WaitingOn> {
    non_empty(members).map(|members| WaitingOn::Rejected { members })
}

/// Returns the waiting reason for a change that cannot be rolled back, as long as members remain to be updated.
fn rollback_blocked(view: &RolloutView<'_>, run: &Run) -> Option<WaitingOn> {
    let assigned = view.tally(CampaignKind::Latest).map_or(0, |tally| tally.assigned);
    match &run.rollback_check {
        RollbackCheck::Rejected { member, reason } if assigned < view.state.planned_members().len() => {
            Some(WaitingOn::RollbackBlocked { member: member.clone(), reason: reason.clone() })
        }
        _ => None,
    }
}

/// Returns the waiting reason for members on which a placeholder has no value.
fn unresolved_reason(view: &RolloutView<'_>, kind: CampaignKind, run: &Run) -> Option<WaitingOn> {
    let members = view.names(kind, MemberCategory::PlaceholderUnresolved);
    let problem = run.find_unresolved(members.first.first()?, None, view.inputs)?;
    let text = format!("on {}: {problem}", format::named_clusters_of(&members.first, members.len()));
    Some(WaitingOn::Preflight { finding: Finding::PlaceholderUnresolved, text })
}

/// Returns the waiting reason for members on which a variable has no usable value.
fn variable_reason(view: &RolloutView<'_>, kind: CampaignKind, run: &Run) -> Option<WaitingOn> {
    let members = view.names(kind, MemberCategory::VariableUnresolved);
    let problem = view.inputs.find_variable_problem(&run.payload, members.first.first()?)?;
    let text = format!("on {}: {problem}", format::named_clusters_of(&members.first, members.len()));
    Some(WaitingOn::Preflight { finding: Finding::PlaceholderUnresolved, text })
}

/// Returns the waiting reason for the preflight, if it keeps members from being updated now.
fn preflight_reason(view: &RolloutView<'_>, kind: CampaignKind, run: &Run) -> Option<WaitingOn> {
    Preflight::of_stages(run, &view.state.members, view.inputs)
        .find_map(|preflight| preflight_finding(view, kind, &preflight))
}

fn preflight_finding(view: &RolloutView<'_>, kind: CampaignKind, preflight: &Preflight<'_>) -> Option<WaitingOn> {
    let tally = view.tally(kind).filter(|_| view.inputs.hub_fresh)?;
    let has_failed = || GateEvaluation::of(view.state, view.inputs).is_some_and(|gate| gate.failure().is_some());
    if !preflight.can_update(tally) || has_failed() {
        return None;
    }
    if let Some(problem) = preflight.find_unresolved_control(view.state) {
        let text = format!("in the control group: {problem}");
        return Some(WaitingOn::Preflight { finding: Finding::PlaceholderUnresolved, text });
    }
    let (finding, member, sample) = preflight.worst_finding(tally)?;
    let evidence = sample.filter(|_| finding != Finding::Pending);
    let text = evidence.map_or_else(|| format!("on cluster {member}"), |sample| describe_preflight(&[member], sample));
    Some(WaitingOn::Preflight { finding, text })
}

/// Returns the waiting reason for a run without member problems.
fn normal_progress(view: &RolloutView<'_>, run: &Run) -> Option<WaitingOn> {
    let RolloutView { state, inputs, .. } = view;
    let gate = GateEvaluation::of(state, inputs);
    if let Some(failed) = gate.as_ref().filter(|gate| gate.failure().is_some()) {
        return Some(gate_reason(failed, inputs.now));
    }
    if let Some(degraded) = gate.as_ref().filter(|gate| gate.is_fleet_wide) {
        return Some(WaitingOn::ControlGroupDegraded { text: degraded.text.clone() });
    }
    if let Some(gate) = gate.as_ref().filter(|gate| gate.needs_retry) {
        return Some(WaitingOn::CheckInconclusive { text: gate.text.clone() });
    }
    let members = view.tally(CampaignKind::Latest).map_or(0, |tally| tally.assigned);
    let timer_ends_at = match run.phase {
        RunPhase::Pausing(Clock::Running { ends_at }) | RunPhase::Soaking(Clock::Running { ends_at }) => Some(ends_at),
        _ => None,
    };
    // Report members that need manual pod deletion immediately instead of at the end of the pause.
    if let Some(until) =
        timer_ends_at.filter(|until| *until > inputs.now && view.count(MemberCategory::AwaitingPodDeletion) == 0)
    {
        let soaking = matches!(run.phase, RunPhase::Soaking(_));
        return Some(if soaking { WaitingOn::Soak { until, members } } else { WaitingOn::Pause { until, members } });
    }
    if let Some(waiting_reason) = members_in_progress(view, run, false).or_else(|| missing_evidence(view, run)) {
        return Some(waiting_reason);
    }
    if let Some(text) = find_step_delay(run, view.state, inputs) {
        return Some(WaitingOn::Gate { verdict: None, text, is_hold: false });
    }
    let awaits_approval = run.phase == RunPhase::AwaitingApproval;
    let unconfigured = gate.is_none() && inputs.gates.mode_without_gate(run) == GateMode::Hold;
    if let Some(gate) = gate.filter(|gate| !(awaits_approval && gate.passes())) {
        return Some(gate_reason(&gate, inputs.now));
    }
    if timer_ends_at.is_some() && unconfigured {
        return Some(WaitingOn::GateUnconfigured);
    }
    awaits_approval.then(|| WaitingOn::approval(run, members))
}

/// Returns the waiting reason for unreachable members. If their objects are on the hub, names the hub's own agent
/// instead.
fn unreachable_reason(view: &RolloutView<'_>, members: ShortList<String>, allowed: usize) -> WaitingOn {
    match &view.inputs.hub.member {
        Some(hub) => WaitingOn::MemberUnreachable { members: [hub.name.clone()].into_iter().collect(), allowed: 0 },
        None => WaitingOn::MemberUnreachable { members, allowed },
    }
}

/// Returns the waiting reason for started waves that lack evidence: too many members are unreachable, or none is
/// healthy and reachable.
fn missing_evidence(view: &RolloutView<'_>, run: &Run) -> Option<WaitingOn> {
    let allowed = run.limits.unreachable;
    let lacks_evidence = view.tally(CampaignKind::Latest)?.evidence(run) == 0 && run.step_number() > 0;
    let unreachable_count =
        view.count(MemberCategory::UnreachableAssigned) + view.count(MemberCategory::UnreachableUnassigned);
    if unreachable_count > 0 && (lacks_evidence || unreachable_count > allowed) {
        let names = |category| view.names(CampaignKind::Latest, category);
        let members = names(MemberCategory::UnreachableAssigned).concat(names(MemberCategory::UnreachableUnassigned));
        return Some(unreachable_reason(view, members, allowed));
    }
    let cordoned = view.names(CampaignKind::Latest, MemberCategory::Cordoned);
    (lacks_evidence && !cordoned.is_empty()).then_some(WaitingOn::Cordoned { members: cordoned })
}

/// Returns the waiting reason for an active gate that has failed or whose timer has expired.
fn gate_reason(gate: &GateEvaluation, now: Millis) -> WaitingOn {
    let is_hold = gate.failure().is_some() || gate.is_hold(now);
    WaitingOn::Gate { verdict: gate.verdict, text: gate.text.clone(), is_hold }
}

/// Returns the waiting reason for members that are in progress in a run, or in its catch-up after it succeeded.
fn members_in_progress(view: &RolloutView<'_>, run: &Run, is_catching_up: bool) -> Option<WaitingOn> {
    if !view.inputs.hub_fresh {
        return Some(hub_unreachable(view.inputs));
    }
    let problems_in = |category| non_empty(view.problems(CampaignKind::Latest, category));
    let applying = view.list_unless_deciding(view.count(MemberCategory::Applying), || {
        view.problems(CampaignKind::Latest, MemberCategory::Applying)
    });
    if let Some(members) = non_empty(applying) {
        return Some(not_healthy_yet(view, run, members));
    }
    if let Some(members) = problems_in(MemberCategory::RollingBack) {
        return Some(WaitingOn::MemberRollback { members });
    }
    if let Some(members) = problems_in(MemberCategory::EarlierRollback) {
        return Some(WaitingOn::EarlierRollback { members });
    }
    let mut awaiting = view.problems(CampaignKind::Latest, MemberCategory::AwaitingPodDeletion);
    if is_catching_up {
        let is_applying =
            |member: &MemberProblem| matches!(view.state.phase_of(&member.name), MemberPhase::Applying { .. });
        awaiting = awaiting.first.into_iter().filter(is_applying).collect();
    }
    if let Some(members) = non_empty(awaiting) {
        return Some(WaitingOn::ManualPodDeletion { members });
    }
    if let Some(waiting_reason) = no_capacity(view, run) {
        return Some(waiting_reason);
    }
    let names_in = |category| {
        non_empty(view.list_unless_deciding(view.count(category), || view.names(CampaignKind::Latest, category)))
    };
    if let Some(members) = names_in(MemberCategory::Observing).or_else(|| names_in(MemberCategory::NotRequested)) {
        return Some(WaitingOn::Observation { members });
    }
    if let Some(members) = names_in(MemberCategory::AwaitingHeartbeat) {
        return Some(WaitingOn::Heartbeat { members });
    }
    agent_too_old(view, CampaignKind::Latest, run)
        .or_else(|| variable_reason(view, CampaignKind::Latest, run))
        .or_else(|| policy_reason(view, CampaignKind::Latest, MemberCategory::PolicyHeld))
        .or_else(|| policy_reason(view, CampaignKind::Latest, MemberCategory::WindowClosed))
}

/// Returns the waiting reason for members that are applying the revision, with their earliest progress deadline.
fn not_healthy_yet(view: &RolloutView<'_>, run: &Run, members: ShortList<MemberProblem>) -> WaitingOn {
    let auto_rollback = run.strategy.failure_rules.mode == RollbackMode::Automatic;
    WaitingOn::MemberHealth { until: earliest_deadline(view, run, &members), members, auto_rollback }
}

/// Returns the waiting reason for members that were healthy at the revision and have not failed yet.
fn no_longer_healthy(view: &RolloutView<'_>, run: &Run, members: ShortList<MemberProblem>) -> WaitingOn {
    let rules = &run.strategy.failure_rules;
    let mut records = members.first.iter().filter_map(|member| view.state.members.get(&member.name));
    if records.all(|record| record.stability.instability() == Instability::Disrupted) {
        let auto_rollback = rules.mode == RollbackMode::Automatic;
        return WaitingOn::MemberDisrupted { until: earliest_deadline(view, run, &members), members, auto_rollback };
    }
    WaitingOn::MemberUnhealthy { members, grace_period_seconds: rules.unhealthy_grace_period_seconds }
}

fn earliest_deadline(view: &RolloutView<'_>, run: &Run, members: &ShortList<MemberProblem>) -> Option<Millis> {
    let RolloutView { state, inputs, .. } = view;
    let deadline = |member: &MemberProblem| {
        let record = state.members.get(&member.name)?;
        progress_deadline(run, &member.name, record, inputs)
    };
    members.first.iter().filter_map(deadline).filter(|at| *at > inputs.now).min()
}

/// Returns the waiting reason for members that occupy the concurrency slots that ready members need.
fn no_capacity(view: &RolloutView<'_>, run: &Run) -> Option<WaitingOn> {
    let tally = view.tally(CampaignKind::Latest).filter(|tally| {
        tally.count(MemberCategory::Ready) > 0 && !(0..run.stages.len()).any(|stage| tally.can_update(run, stage))
    })?;
    if let Some(members) = non_empty(view.problems(CampaignKind::Latest, MemberCategory::Unhealthy)) {
        return Some(no_longer_healthy(view, run, members));
    }
    let members = view.names(CampaignKind::Latest, MemberCategory::UnreachableAssigned);
    (tally.unreachable_updating > 0).then_some(WaitingOn::StrictTolerance { members })
}

fn agent_too_old(view: &RolloutView<'_>, kind: CampaignKind, run: &Run) -> Option<WaitingOn> {
    let members = view.names(kind, MemberCategory::AgentTooOld);
    (!members.is_empty()).then(|| WaitingOn::AgentTooOld { members, required_level: run.payload.api_level() })
}

fn hub_unreachable(inputs: &Inputs) -> WaitingOn {
    /// The time without a response after which a watch is stale.
    const STALE_MILLIS: i64 = 30_000;
    WaitingOn::HubUnreachable { is_new_leader: inputs.now < inputs.leading_since + STALE_MILLIS }
}
