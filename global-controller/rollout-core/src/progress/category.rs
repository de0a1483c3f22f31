//! Determines how far a member is from the revision of the run that is responsible for it.

use crds::ReportOutcome;

use super::cleanup::{Cleanup, assess_cleanup};
use super::pod_canary::find_canary_obstacle;
use super::reports::current_report;
use crate::common::{MemberName, RunId, TimeDelta, Timestamp, format};
use crate::model::stability::{Instability, MAX_POD_FAILURES};
use crate::model::{CatchUp, FailureRules, Inputs, MemberPhase, MemberRecord, Outage, Reachability, Run};
use crate::planning::policy::{next_policy_edge, policy_block};
use crate::planning::untested::untested_content;
use crate::planning::withholding::is_withheld;
use crate::target::{Member, MemberTarget};

/// How long a member's report may take to arrive after its first heartbeat. Equal to the unreachable timeout.
const REPORT_GRACE: TimeDelta = TimeDelta::from_secs(15);

/// The progress of a member that a run has admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Category {
    /// The member is healthy and reachable. Only these members count as evidence for advancing a step.
    Healthy,
    /// The member is reachable and has been observed, but has not been assigned the revision yet. Or it has a healthy pod
    /// canary that the step promotes.
    Ready,
    /// The member has no `Observe` assignment yet, or one with outdated values.
    NotRequested,
    /// The member has an `Observe` assignment and has not reported yet.
    Observing,
    /// The member lacks the workload or one of its containers.
    WorkloadMissing,
    /// The member was not assigned the revision, and a placeholder in a query has no value for it.
    PlaceholderUnresolved,
    /// The member was not assigned the revision, and cannot have the pod canary of its step.
    PodCanaryUnsupported,
    /// The member waits until its success rate without the revision is healthy, for its first update or its retry.
    AwaitingBaseline,
    /// The member's API server rejected the change.
    Rejected,
    /// Argo CD or Flux reverts the workload to the state in Git. No deadline applies.
    ManagedByGitOps,
    /// Someone has returned the member to its previous state. The run holds until `resume`, and no deadline applies.
    Undone,
    /// The member was healthy and has become unhealthy.
    Unhealthy,
    /// The member exceeded its progress deadline, by the controller's clock or its agent's, or another field manager
    /// keeps changing its workload. With automatic rollback, this category and `UnhealthyTooLong` count as failures.
    Overdue,
    /// The member has been unhealthy for too long.
    UnhealthyTooLong,
    /// The member failed and is rolling back, within its deadline.
    RollingBack,
    /// The member failed and was assigned a rollback. It has rolled back, is unreachable, or exceeded its deadline.
    RollbackEnded,
    /// The member is rolling back from an earlier run, within its deadline. That rollback must finish first.
    EarlierRollback,
    /// The member is applying the revision, within its deadline.
    Applying,
    /// The member was assigned the revision, but old pods must be deleted manually first. No deadline applies.
    AwaitingPodDeletion,
    /// The member was assigned the revision and is unreachable.
    UnreachableAssigned,
    /// The member was not assigned the revision and is unreachable.
    UnreachableUnassigned,
    /// The member is cordoned and was not assigned the revision. It counts against no budget and blocks no step.
    Cordoned,
    /// The member is reachable but was not assigned the revision because its agent is too old.
    AgentTooOld,
    /// The member is reachable but was not assigned the revision because a variable has no usable value for it.
    VariableUnresolved,
    /// The member is reachable, and waits for a deployment window or the end of a freeze. No deadline applies.
    WindowClosed,
    /// The member is reachable, and a policy blocks its update until the policy or the rollout is corrected.
    PolicyHeld,
    /// The member would catch up, but the rollout is paused.
    Paused,
    /// A new leader has not received a heartbeat from the member yet.
    AwaitingHeartbeat,
}

/// A member's progress in the run that is responsible for it.
#[allow(clippy::struct_excessive_bools)] // The flags are independent facts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub run: RunId,
    /// The index of the member's stage.
    pub stage: usize,
    pub category: Category,
    pub is_assigned: bool,
    /// Whether the member counts against `maxConcurrency`: it was assigned the revision, and is reachable but not healthy.
    pub is_updating: bool,
    /// Whether the member needs an `Observe` assignment, and nothing about the member itself forbids one.
    pub needs_observe: bool,
    /// Whether the member has fallen behind its wave, and must pass before its stage ends (rule 93).
    pub is_delayed: bool,
    /// The state of the member's catch-up. A member that is unreachable or cordoned is not being measured.
    pub catch_up: Option<CatchUp>,
    /// The state of the member's deferred deletions (rule 97).
    pub cleanup: Option<Cleanup>,
}

/// Returns a member's progress, and the time at which it changes without new input. Returns `None` if no run is responsible.
pub(super) fn assess_progress(member: &Member<'_>, target: MemberTarget<'_>) -> Option<(Progress, Option<Timestamp>)> {
    let Member { name, record, state, inputs, .. } = *member;
    let run = member.run?;
    let is_rolling_back = member.rollback_deadline().is_some_and(|deadline| deadline > inputs.now);
    let is_overdue = member.rollback_deadline().is_some() && !is_rolling_back;
    let is_delayed = run.is_progressing() && record.is_some_and(|record| run.attempt_of(record).is_delayed());
    let (category, due) = match (target, inputs.reachability(name)) {
        (MemberTarget::Advance(_), _) => categorize(member, run),
        (MemberTarget::Restore, Reachability::Unknown) => (Category::AwaitingHeartbeat, None),
        // A member that has failed in the run stays a failure of it, even after it has rolled back.
        _ if member.has_failed_in(run) && is_rolling_back => (Category::RollingBack, None),
        _ if member.has_failed_in(run) => (Category::RollbackEnded, None),
        // If the member rolls back from v3, the accepted v2 does not wait for it. Only the latest run does.
        (MemberTarget::Restore, _) if run.number < state.header.runs_started && !is_delayed => return None,
        (MemberTarget::Restore, Reachability::Unreachable) => (Category::UnreachableUnassigned, None),
        // The rollback before a retry is overdue. A step treats that like any other wait for a healthy member.
        (MemberTarget::Restore, Reachability::Reachable) if is_awaiting_baseline(member, run) && is_overdue => {
            (Category::AwaitingBaseline, None)
        }
        (MemberTarget::Restore, Reachability::Reachable) => (Category::EarlierRollback, None),
        (MemberTarget::Keep | MemberTarget::Release, _) => return None,
    };
    let phase = state.phase_in(run, name);
    let is_advancing = matches!(target, MemberTarget::Advance(_));
    // After its run, a member with unrepaired drift or with pods to delete has no update in progress. It must not take
    // a slot of `maxConcurrency` from the catch-up.
    let is_idle = record.is_some_and(|record| {
        matches!(phase, MemberPhase::Unhealthy { .. })
            && !run.judges_health(record)
            && (record.drifted || record.is_deadline_suspended)
    });
    // If prod has failed once and is unreachable with its second update, it may be failing unseen.
    let is_suspect = phase.is_assigned() && record.is_some_and(|record| record.attempt.has_failed_once());
    // A cordon that comes just after the second update leaves that update in place, so it must still pass.
    let serves_retry = is_suspect && !inputs.is_unreachable(name) && record.is_some_and(|record| !record.idle);
    let needs_no_pass = (inputs.is_cordoned(name) && !serves_retry)
        || (inputs.is_unreachable(name) && !is_suspect)
        || member.has_failed_in(run);
    let stage = inputs.stage_of(run, name, record);
    let (cleanup, cleanup_due) = assess_cleanup(member, run, stage);
    let progress = Progress {
        run: run.id,
        stage,
        category,
        is_assigned: phase.is_assigned(),
        is_updating: phase.is_updating() && !inputs.is_unreachable(name) && !is_idle && category != Category::Ready,
        needs_observe: is_advancing && category != Category::Paused && needs_observe(member, run, phase),
        is_delayed: is_delayed && !needs_no_pass,
        catch_up: find_catch_up(member, run),
        cleanup,
    };
    let catch_up_end = record.and_then(|record| run.catch_up_ends_at(progress.stage, record));
    let timers = [catch_up_end, cleanup_due].into_iter().flatten().filter(|at| *at > inputs.now);
    Some((progress, timers.chain(due).min()))
}

/// Returns [`Progress::catch_up`].
fn find_catch_up(member: &Member<'_>, run: &Run) -> Option<CatchUp> {
    let record = member.record?;
    let state = run.catch_up_of(record)?;
    let is_measured = run.measures_catch_up(record) && member.inputs.is_available(member.name);
    (state != CatchUp::Measuring || is_measured).then_some(state)
}

/// Returns whether a member's success rate without the revision keeps `run` from updating it (rules 91 and 92).
fn is_awaiting_baseline(member: &Member<'_>, run: &Run) -> bool {
    run.is_progressing() && member.record.is_some_and(|record| run.attempt_of(record).waiting_since().is_some())
}

/// Returns [`Progress::needs_observe`] for a member whose target is the revision of `run`.
fn needs_observe(member: &Member<'_>, run: &Run, phase: MemberPhase) -> bool {
    let Member { name, record, inputs, .. } = *member;
    if phase.is_assigned() || (phase == MemberPhase::Observing && !inputs.has_outdated_observation(run, name)) {
        return false;
    }
    // `Observe` would end the drift repair of a member that has rolled back.
    if is_awaiting_baseline(member, run) {
        return false;
    }
    // An unreachable member with an untested variant is only listed as deferred. A step must admit it first (rule 80).
    let is_deferred = !inputs.is_reachable(name) && !run.admitted.contains(name);
    if is_deferred && untested_content(run, name, member.state, inputs).is_some() {
        return false;
    }
    // After a store loss, assigning before the agent's upload would overwrite what it holds. A policy can block a member for days,
    // in which `Observe` would stop drift repair.
    inputs.has_uploaded(name)
        && !inputs.is_cordoned(name)
        && !inputs.is_agent_too_old(run, name)
        && inputs.find_variable_problem(&run.payload, name).is_none()
        && policy_block(run, name, record, inputs).is_none()
}

/// Returns the category of a member whose target is the revision of `run`, and the time at which it changes.
fn categorize(member: &Member<'_>, run: &Run) -> (Category, Option<Timestamp>) {
    let Member { name, record, state, inputs, .. } = *member;
    let phase = state.phase_in(run, name);
    let assigned = record.filter(|record| run.phase_of(record).is_assigned());
    let (category, due) = match (inputs.reachability(name), assigned) {
        (_, None) if inputs.is_cordoned(name) => (Category::Cordoned, None),
        // Neither an outage nor a reissued assignment ends this hold (rule 22).
        (_, Some(record)) if run.judges_health(record) && is_undone(name, inputs) => (Category::Undone, None),
        // A member that has not uploaded its assignments may also have been assigned the revision.
        (Reachability::Unreachable, None) if inputs.has_uploaded(name) => (Category::UnreachableUnassigned, None),
        (Reachability::Unreachable, _) => (Category::UnreachableAssigned, None),
        (Reachability::Unknown, _) => (Category::AwaitingHeartbeat, None),
        (Reachability::Reachable, None) if is_awaiting_baseline(member, run) => (Category::AwaitingBaseline, None),
        (Reachability::Reachable, None) => (categorize_unassigned(member, run, phase), None),
        (Reachability::Reachable, Some(record)) => categorize_assigned(name, record, run, inputs),
    };
    let is_waiting = matches!(category, Category::Ready | Category::NotRequested | Category::UnreachableUnassigned);
    if is_waiting && is_catch_up_paused(member, run) {
        return (Category::Paused, None);
    }
    // A freeze does not concern a member that has been healthy at v2, unless its pod canary is about to be promoted.
    let has_arrived = matches!(phase, MemberPhase::Healthy { .. } | MemberPhase::Unhealthy { .. });
    if inputs.hub.policies.is_empty() || (has_arrived && category != Category::Ready) {
        return (category, due);
    }
    // A policy is the reason only if the update would otherwise be next. In a freeze, an unreachable member still
    // counts as unreachable.
    let is_next =
        matches!(category, Category::Ready | Category::NotRequested | Category::Observing | Category::AwaitingBaseline)
            || (inputs.is_reachable(name) && record.is_some_and(|record| is_withheld(run, name, record, inputs)));
    let category = match policy_block(run, name, record, inputs) {
        Some(block) if is_next && block.is_hold() => Category::PolicyHeld,
        Some(_) if is_next => Category::WindowClosed,
        _ => category,
    };
    (category, due.into_iter().chain(next_policy_edge(run, name, inputs)).min())
}

/// Returns whether the latest report of an assigned member, under any fence, is that of an undo.
fn is_undone(name: &MemberName, inputs: &Inputs) -> bool {
    inputs.reports.get(name).is_some_and(|report| report.outcome == ReportOutcome::Undone)
}

/// Returns whether `paused` keeps a member from catching up (rule 11).
///
/// A member that joins waits for the accepted v2. One that has the rejected v3, or has run v2 before, returns to v2.
fn is_catch_up_paused(member: &Member<'_>, run: &Run) -> bool {
    let Member { name, record, inputs, rejected, .. } = *member;
    if run.is_progressing() || !inputs.desired.rollout().is_some_and(|rollout| rollout.paused) {
        return false;
    }
    rejected.is_none() && !record.is_some_and(|record| inputs.has_run_content(run, name, record))
}

/// Returns the category of a reachable member that was not assigned the revision.
fn categorize_unassigned(member: &Member<'_>, run: &Run, phase: MemberPhase) -> Category {
    let Member { name, record, inputs, .. } = *member;
    if inputs.is_agent_too_old(run, name) {
        return Category::AgentTooOld;
    }
    if inputs.find_variable_problem(&run.payload, name).is_some() {
        return Category::VariableUnresolved;
    }
    if phase != MemberPhase::Observing || inputs.has_outdated_observation(run, name) {
        return Category::NotRequested;
    }
    match current_report(run, name, phase, inputs).map(|(_, report)| report.outcome) {
        Some(ReportOutcome::WorkloadMissing) => Category::WorkloadMissing,
        Some(ReportOutcome::Rejected) => Category::Rejected,
        Some(ReportOutcome::ManagedByGitOps) => Category::ManagedByGitOps,
        _ if run.find_unresolved(name, record, inputs).is_some() => Category::PlaceholderUnresolved,
        _ if find_canary_obstacle(run, name, member.state, inputs).is_some() => Category::PodCanaryUnsupported,
        Some(ReportOutcome::Observed) => Category::Ready,
        _ => Category::Observing,
    }
}

/// Returns the category of a reachable member that was assigned the revision, and the time at which it fails.
fn categorize_assigned(
    name: &MemberName,
    record: &MemberRecord,
    run: &Run,
    inputs: &Inputs,
) -> (Category, Option<Timestamp>) {
    if matches!(record.phase, MemberPhase::Healthy { .. }) {
        return (if run.promotes(name, record) { Category::Ready } else { Category::Healthy }, None);
    }
    let outcome = current_report(run, name, record.phase, inputs).map(|(_, report)| report.outcome);
    let fails_at = fails_at(run, record, outcome, inputs.leading_since);
    let has_failed = fails_at.is_some_and(|at| at <= inputs.now);
    let was_healthy = matches!(record.phase, MemberPhase::Unhealthy { .. });
    let category = match outcome {
        // A member without the workload has nothing that could fail or roll back.
        Some(ReportOutcome::WorkloadMissing) => return (Category::WorkloadMissing, None),
        _ if has_failed && was_healthy => Category::UnhealthyTooLong,
        _ if has_failed => Category::Overdue,
        // The cluster refuses a canary or has no room for it, and a user has removed `pods` from the step.
        Some(ReportOutcome::Rejected | ReportOutcome::UpdateBlocked) if run.promotes(name, record) => Category::Ready,
        Some(ReportOutcome::Rejected) => Category::Rejected,
        Some(ReportOutcome::ManagedByGitOps) => Category::ManagedByGitOps,
        Some(ReportOutcome::UpdateBlocked) => Category::AwaitingPodDeletion,
        // A member that has recovered and waits for `minReadySeconds` is `Applying` again.
        _ if was_healthy && record.ready_since.is_none() => Category::Unhealthy,
        _ => Category::Applying,
    };
    (category, fails_at)
}

/// Returns the time at which the record of an updating member changes without a new report: when `minReadySeconds` ends, or when
/// a window opens or closes.
pub(super) fn next_observation(member: &Member<'_>) -> Option<Timestamp> {
    let record = member.record.filter(|record| record.phase.is_updating())?;
    let run = member.state.find_run(record.run).filter(|run| run.evaluates_members())?;
    let ready_at = record.ready_since.map(|since| since + run.rules.min_ready());
    let is_applying = matches!(record.phase, MemberPhase::Applying { .. });
    let edge = if is_applying { next_policy_edge(run, member.name, member.inputs) } else { None };
    ready_at.filter(|at| *at > member.inputs.now).into_iter().chain(edge).min()
}

/// Returns the time at which a member fails unless it becomes healthy first.
///
/// A member that was unreachable, or whose report an earlier leader may have missed, gets extra time for its report to
/// arrive. A member that has never reported gets its full deadline. A member fails immediately if its agent rolled back
/// on its own or another field manager keeps changing its workload. A member that needs manual pod deletion never times
/// out.
fn fails_at(
    run: &Run,
    record: &MemberRecord,
    outcome: Option<ReportOutcome>,
    leading_since: Timestamp,
) -> Option<Timestamp> {
    let at = match run.phase_of(record) {
        // After the run ends, only members that were never healthy in it can fail.
        MemberPhase::Unhealthy { .. } if !run.judges_health(record) || record.ready_since.is_some() => return None,
        MemberPhase::Applying { .. } if !run.evaluates_members() => return None,
        MemberPhase::Applying { since } if outcome.is_some_and(is_terminal_failure) => return Some(since),
        MemberPhase::Applying { since } | MemberPhase::Unhealthy { since }
            if record.stability.is_crash_looping || record.stability.is_down =>
        {
            since
        }
        _ if outcome.is_some_and(suspends_deadline) => return None,
        // The report that ends the wait for a user has not been recorded yet.
        _ if record.is_deadline_suspended && outcome.is_some() => return None,
        MemberPhase::Applying { since } => {
            let started_at = if outcome.is_some() { since } else { since.max(leading_since) };
            started_at + run.rules.progress_deadline()
        }
        MemberPhase::Unhealthy { since } => unhealthy_until(since, record, &run.rules),
        _ => return None,
    };
    match record.outage {
        Outage::None => Some(at.max(leading_since + REPORT_GRACE)),
        // No deadline runs while the member is unreachable or a policy withholds its assignment (rules 37 and 77).
        Outage::Ongoing | Outage::Withheld => None,
        Outage::Ended { at: reconnected_at } => Some(at.max(reconnected_at.max(leading_since) + REPORT_GRACE)),
    }
}

/// Returns the time at which a member that has been unhealthy since `since` fails (rule 28).
fn unhealthy_until(since: Timestamp, record: &MemberRecord, rules: &FailureRules) -> Timestamp {
    let deadline = rules.progress_deadline();
    let grace_period = TimeDelta::from_secs(rules.unhealthy_grace_period_seconds);
    match record.stability.instability() {
        Instability::Flapping => since,
        Instability::Disrupted => since + deadline,
        // Pods that alternate between failing and starting must not extend the wait without end.
        Instability::Failing(failing_since) => {
            (failing_since.unwrap_or(since).max(since) + grace_period).min(since + deadline.max(grace_period))
        }
    }
}

/// Describes why a member that was healthy has failed, as a phrase that follows "was": "unhealthy for 60s".
pub(crate) fn describe_unhealthy(record: Option<&MemberRecord>, rules: &FailureRules) -> String {
    match record.map(|record| record.stability.instability()) {
        _ if record.is_some_and(|record| record.stability.is_down) => "down, with no ready pod".to_owned(),
        _ if record.is_some_and(|record| record.stability.is_crash_looping) => "crashing repeatedly".to_owned(),
        Some(Instability::Flapping) => format!("unstable, with {MAX_POD_FAILURES} recent pod failures"),
        Some(Instability::Disrupted) => format!("disrupted for {}", format::duration(rules.progress_deadline_seconds)),
        _ => format!("unhealthy for {}", format::duration(rules.unhealthy_grace_period_seconds)),
    }
}

/// Returns the time at which a member fails unless it becomes healthy first, based on its current report.
pub(crate) fn progress_deadline(
    run: &Run,
    name: &MemberName,
    record: &MemberRecord,
    inputs: &Inputs,
) -> Option<Timestamp> {
    let phase = run.phase_of(record);
    let outcome = current_report(run, name, phase, inputs).map(|(_, report)| report.outcome);
    fails_at(run, record, outcome, inputs.leading_since)
}

/// Returns whether the outcome means that the update waits for a user or for an earlier hook, so that no deadline runs.
pub(crate) fn suspends_deadline(outcome: ReportOutcome) -> bool {
    use ReportOutcome::{ManagedByGitOps, Undone, UpdateBlocked, WaitingForHook};
    matches!(outcome, UpdateBlocked | ManagedByGitOps | Undone | WaitingForHook)
}

/// Returns whether the outcome means that the agent has stopped trying to make the member healthy.
fn is_terminal_failure(outcome: ReportOutcome) -> bool {
    matches!(outcome, ReportOutcome::Reverted | ReportOutcome::Contended | ReportOutcome::HookFailed)
}
