//! Updates each member's record from its agent's report and its reachability.

mod builds;
pub(super) mod returned;

use crds::{Intent, PodState, ReportOutcome, RolloutAssignmentSpec, RolloutAssignmentStatus};

use super::draft::Draft;
use super::inherit;
use crate::analysis::probe::late_members::has_missed_its_pauses;
use crate::common::{MemberName, TimeDelta, Timestamp, format};
use crate::model::{
    CatchUp, EventKind, Inputs, MemberPhase, MemberRecord, Outage, Reachability, RollbackCheck, RolloutState, Run,
    RunPhase, Stability, UpdateStatus,
};
use crate::planning::withholding::is_withheld;
use crate::progress::category::suspends_deadline;
use crate::progress::reports::{current_report, proves_health, rollback_report};
use crate::progress::rollback::proves_rollback;

/// Records what the unobserved members have reported, as far as that fits in the transaction.
pub(super) fn record_reports(draft: &mut Draft<'_>) {
    if !draft.is_incremental {
        draft.unobserved = draft.state.members.keys().cloned().collect();
    }
    while let Some(name) = draft.unobserved.pop_first() {
        if !record_report(draft, &name) {
            draft.unobserved.insert(name);
            return;
        }
    }
}

/// Returns `false` if the member's record must change, but the transaction is full.
fn record_report(draft: &mut Draft<'_>, name: &MemberName) -> bool {
    let inputs = draft.inputs;
    update_rollback_check(draft, name);
    builds::record_pulled(draft, name);
    let Some(record) = draft.state.members.get(name) else { return true };
    let next = observe_member(name, record, &draft.state, inputs);
    let regression = returned::find_before_update(name, record, &draft.state, inputs)
        .filter(|_| next.phase == MemberPhase::Planned)
        .or_else(|| returned::find_regression(name, &next, &draft.state, inputs));
    if next == *record && regression.is_none() {
        return true;
    }
    let before = record.phase;
    let has_drifted = next.drifted && !record.drifted;
    let growth = describe_canary_growth(name, record, &next);
    // A member that rolls back from v3 counts for the run of v2 again.
    let was_ahead = next.content.revision() != record.content.revision()
        && draft.state.active_runs().any(|run| draft.state.is_ahead(run, name));
    if !draft.reserve_member(name) {
        return false;
    }
    if let Some((_, report)) = inputs.report(name) {
        emit_phase_event(draft, name, before, next.phase, report);
        if has_drifted {
            emit_drift_event(draft, name, report);
        }
    }
    if let Some(message) = growth {
        draft.emit_event(EventKind::Warning, "PodCanaryGrew", &message);
    }
    // If the workload changed between its observation and the `Apply` of a no-op, the member needs its stage (rule 94).
    let has_left_no_op =
        next.phase == MemberPhase::Planned && draft.state.find_run(next.run).is_some_and(Run::was_no_op);
    draft.set_record(name, next);
    draft.needs_replan |= was_ahead || has_left_no_op;
    if let Some(regression) = regression {
        returned::record_regression(draft, name, regression);
    }
    true
}

/// Returns a member's record after its latest report and its reachability.
fn observe_member(name: &MemberName, record: &MemberRecord, state: &RolloutState, inputs: &Inputs) -> MemberRecord {
    // Once v3 has superseded v2, a report on v2 no longer changes the member's phase.
    let run = state.find_run(record.run).filter(|run| run.phase != RunPhase::Superseded || run.is_accepted());
    let mut next = record.clone();
    if record.phase.has_pending_rollback() {
        if let Some((assignment, report)) = rollback_report(name, inputs)
            && proves_rollback(record, assignment, report, state.accepted_revision())
        {
            next.phase = MemberPhase::RolledBack { since: inputs.now };
            next.return_to_previous(inputs.now);
            // If retained objects still run v3, the member has it until the accepted v2 has replaced it (rule 30).
            let retained = report.workload.as_ref().and_then(|workload| workload.retained.as_ref());
            if retained.is_some_and(|retained| retained.runs_rejected_revision)
                && let Some(point) = &mut next.restore_point
            {
                point.state.matched_revision = state.least_trusted_revision(record).cloned();
            }
            // Only a pod canary was removed. The member's labels decide in which stage the run updates it again.
            if run.is_some_and(|run| run.is_progressing() && record.failed_in != Some(run.id)) {
                next.stage = None;
            }
        }
    } else if let Some(run) = run
        && let Some((assignment, report)) = current_report(run, name, record.phase, inputs)
        && !record.is_assignment_outdated(assignment)
    {
        // Time toward `minReadySeconds` counts only while the member is reachable and can still fail in the run.
        let min_ready = run.rules.min_ready();
        let tracks_readiness = (inputs.is_reachable(name) && run.evaluates_members()) || min_ready == TimeDelta::ZERO;
        next = record_after_report(record, assignment, report, tracks_readiness.then_some(min_ready), inputs.now);
        if matches!(next.phase, MemberPhase::Healthy { .. }) && has_missed_its_pauses(run, name, record, inputs) {
            next.catch_up = Some(CatchUp::Measuring);
        }
        // After the success, no run holds for an undo. It is drift, even during a catch-up or after a store loss.
        let is_undone = report.outcome == ReportOutcome::Undone && run.is_accepted() && !run.can_undo(record);
        if is_undone && matches!(next.phase, MemberPhase::Applying { .. }) {
            next.phase = MemberPhase::Unhealthy { since: inputs.now };
        }
    }
    // `Accepted` only means that the agent has started.
    if let Some((_, report)) = inputs.report(name).filter(|(_, report)| report.outcome != ReportOutcome::Accepted) {
        next.drifted = report.is_drifted();
        let has_progressed = i64::from(report.progress) != record.progress;
        // The deadline counts from the last progress (rule 85).
        if has_progressed && let MemberPhase::Applying { since } | MemberPhase::RollingBack { since } = &mut next.phase
        {
            *since = inputs.now;
            next.progress = report.progress.into();
        }
    }
    record_reachability(&mut next, name, run.filter(|run| run.evaluates_members()), inputs);
    next
}

/// Records whether an updated member would be able to roll back.
fn update_rollback_check(draft: &mut Draft<'_>, name: &MemberName) {
    let Some(record) = draft.state.members.get(name) else { return };
    let Some(run) = draft.state.find_run(record.run).filter(|run| run.is_progressing() && run.can_undo(record)) else {
        return;
    };
    let Some((assignment, report)) = current_report(run, name, record.phase, draft.inputs) else { return };
    let content = record.untested_content;
    // If eu-1 cannot roll back, a later pass on eu-2 must not end the hold. Nor may any report undo a user's waiver.
    let is_open = matches!(run.rollback_check, RollbackCheck::Pending | RollbackCheck::Passed);
    if !is_open || assignment.intent != Intent::Apply || report.applied_hash.is_none() {
        return;
    }
    if let Some(run) = draft.state.find_run_mut(record.run) {
        run.contents.rollback_checked.extend(content);
        run.rollback_check = match &report.rollback_rejection {
            Some(reason) => RollbackCheck::Rejected { member: name.clone(), reason: reason.clone() },
            None => RollbackCheck::Passed,
        };
    }
}

/// Returns a member's record after its agent's report.
///
/// `min_ready` is how long the member must stay healthy to count as healthy. It is `None` if the member cannot
/// qualify: it is not reachable, so the duration is unknown, or the run is rolling back.
fn record_after_report(
    record: &MemberRecord,
    assignment: &RolloutAssignmentSpec,
    report: &RolloutAssignmentStatus,
    min_ready: Option<TimeDelta>,
    now: Timestamp,
) -> MemberRecord {
    let mut next = record.clone();
    let is_healthy = proves_health(assignment, report);
    // A report without a workload observation says nothing about the pods.
    if record.phase.is_assigned()
        && let Some(workload) = report.workload.as_ref()
    {
        next.idle = is_healthy && (workload.desired == 0 || workload.scaled_to_zero);
        next.partial = is_healthy && workload.partial;
    }
    match &mut next.pod_canary {
        Some(canary) if is_healthy => canary.record_pods(report),
        Some(canary) => canary.record_counts(report),
        None => {}
    }
    // The deadline is suspended while the member is blocked, and restarts in full afterward (rules 18 and 22).
    next.is_deadline_suspended = suspends_deadline(report.outcome) && record.phase.is_assigned();
    if record.is_deadline_suspended && !next.is_deadline_suspended {
        next.phase = record.phase.restarted_at(now);
    }
    // A member that turns unhealthy during `minReadySeconds` starts over. `Accepted` says nothing about health.
    if record.ready_since.is_some() && !is_healthy && report.outcome != ReportOutcome::Accepted {
        next.ready_since = None;
        if let MemberPhase::Unhealthy { since } = &mut next.phase {
            *since = now;
        }
    }
    update_inherited(&mut next, report);
    match (record.phase, report.outcome) {
        (MemberPhase::Applying { .. }, ReportOutcome::PreviousChanged) => {
            // Nothing was applied, so observe the current state again.
            next.phase = MemberPhase::Planned;
            // If an earlier `Apply` may have changed the member, its previous state must stay. Otherwise the next
            // observation replaces it.
            if record.updated() == UpdateStatus::Maybe && report.applied_hash.is_none() {
                next.return_to_previous(now);
                next.forget_previous();
            }
        }
        (MemberPhase::Applying { .. } | MemberPhase::Unhealthy { .. }, _) if is_healthy => {
            next.set_updated(UpdateStatus::Yes);
            mark_healthy_when_ready(&mut next, min_ready, now);
        }
        // These outcomes, and drift, show that the agent has acted on the assignment.
        (
            MemberPhase::Applying { .. },
            ReportOutcome::Progressing
            | ReportOutcome::UpdateBlocked
            | ReportOutcome::Healthy
            | ReportOutcome::HookFailed
            | ReportOutcome::Reverted,
        ) => next.set_updated(UpdateStatus::Yes),
        (MemberPhase::Applying { .. }, _) if report.is_drifted() => next.set_updated(UpdateStatus::Yes),
        (MemberPhase::Healthy { .. }, outcome) if !is_healthy && outcome != ReportOutcome::Accepted => {
            next.phase = MemberPhase::Unhealthy { since: now };
            next.outage = Outage::None;
        }
        _ => {}
    }
    update_stability(record.phase, &mut next, report, is_healthy, now);
    next
}

/// Tracks the disruptions and pod failures of a member whose phase was `before` (rule 28).
fn update_stability(
    before: MemberPhase,
    next: &mut MemberRecord,
    report: &RolloutAssignmentStatus,
    is_healthy: bool,
    now: Timestamp,
) {
    match (before, next.phase) {
        (MemberPhase::Applying { .. }, _) => next.stability = Stability::default(),
        (MemberPhase::Unhealthy { .. }, _) if is_healthy => {
            // A disruption says nothing about the revision, so `minReadySeconds` and `{{window}}` do not restart.
            // Otherwise, a busy autoscaler would keep a gate from ever collecting its evidence.
            if let Some(since) = next.stability.end() {
                next.phase = MemberPhase::Healthy { since };
                next.ready_since = None;
            }
        }
        (_, MemberPhase::Unhealthy { .. }) if report.outcome != ReportOutcome::Accepted => {
            if let MemberPhase::Healthy { since } = before {
                next.stability.begin(since, pod_state(report));
            }
            next.stability.record(pod_state(report), now);
        }
        _ => {}
    }
    next.stability.is_crash_looping = next.phase.is_updating() && pod_state(report) == Some(PodState::CrashLooping);
    next.stability.is_down = next.phase.is_updating() && report.cause.as_ref().is_some_and(|cause| cause.outage);
}

/// Returns the state of the pods of a member that has the revision applied but is not healthy.
fn pod_state(report: &RolloutAssignmentStatus) -> Option<PodState> {
    if report.outcome != ReportOutcome::Progressing {
        return None;
    }
    report.workload.as_ref()?.pod_state
}

/// Verifies an inherited previous state when the member is observed. It is final once a revision is applied.
fn update_inherited(next: &mut MemberRecord, report: &RolloutAssignmentStatus) {
    match (next.phase, report.outcome, &report.workload) {
        (MemberPhase::Observing, ReportOutcome::Observed, Some(observed)) => {
            inherit::verify_inherited(next, observed);
        }
        (phase, ..) if phase.is_assigned() && report.applied_hash.is_some() => {
            if let Some(point) = &mut next.restore_point {
                point.inherited = None;
            }
        }
        _ => {}
    }
}

/// Marks a member as healthy once it has been healthy for long enough.
fn mark_healthy_when_ready(next: &mut MemberRecord, min_ready: Option<TimeDelta>, now: Timestamp) {
    let Some(min_ready) = min_ready else { return };
    let since = *next.ready_since.get_or_insert(now);
    if since + min_ready <= now {
        next.ready_since = None;
        next.phase = MemberPhase::Healthy { since: now };
        next.converge(now);
    }
}

fn emit_phase_event(
    draft: &mut Draft<'_>,
    name: &MemberName,
    before: MemberPhase,
    after: MemberPhase,
    report: &RolloutAssignmentStatus,
) {
    let detail = format::truncate_middle(&report.message, format::MAX_PROBLEM_CHARS);
    match (before, after) {
        (MemberPhase::Healthy { .. }, MemberPhase::Unhealthy { .. })
            if pod_state(report) == Some(PodState::Disrupted) =>
        {
            let message = format!("Cluster {name} is disrupted, but no pod is failing ({detail})");
            draft.emit_event(EventKind::Normal, "MemberDisrupted", &message);
        }
        // Drift has its own Event, which is emitted in every phase.
        (MemberPhase::Healthy { .. }, MemberPhase::Unhealthy { .. }) if !report.is_drifted() => {
            let message = format!("Cluster {name} is no longer healthy ({}: {detail})", report.outcome.as_str());
            draft.emit_event(EventKind::Warning, "MemberUnhealthy", &message);
        }
        (MemberPhase::Applying { .. }, MemberPhase::Planned) => {
            let message = format!(
                "Workload changed on cluster {name} after it was observed, so nothing was applied. Observing it again."
            );
            draft.emit_event(EventKind::Warning, "PreviousChanged", &message);
        }
        _ => {}
    }
}

/// Describes a pod canary that has just exceeded its limit.
fn describe_canary_growth(name: &MemberName, before: &MemberRecord, after: &MemberRecord) -> Option<String> {
    if before.pod_canary.as_ref()?.find_oversized().is_some() {
        return None;
    }
    let canary = after.pod_canary.as_ref()?;
    let pods = canary.find_oversized()?;
    let workload = format::truncate_middle(&pods.workload.name, format::MAX_PROBLEM_CHARS);
    Some(format!(
        "Pod canary of {workload} on cluster {name} has {} new pods beside {} old ones, but pods is {}. Scaling or an edit of the workload can cause that. The agent recreates the canary, unless those pods ran before the update.",
        pods.new.count, pods.old.count, canary.limit.pods
    ))
}

fn emit_drift_event(draft: &mut Draft<'_>, name: &MemberName, report: &RolloutAssignmentStatus) {
    let detail = format::truncate_middle(&report.message, format::MAX_MESSAGE_CHARS / 2);
    match report.outcome {
        ReportOutcome::Drifted => {
            let message = format!("Drift detected on cluster {name} and not repaired: {detail}");
            draft.emit_event(EventKind::Warning, "MemberDrifted", &message);
        }
        ReportOutcome::Contended => {
            let message = format!(
                "Drift repair stopped on cluster {name} because another field manager keeps changing the workload: {detail}"
            );
            draft.emit_event(EventKind::Warning, "MemberContended", &message);
        }
        ReportOutcome::Undone => {
            let message = format!("Update undone manually on cluster {name}: {detail}");
            draft.emit_event(EventKind::Warning, "MemberUndone", &message);
        }
        ReportOutcome::ManagedByGitOps => {
            let message = format!("Change reverted by GitOps on cluster {name} and not reapplied: {detail}");
            draft.emit_event(EventKind::Warning, "MemberManagedByGitOps", &message);
        }
        _ => {}
    }
}

/// Records whether a member is unreachable. `run` is the run of its record, if that still evaluates members.
///
/// An updating member does not fail while it is unreachable. It is evaluated by the report that arrives shortly after
/// it reconnects. The rollback of an unreachable member is deferred, and the member gets its full deadline when it
/// reconnects.
fn record_reachability(next: &mut MemberRecord, name: &MemberName, run: Option<&Run>, inputs: &Inputs) {
    let now = inputs.now;
    let is_updating = match next.phase {
        MemberPhase::Applying { .. } => run.is_some(),
        MemberPhase::Unhealthy { .. } => run.is_some_and(|run| run.judges_health(next)),
        _ => false,
    };
    if !is_updating && !next.phase.has_pending_rollback() {
        return;
    }
    let reachability = inputs.reachability(name);
    // If a freeze begins before the agent has started the update, no deadline runs until it ends (rule 77).
    if reachability == Reachability::Reachable && run.is_some_and(|run| is_withheld(run, name, next, inputs)) {
        next.outage = Outage::Withheld;
        return;
    }
    let has_reported = inputs.report(name).is_some();
    if is_updating && reachability == Reachability::Unreachable {
        // It is unknown whether the member stayed healthy while it was unreachable.
        next.ready_since = None;
    }
    match (next.phase, reachability) {
        (MemberPhase::RollingBack { .. }, Reachability::Unreachable) => next.phase = MemberPhase::Deferred,
        (MemberPhase::Deferred, Reachability::Reachable) => {
            next.phase = MemberPhase::RollingBack { since: now };
            next.outage = Outage::None;
        }
        // A new leader has no heartbeat from the member yet. The deadline restarts with the first one (rule 37).
        (MemberPhase::RollingBack { .. }, Reachability::Unknown) => next.outage = Outage::Ongoing,
        (MemberPhase::RollingBack { .. }, Reachability::Reachable) if next.outage == Outage::Ongoing => {
            next.phase = MemberPhase::RollingBack { since: now };
            next.outage = Outage::None;
        }
        // Another replica may have delivered the assignment already, so a report does not mean that the deadline ran.
        (MemberPhase::Applying { .. }, _) if is_updating && next.outage == Outage::Withheld => {
            next.phase = MemberPhase::Applying { since: now };
            next.assigned_at = Some(now);
            next.outage = if reachability == Reachability::Reachable { Outage::None } else { Outage::Ongoing };
        }
        // The member may never have received its assignment, so its deadline starts now.
        (MemberPhase::Applying { .. }, Reachability::Reachable)
            if is_updating && next.outage == Outage::Ongoing && !has_reported =>
        {
            next.phase = MemberPhase::Applying { since: now };
            next.outage = Outage::None;
        }
        // The member may have become healthy while it was unreachable, so it gets time to report before it fails
        // (rule 37).
        (_, Reachability::Reachable) if is_updating && next.outage == Outage::Ongoing => {
            next.outage = Outage::Ended { at: now };
        }
        (_, Reachability::Unreachable | Reachability::Unknown) if is_updating => next.outage = Outage::Ongoing,
        _ => {}
    }
}
