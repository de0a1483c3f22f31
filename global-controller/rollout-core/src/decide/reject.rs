//! Rejects a run. A failure, an abort, a rollback and a revert all end here (rules 29, 52 and 57).
//!
//! This only records the verdict. [`crate::target`] derives from it what each member should run.

use std::collections::BTreeSet;

use crds::Revision;

use super::draft::Draft;
use super::failures;
use crate::common::{RunId, format};
use crate::model::{Cause, EventKind, Failure, RevisionEvent, RunPhase};

/// Rejects a run, and returns a description of the effect. `message` is a lowercase fragment that describes the cause.
///
/// If the run's revision is accepted, only the updates of its current stage are undone (rule 55).
pub(super) fn reject(draft: &mut Draft<'_>, id: RunId, cause: Cause, message: &str) -> String {
    let message = format::truncate_middle(message, format::MAX_MESSAGE_CHARS / 2);
    let Some(run) = draft.state.find_run_mut(id) else { return String::new() };
    // A revert is no verdict on the revision, and an accepted revision stays accepted if a further stage fails.
    let has_failed = cause != Cause::Revert && !run.is_accepted();
    let is_quarantined = has_failed && !matches!(cause, Cause::Unattributed(_));
    run.failure = Some(Failure { cause, message, at: draft.inputs.now, after_success: false, recheck: None });
    run.phase = RunPhase::RollingBack;
    run.finished_at = None;
    run.retry_requested_at = None;
    if run.is_accepted() && run.stage().is_repeated {
        // A member that returns to tested content must not bring its failed series into the rollback window.
        run.gating.measured_since = draft.inputs.now;
    }
    let number = run.number;
    let revision = run.revision.clone();
    let has_passed_stage = run.has_passed_any();
    draft.needs_replan = true;
    draft.discard_tally();
    if is_quarantined {
        quarantine(draft, &revision);
    } else {
        draft.state.record_event(&revision, RevisionEvent::RunStopped);
    }
    // If the canary of v2 has locked a database that all clusters share, v2 is not quarantined, but v3 would do it
    // again.
    if has_failed && has_passed_stage {
        hold_later_revisions(draft, id, &revision);
    }
    if !is_quarantined {
        return format!("The clusters that run {number} updated are being rolled back.");
    }
    format!("All updated clusters are being rolled back. Revision {} is quarantined.", revision.short())
}

/// Ends the acceptance of a run's revision, rejects it and emits the Event. Returns a description of the effect.
pub(super) fn reject_accepted(draft: &mut Draft<'_>, id: RunId, cause: Cause, detail: &str) -> String {
    let was_newest = draft.state.accepted_run().is_some_and(|run| run.id == id);
    let Some(run) = draft.state.find_run_mut(id) else { return String::new() };
    run.acceptance = None;
    let number = run.number;
    let mut effect = reject(draft, id, cause, detail);
    if let Some(failure) = draft.state.find_run_mut(id).and_then(|run| run.failure.as_mut()) {
        failure.after_success = true;
    }
    if was_newest && let Some(revision) = reinstate_previous(draft) {
        effect = format!("{}, and revision {} is accepted again.", effect.trim_end_matches('.'), revision.short());
    }
    let message = format!("Rolling back successful run {number}: {detail}. {effect}");
    draft.emit_run_event(id, EventKind::Warning, "RollbackStarted", &message);
    effect
}

/// Keeps a revision from being rolled out, and from being returned to.
pub(super) fn quarantine(draft: &mut Draft<'_>, revision: &Revision) {
    for run in draft.state.runs.iter_mut().filter(|run| run.revision == *revision) {
        run.acceptance = None;
        if run.is_progressing() {
            run.supersede(draft.inputs.now);
        }
    }
    draft.state.record_event(revision, RevisionEvent::Failed);
    draft.state.header.revisions.release_holds(|held| held == revision);
    // The quarantine covers all clusters, and one retry lifts it.
    failures::forget_revision(draft, revision);
}

/// Makes the run that is accepted again ready for members to fall back to, and returns its revision.
fn reinstate_previous(draft: &mut Draft<'_>) -> Option<Revision> {
    let state = &mut draft.state;
    let run = state.runs.iter_mut().rfind(|run| run.is_accepted())?;
    run.acceptance.as_mut()?.is_reinstated = true;
    run.stages.iter_mut().for_each(|stage| stage.failures = 0);
    let revision = run.revision.clone();
    // The revision is now accepted, so stop any other run that is still testing the same revision.
    for run in state.runs.iter_mut().filter(|run| run.is_progressing() && run.revision == revision) {
        run.supersede(draft.inputs.now);
    }
    state.record_event(&revision, RevisionEvent::Accepted);
    state.header.revisions.release_holds(|held| *held == revision);
    Some(revision)
}

/// Holds the revisions that were submitted after a rejected one, because they probably have the same defect.
fn hold_later_revisions(draft: &mut Draft<'_>, id: RunId, rejected: &Revision) {
    let state = &draft.state;
    // While the spec is invalid, the last revision that it had stands in for it.
    let submitted = match draft.inputs.desired.rollout() {
        Some(rollout) => rollout.revision(),
        None => state.header.origin.as_ref().map(|origin| &origin.revision),
    };
    let in_progress = state.runs.iter().filter(|run| run.is_progressing() && run.id > id).map(|run| &run.revision);
    let held = state.header.revisions.holds().map(|(held, _)| held);
    // If the spec has returned to v1 by the time v2 is rejected, v1 is not a later revision.
    let is_earlier = |revision: &Revision| state.live_runs().any(|run| run.id < id && run.revision == *revision);
    let later =
        in_progress.chain(submitted).filter(|later| !is_earlier(later) && state.accepted_revision() != Some(later));
    let revisions: BTreeSet<Revision> = later
        .chain(held)
        .filter(|revision| *revision != rejected && !state.header.revisions.is_quarantined(revision))
        .cloned()
        .collect();
    for revision in revisions {
        draft.state.header.revisions.hold(&revision, rejected);
    }
}

/// Ends the hold of a revision that is neither in the spec nor in progress.
pub(super) fn release_replaced_revisions(draft: &mut Draft<'_>) {
    let Some(rollout) = draft.inputs.desired.rollout() else { return };
    if !draft.inputs.hub_fresh || draft.inputs.hub.restored.is_some() {
        return;
    }
    let mut current: Vec<Revision> = draft.state.active_runs().map(|run| run.revision.clone()).collect();
    current.extend(rollout.revision().cloned());
    draft.state.header.revisions.release_holds(|held| !current.contains(held));
}
