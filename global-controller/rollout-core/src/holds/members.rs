//! Finds the members that keep a run from updating others or from ending a step.

use crds::RollbackMode;

use crate::analysis::assess::catch_up::CatchUpResult;
use crate::analysis::assess::delayed::{find_delay, list_awaited_members, may_still_fail};
use crate::analysis::assess::hold::GateHold;
use crate::analysis::assess::preflight::{PreflightFinding, find_preflight_block};
use crate::analysis::assess::report::GateReport;
use crate::analysis::describe::delays::{Delay, describe_delay};
use crate::analysis::describe::preflight::describe_block;
use crate::analysis::describe::window::{describe_catch_up_hold, describe_pending_catch_up};
use crate::analysis::probe::late_members::list_lacking_baselines;
use crate::common::{Diagnosis, MemberName, ShortList, Timestamp, format};
use crate::model::stability::Instability;
use crate::model::{Inputs, MemberPhase, Rollout, Run};
use crate::planning::claims::find_contested;
use crate::progress::category::{Category, describe_unhealthy, progress_deadline};
use crate::progress::pod_canary::find_canary_obstacle;
use crate::progress::reports::{MemberProblem, member_problem, rollback_problems};
use crate::progress::rollback::RollbackCategory;
use crate::progress::view::{RolloutView, RunView};
use crate::waiting::WaitingOn;

/// Fails with `reason` if the list has any member.
fn require_none<T>(members: ShortList<T>, reason: impl FnOnce(ShortList<T>) -> WaitingOn) -> Result<(), WaitingOn> {
    if members.is_empty() { Ok(()) } else { Err(reason(members)) }
}

/// Checks for a member problem that blocks all further updates of a run in progress.
pub(super) fn check_health(view: RunView<'_>) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { state, .. } } = view;
    require_none(view.problems(Category::Undone), |members| WaitingOn::ManualUndo { members })?;
    check_deadlines(view)?;
    require_none(view.decisive_problems(Category::UnhealthyTooLong), |members| {
        let first = members.first.first().and_then(|member| state.members.get(&member.name));
        match run.rules.mode {
            // The next decision rolls the member back, so this is not a hold (rule 32).
            RollbackMode::Automatic => WaitingOn::Decision,
            RollbackMode::Manual => WaitingOn::MemberFailed { reason: describe_unhealthy(first, &run.rules), members },
        }
    })?;
    check_obstacles(view)?;
    require_none(view.decisive_problems(Category::Unhealthy), |members| no_longer_healthy(view, members))?;
    // An unreachable member that has v2 may be failing unseen. One that lacks v2 only delays the end of its step.
    if view.count(Category::UnreachableAssigned) > run.unreachable_limit() {
        return Err(unreachable_reason(view, view.names(Category::UnreachableAssigned)));
    }
    if run.gating.waivers.earlier_stages { Ok(()) } else { check_earlier_stages(view) }
}

/// Checks for unhealthy members, given that a later stage outweighs all of them (rule 83).
///
/// If v2 has passed a pause in prod and then becomes unhealthy in staging, the run holds but does not roll back.
fn check_earlier_stages(view: RunView<'_>) -> Result<(), WaitingOn> {
    require_none(view.problems(Category::UnhealthyTooLong), |members| {
        let text = format!("workload no longer healthy on {}: {}", members.subject(), members.format_causes());
        WaitingOn::GateHold {
            hold: GateHold::EarlierStageFailing,
            text,
            has_failures: false,
            lacks_requests: false,
            member: None,
        }
    })?;
    require_none(view.problems(Category::Unhealthy), |members| match no_longer_healthy(view, members) {
        WaitingOn::MemberDisrupted { members, until, .. } => {
            WaitingOn::MemberDisrupted { members, until, auto_rollback: false }
        }
        reason => reason,
    })
}

/// Checks for members that have missed their progress deadline and are not rolled back.
pub(crate) fn check_deadlines(view: RunView<'_>) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { state, .. } } = view;
    require_none(view.problems(Category::Overdue), |members| {
        // The status can be written before the decision that rolls a failed member back. It must not report a hold then,
        // because Helm and Flux give up on a stalled object.
        if members.first.iter().filter_map(|member| state.members.get(&member.name)).any(|one| run.rolls_back(one)) {
            return WaitingOn::Decision;
        }
        // An outage or a crash loop fails a member long before its deadline.
        let first = members.first.first().and_then(|member| state.members.get(&member.name));
        let has_failed_early =
            first.is_some_and(|record| record.stability.is_down || record.stability.is_crash_looping);
        if has_failed_early && run.rules.mode == RollbackMode::Manual {
            return WaitingOn::MemberFailed { reason: describe_unhealthy(first, &run.rules), members };
        }
        WaitingOn::ProgressDeadlineExceeded { members, deadline_seconds: run.rules.progress_deadline_seconds }
    })
}

/// Checks for what keeps members from applying the revision.
pub(crate) fn check_obstacles(view: RunView<'_>) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { inputs, .. } } = view;
    require_none(view.problems(Category::WorkloadMissing), |members| WaitingOn::WorkloadMissing {
        members,
        workload: format::workload(&run.payload),
    })?;
    require_none(view.problems(Category::ManagedByGitOps), |members| WaitingOn::ManagedByGitOps { members })?;
    require_none(view.problems(Category::Rejected), |members| WaitingOn::Rejected { members })?;
    require_none(view.names(Category::PodCanaryUnsupported), |members| {
        let obstacle =
            members.first.first().and_then(|name| find_canary_obstacle(run, name, view.rollout.state, inputs));
        let obstacle = obstacle.map(|cause| cause.to_string()).unwrap_or_default();
        let obstacle = format::truncate_middle(&obstacle, format::MAX_MESSAGE_CHARS * 3 / 4);
        let text = format!("on {}: {obstacle}", members.format_clusters());
        // After `{pods: 1, approval: Required}`, a full update would pass the approval, so `resume` is not enough (rule
        // 9).
        if run.guards_pods() {
            let stage = run.stage_name().clone();
            return WaitingOn::FullUpdateApproval {
                text,
                stage,
                step: run.step_number(),
                revision: run.revision.clone(),
            };
        }
        WaitingOn::Preflight { finding: PreflightFinding::PodCanaryUnsupported, diagnosis: Diagnosis::new(text) }
    })?;
    require_none(view.names(Category::PlaceholderUnresolved), |members| {
        unresolved_reason(&members, |name| run.find_unresolved(name, None, inputs))
    })
}

/// Returns the waiting reason for members that lack the value of a placeholder or variable. The first stands for all.
fn unresolved_reason(
    members: &ShortList<MemberName>,
    describe: impl Fn(&MemberName) -> Option<Diagnosis>,
) -> WaitingOn {
    let problem = members.first.first().and_then(describe).unwrap_or_default();
    let diagnosis = problem.with_context(&format!("on {}", members.format_clusters()));
    WaitingOn::Preflight { finding: PreflightFinding::PlaceholderUnresolved, diagnosis }
}

/// Checks the preflight of the members that could otherwise be updated now (rule 26).
pub(crate) fn check_preflights(view: RunView<'_>) -> Result<(), WaitingOn> {
    if !view.can_update(view.run.stage_index) {
        return Ok(());
    }
    let Some(block) = find_preflight_block(view) else { return Ok(()) };
    Err(WaitingOn::Preflight {
        finding: block.finding,
        diagnosis: describe_block(&block, view.run, view.rollout.inputs),
    })
}

/// Stops the updates while a member that has rolled back still fails. The revision may have damaged it, and would otherwise
/// damage the rest of the wave before a second failure rejects it (rule 93).
pub(super) fn check_rolled_back(view: RunView<'_>) -> Result<(), WaitingOn> {
    if view.count(Category::Ready) == 0 {
        return Ok(());
    }
    let members: ShortList<_> = view.delayed().filter(|name| may_still_fail(view, name)).cloned().collect();
    if members.is_empty() { Ok(()) } else { delay_reason(view, members) }
}

/// Checks that few enough members wait for a healthy baseline for the step to go on without them (rule 93).
pub(super) fn check_baselines(view: RunView<'_>) -> Result<(), WaitingOn> {
    if view.count(Category::AwaitingBaseline) <= view.run.max_postponed() {
        return Ok(());
    }
    delay_reason(view, view.names(Category::AwaitingBaseline))
}

/// Checks that no member has yet to pass its retry, that a step leaves at most a tenth of its wave behind, and a stage no member
/// (rules 91 and 93).
pub(super) fn check_delayed(view: RunView<'_>) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let delayed = list_awaited_members(view);
    let has_failed = |name: &&MemberName| state.members.get(*name).is_some_and(|one| one.attempt.has_failed_once());
    let retried: ShortList<_> = delayed.iter().copied().filter(has_failed).cloned().collect();
    if !retried.is_empty() {
        return delay_reason(view, retried);
    }
    // Once prod has passed a pause, a second failure in staging could no longer reject the run (rule 83).
    let is_in_stage =
        delayed.iter().all(|name| inputs.stage_of(run, name, state.members.get(*name)) == run.stage_index);
    if delayed.is_empty() || (delayed.len() <= run.max_postponed() && is_in_stage && !run.is_past_steps()) {
        return Ok(());
    }
    delay_reason(view, delayed.into_iter().cloned().collect())
}

/// Fails with the reason of the listed member that most needs a user.
fn delay_reason(view: RunView<'_>, mut members: ShortList<MemberName>) -> Result<(), WaitingOn> {
    let now = view.rollout.inputs.now;
    let is_widespread = is_most_of_wave_postponed(view);
    let is_hold =
        |delay: &Delay| delay.hold_at.is_some_and(|at| at <= now || (is_widespread && delay.is_baseline_failing));
    let delays = members
        .first
        .iter()
        .enumerate()
        .filter_map(|(index, name)| Some((index, describe_delay(find_delay(view, name)?))));
    let worst = delays.min_by_key(|(_, delay)| (!is_hold(delay), !delay.is_baseline_failing));
    let Some((index, delay)) = worst else { return Err(WaitingOn::Decision) };
    members.first[..=index].rotate_right(1);
    Err(WaitingOn::Delayed { members, is_hold: is_hold(&delay), delay })
}

/// Returns whether too many members wait for a healthy baseline to be separate bursts. The revision may be the cause, and the
/// sample of unchanged clusters has no member of a wave that later steps follow (rule 91).
fn is_most_of_wave_postponed(view: RunView<'_>) -> bool {
    let waiting = view.count(Category::AwaitingBaseline);
    waiting > 2 && 2 * waiting > view.run.wave_size() && view.run.first_update_at().is_some()
}

/// Checks that every reachable member has finished its update or its rollback. Cordoned members are deferred, and so are those
/// of earlier stages that a policy blocks.
pub(crate) fn check_updates(view: RunView<'_>) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let applying =
        view.rollout.list_unless_deciding(view.count(Category::Applying), || view.problems(Category::Applying));
    require_none(applying, |members| WaitingOn::MemberHealth {
        until: earliest_deadline(view, &members),
        members,
        auto_rollback: run.rules.mode == RollbackMode::Automatic,
    })?;
    let rolling_back = view.problems(Category::RollingBack).concat(view.problems(Category::EarlierRollback));
    require_none(rolling_back, |members| WaitingOn::MemberRollback { members })?;
    // Once the run has ended, wait for manual pod deletion only on members that are still applying the revision, such
    // as a cluster that joined late. A member that has already been healthy with it does not count.
    let awaiting = if run.is_progressing() {
        view.problems(Category::AwaitingPodDeletion)
    } else {
        let is_applying = |name: &&MemberName| matches!(state.phase_in(run, name), MemberPhase::Applying { .. });
        view.members(Category::AwaitingPodDeletion).filter(is_applying).map(|name| view.problem_of(name)).collect()
    };
    require_none(awaiting, |members| WaitingOn::UpdateBlocked { members })?;
    // An unhealthy member counts against `maxConcurrency`. If m1 has the last slot, it is the reason why m2 waits.
    if view.count(Category::Ready) > 0 && !(0..run.stages.len()).any(|index| view.can_update(index)) {
        require_none(view.problems(Category::Unhealthy), |members| no_longer_healthy(view, members))?;
    }
    for category in [Category::Observing, Category::NotRequested, Category::AwaitingHeartbeat] {
        let members = view.rollout.list_unless_deciding(view.count(category), || view.names(category));
        require_none(members, |members| WaitingOn::Observation { members })?;
    }
    require_none(view.names(Category::AgentTooOld), |members| WaitingOn::AgentTooOld {
        required_level: members.first.iter().map(|name| inputs.required_api_level(run, name)).max().unwrap_or_default(),
        members,
    })?;
    require_none(view.names(Category::VariableUnresolved), |members| {
        // A member that matches no variant has this category too.
        check_variants(&run.payload, &members.first, inputs)
            .err()
            .unwrap_or_else(|| unresolved_reason(&members, |name| inputs.find_variable_problem(&run.payload, name)))
    })?;
    check_policies(view, Category::PolicyHeld)?;
    check_policies(view, Category::WindowClosed)?;
    if let Some(name) = list_lacking_baselines(view).next() {
        let diagnosis = Diagnosis::new(format!("on cluster {name}"));
        return Err(WaitingOn::Preflight { finding: PreflightFinding::Pending, diagnosis });
    }
    // Nothing holds these members, so the next decision updates them.
    require_none(view.names(Category::Ready), |_| WaitingOn::Decision)
}

/// Checks that no reachable member is still removing a pod canary, even one that the run no longer covers (rule 89).
pub(crate) fn check_canary_removals(view: RolloutView<'_>) -> Result<(), WaitingOn> {
    let has_canary = |name: &&MemberName| view.inputs.assignments.get(*name).is_some_and(|one| one.pod_limit.is_some());
    let rolling_back = view.rollbacks(&[
        RollbackCategory::Unassigned,
        RollbackCategory::RollingBack,
        RollbackCategory::AwaitingHeartbeat,
    ]);
    let ShortList { first, total } = rolling_back.map(|(_, name)| name).filter(has_canary).collect();
    let members = ShortList { first: rollback_problems(first, view.inputs), total };
    require_none(members, |members| WaitingOn::MemberRollback { members })
}

/// Checks that each of the members matches a variant of the payload (rule 80).
pub(super) fn check_variants(
    payload: &crds::Payload,
    members: &[MemberName],
    inputs: &Inputs,
) -> Result<(), WaitingOn> {
    let unmatched = members.iter().filter(|name| inputs.variant_of(payload, name).is_none());
    require_none(unmatched.cloned().collect(), |members| WaitingOn::VariantMissing { members })
}

/// Checks for members in a category that a policy blocks, unless the run proceeds without them.
pub(crate) fn check_policies(view: RunView<'_>, category: Category) -> Result<(), WaitingOn> {
    let RunView { run, rollout: RolloutView { state, inputs, is_for_decision, .. } } = view;
    // A decision emits no Event about a closed window, so it needs no complete list.
    let limit = if is_for_decision && category == Category::WindowClosed { 1 } else { usize::MAX };
    // A member that joins staging during a freeze does not delay a run that has moved on to prod (rule 74).
    let names: Vec<&MemberName> = if run.is_progressing() {
        view.in_stage(run.stage_index, category).take(limit).collect()
    } else {
        view.members(category).take(limit).collect()
    };
    let waiting = WaitingOn::for_policies(run, names, &state.members, inputs);
    waiting.map_or(Ok(()), |waiting| Err(waiting.with_queued_hotfix(run, state, inputs)))
}

/// Checks that a step has a healthy member, and that `maxUnreachable` covers those that it leaves behind (rule 24).
pub(super) fn check_evidence(view: RunView<'_>) -> Result<(), WaitingOn> {
    let run = view.run;
    let lacks_evidence = needs_evidence(view) && view.evidence() == 0;
    let unreachable = view.count(Category::UnreachableAssigned) + view.count(Category::UnreachableUnassigned);
    // If the only canary is unreachable, the step waits for it even within `maxUnreachable`.
    if unreachable > 0 && (lacks_evidence || unreachable > run.unreachable_limit()) {
        let members = view.names(Category::UnreachableAssigned).concat(view.names(Category::UnreachableUnassigned));
        return Err(unreachable_reason(view, members));
    }
    if !lacks_evidence {
        return Ok(());
    }
    require_none(view.names(Category::Cordoned), |members| WaitingOn::Cordoned { members })?;
    Err(match find_later_occupant(view) {
        Some(later) => WaitingOn::StageBusy { stage: run.stage_name().clone(), occupant: later.revision_name() },
        None => WaitingOn::Decision,
    })
}

/// Returns whether the current step may end only with a healthy member.
fn needs_evidence(view: RunView<'_>) -> bool {
    let run = view.run;
    if run.stage().members > 0 {
        // Step 0 is the `approvalBefore`, which precedes all updates of the stage.
        return run.step_number() > 0;
    }
    // An empty stage relies on the members of earlier ones. That is needless once v2 is accepted, and impossible if v3
    // has replaced v2 on them.
    let has_moved_on = run.number < view.rollout.state.header.runs_started && run.has_passed_any();
    !run.is_accepted() && !has_moved_on
}

/// Returns a later run that has admitted a member of the current stage, before the member was relabeled.
fn find_later_occupant(view: RunView<'_>) -> Option<&Run> {
    let RunView { run, rollout: RolloutView { state, inputs, .. } } = view;
    let is_in_stage = |name: &MemberName| inputs.stage_of(run, name, state.members.get(name)) == run.stage_index;
    state.active_runs().find(|other| other.id > run.id && other.admitted.iter().any(is_in_stage))
}

/// Returns the waiting reason for unreachable members. If their objects are on the hub, names the hub's own agent
/// instead.
pub(crate) fn unreachable_reason(view: RunView<'_>, members: ShortList<MemberName>) -> WaitingOn {
    match &view.rollout.inputs.hub.member {
        Some(hub) => WaitingOn::MemberUnreachable { members: [hub.name.clone()].into_iter().collect(), allowed: 0 },
        None => WaitingOn::MemberUnreachable { members, allowed: view.run.unreachable_limit() },
    }
}

/// Returns the waiting reason for members that were healthy at the revision and have not failed yet.
fn no_longer_healthy(view: RunView<'_>, members: ShortList<MemberProblem>) -> WaitingOn {
    let rules = &view.run.rules;
    let mut records = members.first.iter().filter_map(|member| view.rollout.state.members.get(&member.name));
    if records.all(|record| record.stability.instability() == Instability::Disrupted) {
        let auto_rollback = rules.mode == RollbackMode::Automatic;
        return WaitingOn::MemberDisrupted { until: earliest_deadline(view, &members), members, auto_rollback };
    }
    WaitingOn::MemberUnhealthy { members, grace_period_seconds: rules.unhealthy_grace_period_seconds }
}

/// Returns the next time at which one of the listed members fails, unless it becomes healthy first.
fn earliest_deadline(view: RunView<'_>, members: &ShortList<MemberProblem>) -> Option<Timestamp> {
    let RolloutView { state, inputs, .. } = view.rollout;
    let records = members.first.iter().filter_map(|member| state.members.get_key_value(&member.name));
    let deadlines = records.filter_map(|(name, record)| progress_deadline(view.run, name, record, inputs));
    deadlines.filter(|at| *at > inputs.now).min()
}

/// Returns the waiting reason for an accepted run whose failures keep members from catching up (rule 35).
pub(super) fn catch_up_held(view: RunView<'_>) -> WaitingOn {
    let run = view.run;
    WaitingOn::CatchUpHeld {
        failures: run.worst_stage().failures,
        allowed: run.worst_stage().failure_limit(),
        members: view.names(Category::RollingBack).concat(view.names(Category::RollbackEnded)),
        pending: view.pending_members().len(),
        is_latest_run: run.number == view.rollout.state.header.runs_started,
        cause: run.first_failure.clone(),
    }
}

/// Checks that every member that has caught up has passed the gate (rule 35).
pub(crate) fn check_catch_up_analysis(view: RunView<'_>) -> Result<(), WaitingOn> {
    let mut held = Vec::new();
    let mut pending = Vec::new();
    for (name, result) in GateReport::of_view(view).catch_ups(view) {
        match result {
            CatchUpResult::Ended(_) | CatchUpResult::Failed(_) => return Err(WaitingOn::Decision),
            CatchUpResult::Held(hold) => held.push((name, describe_catch_up_hold(&hold), None, Some(hold.verdict()))),
            CatchUpResult::Pending { series, until } => {
                pending.push((name, describe_pending_catch_up(series.as_deref()), until, None));
            }
        }
    }
    let worst = if held.is_empty() { pending } else { held };
    let members = worst.iter().map(|(name, ..)| (*name).clone()).collect();
    match worst.into_iter().next() {
        Some((_, text, until, verdict)) => Err(WaitingOn::CatchUpAnalysis { members, text, until, verdict }),
        None => Ok(()),
    }
}

/// Returns the waiting reason for an empty plan.
pub(crate) fn no_members(view: RunView<'_>, rollout: &Rollout) -> WaitingOn {
    let RolloutView { state, inputs, .. } = view.rollout;
    let skipped = state.skipped_members().into_iter();
    let members: ShortList<MemberProblem> =
        skipped.map(|name| member_problem(name, inputs.report(name).map(|(_, report)| report))).collect();
    if !members.is_empty() {
        return WaitingOn::WorkloadMissingEverywhere { members, workload: format::workload(&view.run.payload) };
    }
    check_claims(rollout, inputs).err().unwrap_or(WaitingOn::NoMembersSelected)
}

/// Checks for selected members that other rollouts have claimed.
pub(crate) fn check_claims(rollout: &Rollout, inputs: &Inputs) -> Result<(), WaitingOn> {
    let holders = find_contested(rollout, inputs);
    if holders.is_empty() { Ok(()) } else { Err(WaitingOn::Conflicted { holders }) }
}
