//! Updates each member's record from its agent's report and its reachability.
//!
//! The records are changed in the [`Draft`], the decision under construction, for one [`crate::Campaign`] (the latest
//! run or the catch-up) at a time. A full decision examines all members, and an incremental one only those whose inputs
//! may have changed.

use crds::{Intent, PodState, PreviousState, ReportOutcome, Revision, RolloutAssignmentSpec, RolloutAssignmentStatus};

use super::draft::Draft;
use super::inherit;
use crate::common::format;
use crate::model::campaign::CampaignKind;
use crate::model::decision::EventKind;
use crate::progress::reports::{current_report, proves_health, rollback_report};
use crate::progress::rollback::proves_rollback;
use crate::{
    MemberPhase, MemberRecord, Millis, Outage, Reachability, RollbackCheck, Run, RunPhase, Stability, UpdateStatus,
};

/// Processes the reports of the members in a campaign's started waves and of all members that are rolling back, then
/// records which members are unreachable.
pub(super) fn update_members(draft: &mut Draft<'_>, kind: CampaignKind) {
    if draft.run(kind).is_none() {
        return if kind == CampaignKind::Latest {
            update_reachability(draft, kind);
        };
    }
    process_rollback_reports(draft);
    process_reports(draft, kind);
    if kind == CampaignKind::Latest {
        update_rollback_check(draft);
    }
    update_drift(draft);
    update_reachability(draft, kind);
}

fn process_reports(draft: &mut Draft<'_>, kind: CampaignKind) {
    let mut unprocessed_report_positions = std::mem::take(&mut draft.unprocessed_report_positions);
    let Some(campaign) = draft.state.campaign(kind) else { return };
    let all_positions = 0..if draft.dirty_members.is_none() { campaign.started_members().len() } else { 0 };
    let mut updates = Vec::new();
    for position in all_positions.chain(unprocessed_report_positions.iter().copied()) {
        let Some(name) = campaign.started_members().get(position) else { continue };
        if let Some((next, report)) = record_if_changed_by_report(draft, &campaign.run, name) {
            updates.push((position, name.clone(), next, report));
        }
        if updates.len() > draft.inputs.batch_size {
            // More members changed than fit in one decision. Each entry of `updates` is (position in the plan, name,
            // new record, report), and the next decision continues from the last position.
            break;
        }
    }
    let last_examined =
        updates.last().filter(|_| updates.len() > draft.inputs.batch_size).map(|(position, ..)| *position);
    let mut remaining_positions =
        last_examined.map(|position| unprocessed_report_positions.split_off(&position)).unwrap_or_default();
    for (position, name, next, report) in updates {
        if draft.reserve_member(&name) {
            let previous_phase = draft.state.members.get(&name).map_or(MemberPhase::Planned, |record| record.phase);
            emit_phase_event(draft, &name, (previous_phase, next.phase), report);
            draft.set_record(&name, next);
        } else {
            remaining_positions.insert(position);
        }
    }
    draft.unprocessed_report_positions = remaining_positions;
}

/// Returns a member's new record together with the report that caused the change, or `None` if the report changes
/// nothing.
fn record_if_changed_by_report<'a>(
    draft: &Draft<'a>,
    run: &Run,
    name: &str,
) -> Option<(MemberRecord, &'a RolloutAssignmentStatus)> {
    // A member that is catching up to the previously accepted revision has a different assignment, or gets one in this
    // decision.
    let record = draft.state.members.get(name).filter(|record| record.run == run.number)?;
    let (assignment, report) = current_report(run, name, record.phase, draft.inputs)?;
    let min_ready_millis = run.strategy.failure_rules.min_ready_millis();
    // Time toward `minReadySeconds` counts only while the member is reachable and can still fail in the run. During a
    // rollback, tracking it would only schedule a useless decision.
    let tracks_readiness = (draft.inputs.is_reachable(name) && run.evaluates_members()) || min_ready_millis == 0;
    let next = record_after_report(
        record,
        (assignment, report),
        tracks_readiness.then_some(min_ready_millis),
        draft.inputs.now,
    );
    (next != *record).then_some((next, report))
}

/// Records whether the updated members would be able to roll back.
fn update_rollback_check(draft: &mut Draft<'_>) {
    let Some(run) = draft.state.run().filter(|run| run.is_progressing()) else { return };
    if matches!(run.rollback_check, RollbackCheck::Rejected { .. } | RollbackCheck::Waived) {
        return;
    }
    let mut check = run.rollback_check.clone();
    for (name, record) in draft.dirty_records().filter(|(_, record)| record.run == run.number) {
        let Some((assignment, report)) = current_report(run, name, record.phase, draft.inputs) else { continue };
        if assignment.intent != Intent::Apply || report.applied_hash.is_none() {
            continue;
        }
        if let Some(reason) = &report.rollback_rejection {
            check = RollbackCheck::Rejected { member: name.clone(), reason: reason.clone() };
            break;
        }
        check = RollbackCheck::Passed;
    }
    if let Some(run) = draft.run_mut(CampaignKind::Latest).filter(|run| run.rollback_check != check) {
        run.rollback_check = check;
    }
}

/// Records which members have finished rolling back, regardless of the plan or of the run that assigned the rollback.
pub(super) fn process_rollback_reports(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let unverified =
        draft.dirty_records().filter(|(_, record)| record.phase.has_pending_rollback() && record.inherited.is_some());
    for name in unverified.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        inherit::replace_outdated_previous(draft, &name);
    }
    let pending = draft.dirty_records().filter(|(_, record)| record.phase.has_pending_rollback());
    let completed = pending.filter_map(|(name, record)| {
        let (assignment, report) = rollback_report(name, inputs)?;
        proves_rollback(record, assignment, report, draft.state.header.accepted_revision.as_ref())
            .then(|| (name.clone(), &assignment.revision))
    });
    for (name, reverted_revision) in completed.collect::<Vec<_>>() {
        if draft.reserve_or_postpone(&name)
            && let Some(record) = draft.record_mut(&name)
        {
            record.phase = MemberPhase::RolledBack { since: inputs.now };
            record.replaced_previous = false;
            if record.healthy_revision.as_ref() == Some(reverted_revision) {
                record.healthy_revision = record.previous_healthy_revision.take();
            }
        }
    }
}

/// Returns a member's record after its agent's report.
///
/// `ready_millis` is how long the member must stay healthy to count as healthy. It is `None` if the member cannot
/// qualify: it is not reachable, so the duration is unknown, or the run is rolling back.
fn record_after_report(
    record: &MemberRecord,
    (assignment, report): (&RolloutAssignmentSpec, &RolloutAssignmentStatus),
    ready_millis: Option<Millis>,
    now: Millis,
) -> MemberRecord {
    let mut next = record.clone();
    let is_healthy = proves_health(assignment, report);
    // A report without a workload observation says nothing about the pods.
    if let Some(workload) = report.workload.as_ref().filter(|_| record.phase.is_assigned()) {
        next.idle = is_healthy && (workload.desired == 0 || workload.scaled_to_zero);
        next.partial = is_healthy && workload.partial;
    }
    let awaits_pod_deletion =
        matches!(report.outcome, ReportOutcome::ManualPodDeletion | ReportOutcome::ManagedByGitOps);
    next.awaits_pod_deletion = awaits_pod_deletion && record.phase.is_assigned();
    if record.awaits_pod_deletion && !next.awaits_pod_deletion {
        next.phase = record.phase.restarted_at(now);
    }
    // `Accepted` only means that the agent has started. It says nothing about health.
    if record.ready_since.is_some() && !is_healthy && report.outcome != ReportOutcome::Accepted {
        next.ready_since = None;
        if let MemberPhase::Unhealthy { since } = &mut next.phase {
            *since = now;
        }
    }
    update_previous(&mut next, &assignment.revision, report);
    match (record.phase, report.outcome) {
        (MemberPhase::Applying { .. }, ReportOutcome::PreviousChanged) => {
            // Nothing was applied, so observe the current state again.
            next.phase = MemberPhase::Planned;
            if record.updated == UpdateStatus::Maybe && report.applied_hash.is_none() {
                next.forget_previous();
            }
        }
        (MemberPhase::Applying { .. } | MemberPhase::Unhealthy { .. }, _) if is_healthy => {
            next.updated = UpdateStatus::Yes;
            mark_healthy_when_ready(&mut next, &assignment.revision, ready_millis, now);
        }
        (
            MemberPhase::Applying { .. },
            ReportOutcome::Progressing
            | ReportOutcome::ManualPodDeletion
            | ReportOutcome::Healthy
            | ReportOutcome::HookFailed
            | ReportOutcome::Reverted,
        ) => next.updated = UpdateStatus::Yes,
        (MemberPhase::Applying { .. }, _) if report.is_drifted() => next.updated = UpdateStatus::Yes,
        (MemberPhase::Healthy { .. }, outcome) if !is_healthy && outcome != ReportOutcome::Accepted => {
            next.phase = MemberPhase::Unhealthy { since: now };
            next.outage = Outage::None;
        }
        _ => {}
    }
    update_stability(record.phase, &mut next, (report, is_healthy), now);
    next
}

/// Tracks the disruptions and pod failures of a member whose phase was `before` (rule 28).
fn update_stability(
    before: MemberPhase,
    next: &mut MemberRecord,
    (report, is_healthy): (&RolloutAssignmentStatus, bool),
    now: Millis,
) {
    match (before, next.phase) {
        (MemberPhase::Applying { .. }, _) => next.stability = Stability::default(),
        (MemberPhase::Unhealthy { .. }, _) if is_healthy => {
            // A disruption says nothing about the revision, so `minReadySeconds` and `{{window}}` do not restart.
            // Otherwise, a busy autoscaler would keep a gate from ever collecting its evidence.
            if let Some(since) = next.stability.end() {
                (next.phase, next.ready_since) = (MemberPhase::Healthy { since }, None);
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
}

/// Returns the state of the pods of a member that has the revision applied but is not healthy.
fn pod_state(report: &RolloutAssignmentStatus) -> Option<PodState> {
    report.workload.as_ref().filter(|_| report.outcome == ReportOutcome::Progressing)?.pod_state
}

/// Records the previous state of a member that is observed, and that an inherited one is final once `revision` is
/// applied.
fn update_previous(next: &mut MemberRecord, revision: &Revision, report: &RolloutAssignmentStatus) {
    match (next.phase, report.outcome, &report.workload) {
        (MemberPhase::Observing, ReportOutcome::Observed, Some(observed)) => {
            inherit::verify_inherited(next, observed);
            if next.updated == UpdateStatus::No {
                next.previous = Some(PreviousState::from_observation(observed, revision));
            }
        }
        (phase, ..) if phase.is_assigned() && report.applied_hash.is_some() => next.inherited = None,
        _ => {}
    }
}

/// Marks a member as healthy once it has been healthy for long enough.
fn mark_healthy_when_ready(next: &mut MemberRecord, revision: &Revision, ready_millis: Option<Millis>, now: Millis) {
    let Some(ready_millis) = ready_millis else { return };
    let since = *next.ready_since.get_or_insert(now);
    if since + ready_millis <= now {
        next.ready_since = None;
        next.phase = MemberPhase::Healthy { since: now };
        next.replaced_previous = true;
        if next.healthy_revision.as_ref() != Some(revision) {
            next.previous_healthy_revision = next.healthy_revision.replace(revision.clone());
        }
    }
}

fn emit_phase_event(
    draft: &mut Draft<'_>,
    name: &str,
    phases: (MemberPhase, MemberPhase),
    report: &RolloutAssignmentStatus,
) {
    let detail = format::truncate_middle(&report.message, format::MAX_PROBLEM_CHARS);
    match phases {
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

/// Records members whose agents report unrepaired changes by another field manager (rule 22).
///
/// This applies in every phase and to earlier runs. Drift emits an Event but does not by itself change the member's
/// phase.
fn update_drift(draft: &mut Draft<'_>) {
    let inputs = draft.inputs;
    let changes = draft.dirty_records().filter_map(|(name, record)| {
        let (_, report) = inputs.report(name)?;
        // `Accepted` only means that the agent has started.
        let has_changed = report.outcome != ReportOutcome::Accepted && report.is_drifted() != record.drifted;
        has_changed.then(|| (name.clone(), report))
    });
    for (name, report) in changes.collect::<Vec<_>>() {
        if !draft.reserve_or_postpone(&name) {
            continue;
        }
        if let Some(record) = draft.record_mut(&name) {
            record.drifted = report.is_drifted();
        }
        emit_drift_event(draft, &name, report);
    }
}

fn emit_drift_event(draft: &mut Draft<'_>, name: &str, report: &RolloutAssignmentStatus) {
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
        ReportOutcome::ManagedByGitOps => {
            let message = format!("Change reverted by GitOps on cluster {name} and not reapplied: {detail}");
            draft.emit_event(EventKind::Warning, "MemberManagedByGitOps", &message);
        }
        _ => {}
    }
}

/// Records which members are unreachable.
///
/// An updating member does not fail while it is unreachable. It is evaluated by the report that arrives shortly after
/// it reconnects. The rollback of an unreachable member is deferred, and the member gets its full deadline when it
/// reconnects.
pub(super) fn update_reachability(draft: &mut Draft<'_>, kind: CampaignKind) {
    let evaluated_run = draft.run(kind).filter(|run| run.evaluates_members());
    let evaluated_run = evaluated_run.map(|run| (run.number, run.phase == RunPhase::Succeeded));
    let inputs = draft.inputs;
    let updates = draft.dirty_records().filter_map(|(name, record)| {
        // `evaluated_run` is `(run number, whether it succeeded)`. After a successful run, only members that were never
        // healthy in it are evaluated.
        let is_updating = evaluated_run.is_some_and(|(number, has_succeeded)| {
            let was_never_healthy = matches!(record.phase, MemberPhase::Applying { .. });
            record.run == number && record.phase.is_updating() && (was_never_healthy || !has_succeeded)
        });
        if !is_updating && !record.phase.has_pending_rollback() {
            return None;
        }
        let has_reported = inputs.report(name).is_some();
        let is_withheld = is_updating && draft.run(kind).is_some_and(|run| inputs.is_withheld(run, name, record));
        let next = if is_withheld && inputs.is_reachable(name) {
            MemberRecord { outage: Outage::Withheld, ..record.clone() }
        } else {
            record_after_reachability(record, (is_updating, has_reported), inputs.reachability(name), inputs.now)
        };
        (next != *record).then(|| (name.clone(), next))
    });
    for (name, next) in updates.collect::<Vec<_>>() {
        if draft.reserve_or_postpone(&name) {
            draft.set_record(&name, next);
        }
    }
}

/// Returns a member's record after a change in reachability.
fn record_after_reachability(
    record: &MemberRecord,
    (is_updating, has_reported): (bool, bool),
    reachability: Reachability,
    now: Millis,
) -> MemberRecord {
    let mut next = record.clone();
    if is_updating && reachability == Reachability::Unreachable {
        // It is unknown whether the member stayed healthy while it was unreachable.
        next.ready_since = None;
    }
    match (record.phase, reachability) {
        (MemberPhase::RollingBack { .. }, Reachability::Unreachable) => next.phase = MemberPhase::Deferred,
        (MemberPhase::Deferred, Reachability::Reachable) => {
            next.phase = MemberPhase::RollingBack { since: now };
            next.outage = Outage::None;
        }
        (MemberPhase::RollingBack { .. }, Reachability::Unknown) => next.outage = Outage::Ongoing,
        (MemberPhase::RollingBack { .. }, Reachability::Reachable) if record.outage == Outage::Ongoing => {
            next.phase = MemberPhase::RollingBack { since: now };
            next.outage = Outage::None;
        }
        // Another replica may have delivered the assignment already, so a report does not mean that the deadline ran.
        (MemberPhase::Applying { .. }, _) if is_updating && record.outage == Outage::Withheld => {
            (next.phase, next.assigned_at) = (MemberPhase::Applying { since: now }, now);
            next.outage = if reachability == Reachability::Reachable { Outage::None } else { Outage::Ongoing };
        }
        // The member may never have received its assignment, so its deadline starts now.
        (MemberPhase::Applying { .. }, Reachability::Reachable)
            if is_updating && record.outage == Outage::Ongoing && !has_reported =>
        {
            next.phase = MemberPhase::Applying { since: now };
            next.outage = Outage::None;
        }
        (_, Reachability::Reachable) if is_updating && record.outage == Outage::Ongoing => {
            next.outage = Outage::Ended { at: now };
        }
        (_, Reachability::Unreachable | Reachability::Unknown) if is_updating => next.outage = Outage::Ongoing,
        _ => {}
    }
    next
}
