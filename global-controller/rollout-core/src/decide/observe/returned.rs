//! Notices a rejected revision that is back on a member without an assignment (rule 30).
//!
//! A restore of the member from a backup can bring it back, and so can an old deploy job or a `kubectl rollout undo` after
//! the rollback. So can a pod that starts after its tag has moved. Once the record names the revision again, the member's target replaces it.

use std::collections::BTreeMap;

use crds::{Intent, OnDrift, ReportOutcome, Revision, RunOutcome, WorkloadObservation};

use crate::common::MemberName;
use crate::decide::build_assignment::accepted_hashes;
use crate::decide::draft::Draft;
use crate::model::content::MemberContent;
use crate::model::{
    ClusterContent, EventKind, Inputs, MemberPhase, MemberRecord, RevisionEvent, RevisionPhase, RolloutState, RunPhase,
    UpdateStatus,
};
use crate::target::rejected_revision;

/// How a member's report contradicts its record.
pub(super) enum Regression {
    /// The member runs this rejected revision.
    Returned(Revision),
    /// The member is being updated to the accepted revision, and has pulled a build of this rejected one.
    Pulled(Revision),
    /// The member cannot roll back from this revision, because it was restored to a time before its previous state.
    CannotRollBack(Revision),
    /// The member has lost the accepted revision, and its assignment will not bring that back.
    Lost,
}

/// Returns how the report of a member contradicts `record`, which already reflects everything else in that report.
pub(super) fn find_regression(
    name: &MemberName,
    record: &MemberRecord,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<Regression> {
    let (assignment, report) = inputs.report(name)?;
    let is_rollback = assignment.intent == Intent::Rollback && record.phase.is_rollback_assigned();
    let find_returned = || find_returned(name, record, report.workload.as_ref()?, state, inputs);
    match (record.phase, report.outcome) {
        // For an inherited state, this outcome means that someone has changed the workload (rule 51).
        (_, ReportOutcome::PreviousChanged) if is_rollback && assignment.inherited.is_none() => {
            Some(Regression::CannotRollBack(assignment.revision.clone()))
        }
        (MemberPhase::RolledBack { .. }, _) => {
            let drifted = if report.is_drifted() { find_returned() } else { None };
            let has_rejected_build = is_rollback && !report.workload.as_ref()?.builds.is_empty();
            // A member that never had the accepted revision gets it next.
            let is_final = state.accepted_revision().is_none_or(|one| record.content.revision() == Some(one));
            let is_pulled =
                has_rejected_build && is_final && is_unrecorded_rejection(&assignment.revision, name, state, inputs);
            drifted.or_else(|| is_pulled.then(|| assignment.revision.clone())).map(Regression::Returned)
        }
        (MemberPhase::Applying { .. }, _) if assignment.accepted && assignment.intent == Intent::Apply => {
            let revision = state.header.pulled_builds.revision_of(report.workload.as_ref()?.builds.first()?)?;
            is_unrecorded_rejection(revision, name, state, inputs).then(|| Regression::Pulled(revision.clone()))
        }
        // What a deleted rollout has left has not returned, and its inherited state undoes it (rule 51).
        (MemberPhase::Observing, ReportOutcome::Observed) if record.inherited().is_none() => {
            let revision = find_returned()?;
            // If v3 has just superseded v2, the observation for v3 shows whether the member has v2.
            let is_outdated = revision == assignment.revision && !state.revision_phase(&revision).is_rejected();
            (!is_outdated).then_some(Regression::Returned(revision))
        }
        (MemberPhase::Unhealthy { .. }, outcome @ (ReportOutcome::Drifted | ReportOutcome::PreviousChanged)) => {
            let run = state.accepted_run().filter(|run| run.id == record.run && !run.can_undo(record))?;
            // An agent whose backup is two revisions old does not find the state that its assignment expects. With
            // `enforce: false`, drift is the waiting reason instead.
            let is_lost = outcome == ReportOutcome::PreviousChanged
                || (run.on_drift == OnDrift::Repair && find_returned().is_some());
            is_lost.then_some(Regression::Lost)
        }
        _ => None,
    }
}

/// Returns the rejected revision that has kept an update from starting. `record` must not reflect the report yet, because that
/// discards the previous state.
pub(super) fn find_before_update(
    name: &MemberName,
    record: &MemberRecord,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<Regression> {
    let (_, report) = inputs.report(name).filter(|(_, report)| report.outcome == ReportOutcome::PreviousChanged)?;
    let observed = report.workload.as_ref().filter(|_| matches!(record.phase, MemberPhase::Applying { .. }))?;
    find_returned(name, record, observed, state, inputs).map(Regression::Returned)
}

/// Returns a rejected revision that a member runs, although its record has none.
fn find_returned(
    name: &MemberName,
    record: &MemberRecord,
    observed: &WorkloadObservation,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<Revision> {
    let previous = record.previous()?;
    let mut payloads = state.history.payloads.iter();
    let revision = match &observed.recognized_revision {
        Some(revision) => Some(revision).filter(|revision| is_unwanted(revision, state))?,
        None if observed.images.is_empty() => return None,
        None => {
            let has_images = |revision, images: &BTreeMap<String, String>| {
                let assigned = find_images(revision, name, state, inputs);
                assigned.is_some_and(|all| all.iter().all(|(container, image)| images.get(container) == Some(image)))
            };
            // If v3 changed only an override of other members, this member has its images with v2 as well.
            let mut expected = (*previous.images).clone();
            for revision in record.content.revisions().filter(|_| !record.phase.is_rollback_assigned()) {
                expected.extend(find_images(revision, name, state, inputs)?);
            }
            let (revision, _) = payloads.find(|(revision, _)| {
                is_unwanted(revision, state)
                    && has_images(*revision, &observed.images)
                    && !has_images(*revision, &expected)
                    && !has_images(*revision, &previous.images)
            })?;
            revision
        }
    };
    let is_known = record.content.revisions().any(|known| known == revision);
    (!is_known && rejected_revision(name, state, inputs).is_none()).then(|| revision.clone())
}

/// Returns whether a revision is unwanted, and the member's record has no rejected revision yet.
fn is_unrecorded_rejection(revision: &Revision, name: &MemberName, state: &RolloutState, inputs: &Inputs) -> bool {
    is_unwanted(revision, state) && rejected_revision(name, state, inputs).is_none()
}

/// Returns whether a revision is rejected, or was superseded without a verdict and has since been removed from all members.
fn is_unwanted(revision: &Revision, state: &RolloutState) -> bool {
    // The history outlasts the runs.
    let mut outcomes = state.history.runs.iter().filter(|entry| entry.revision == *revision).map(|entry| entry.outcome);
    match state.revision_phase(revision) {
        RevisionPhase::Submitted => {
            outcomes.next_back() == Some(Some(RunOutcome::Superseded))
                && outcomes.all(|outcome| outcome != Some(RunOutcome::Succeeded))
        }
        phase => phase.is_rejected(),
    }
}

/// Returns the images that a revision sets on a member, if its payload is a known `workload`.
fn find_images(
    revision: &Revision,
    name: &MemberName,
    state: &RolloutState,
    inputs: &Inputs,
) -> Option<BTreeMap<String, String>> {
    let payload = state.history.payloads.get(revision).filter(|payload| payload.workload().is_some())?;
    match inputs.content_for(payload, name) {
        MemberContent::Workload(workload) => Some(workload.images),
        MemberContent::Manifests(_) => None,
    }
}

/// Corrects the record of a member that is reserved in the draft.
pub(super) fn record_regression(draft: &mut Draft<'_>, name: &MemberName, regression: Regression) {
    emit_regression_event(draft, name, &regression);
    match regression {
        Regression::Lost => observe_again(draft, name),
        Regression::Returned(revision) => {
            let containers = find_images(&revision, name, &draft.state, draft.inputs).unwrap_or_default().into_keys();
            // A backup may lack the snapshot of the previous state, which the next update would then take of the rejected
            // revision. That state is recorded as rejected instead, so that the member falls back to the accepted one.
            let may_fall_back = draft.state.accepted_run().is_some_and(|run| run.payload.manifests().is_some());
            if let Some(record) = draft.record_mut(name).filter(|record| may_fall_back && record.phase.is_unassigned())
            {
                record.forget_previous();
            }
            if let Some(point) = draft.record_mut(name).and_then(|record| record.restore_point.as_mut()) {
                // The observation must not become the previous state of the next update.
                point.updated = UpdateStatus::Yes;
                point.containers.extend(containers);
            }
            reopen_rollback(draft, name, &revision, None);
        }
        Regression::Pulled(revision) => {
            let accepted = draft.inputs.assignments.get(name).map(|assignment| assignment.revision.clone());
            reopen_rollback(draft, name, &revision, accepted);
        }
        Regression::CannotRollBack(revision) => {
            if let Some(record) = draft.record_mut(name) {
                record.forget_previous();
                record.phase = MemberPhase::Planned;
            }
            reopen_rollback(draft, name, &revision, None);
        }
    }
}

fn emit_regression_event(draft: &mut Draft<'_>, name: &MemberName, regression: &Regression) {
    let (reason, message) = match regression {
        Regression::Lost => return,
        Regression::Returned(revision) => (
            "RejectedRevisionReturned",
            format!(
                "Rejected revision {} runs on cluster {name} again, for example after a restore from a backup, or because a tag has moved. It is being replaced.",
                revision.short()
            ),
        ),
        Regression::Pulled(revision) => (
            "RejectedRevisionReturned",
            format!(
                "Cluster {name} has pulled a build of rejected revision {}, because a tag of the accepted revision has moved.",
                revision.short()
            ),
        ),
        Regression::CannotRollBack(revision) => (
            "PreviousChanged",
            format!(
                "Cluster {name} cannot roll back from revision {}, because it is older than its previous state, for example after a restore from a backup. It needs the accepted revision or a fix.",
                revision.short()
            ),
        ),
    };
    draft.emit_event(EventKind::Warning, reason, &message);
}

/// Records that a member may have a revision again, which keeps the rollback of that revision from being complete.
/// `next` is the revision that is already replacing it.
fn reopen_rollback(draft: &mut Draft<'_>, name: &MemberName, revision: &Revision, next: Option<Revision>) {
    let Some(record) = draft.record_mut(name) else { return };
    record.content = match next {
        Some(to) => ClusterContent::Changing { from: Some(revision.clone()), to },
        None => ClusterContent::unconfirmed(Some(revision.clone())),
    };
    if !draft.state.revision_phase(revision).is_unaccepted() && draft.state.accepted_revision() != Some(revision) {
        draft.state.record_event(revision, RevisionEvent::Assigned);
    }
    // The run becomes `RolledBack` again when the member confirms.
    let latest = draft.state.run().filter(|run| run.phase == RunPhase::RolledBack && !run.is_accepted());
    if let Some(id) = latest.map(|run| run.id) {
        draft.update_run(id, |run, _| run.phase = RunPhase::Failed);
    }
    draft.discard_tally();
    draft.needs_replan = true;
}

/// Makes the accepted run observe a member and apply its revision again, as a return to content that the member has run.
pub(in crate::decide) fn observe_again(draft: &mut Draft<'_>, name: &MemberName) {
    let accepted_hashes = accepted_hashes(draft, name);
    let Some(record) = draft.record_mut(name) else { return };
    record.accepted_hashes = accepted_hashes.into();
    record.phase = MemberPhase::Planned;
    record.is_deadline_suspended = false;
    draft.needs_replan = true;
}
