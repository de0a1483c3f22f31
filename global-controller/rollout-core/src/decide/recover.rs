//! Recovery checks that run before all other phases: detect a restored hub, adopt runs after store loss, and hold a
//! rollout that is missing from the hub.
//!
//! To adopt a run is to rebuild its records from the status on the hub and from the assignments that agents upload (see
//! [`Recovery`]). The functions here change the [`Draft`], the decision under construction.

use crds::{Fence, RolloutAssignment};

use super::draft::Draft;
use super::{observe, rollback, verify};
use crate::model::campaign::CampaignKind;
use crate::model::decision::{Command, EventKind};
use crate::planning::catch_up::catch_up_after_failure;
use crate::recovery::hub::missing_hold_end;
use crate::recovery::{
    AdoptedMember, add_to_catch_up, adopt_member, adopt_state, belongs_to_run, is_outdated, mark_started,
    needs_adoption, update_counts,
};
use crate::{Claim, Recovery, RunPhase, SeenSpec, Target, detect_hub_restore, is_missing};

/// Returns whether this rollout's object shows a restore that the controller has not recorded yet. An object that looks
/// older proves nothing while the hub watch is stale, because the cache may be behind.
pub(super) fn shows_hub_restore(draft: &Draft<'_>) -> bool {
    let inputs = draft.inputs;
    inputs.hub_fresh && detect_hub_restore(&draft.state.header, &inputs.desired, &inputs.hub).is_some()
}

/// Holds a rollout that is missing from the hub, until its hold expires or another rollout replaces it. Returns `true`
/// if the rollout is on hold, in which case the decision does nothing else. Afterward, the rollout counts as deleted.
pub(super) fn hold_missing_rollout(draft: &mut Draft<'_>) -> bool {
    let inputs = draft.inputs;
    if !is_missing(&draft.state.header, &inputs.hub) {
        draft.state.header.missing_since = None;
        return false;
    }
    let Some(ends_at) = missing_hold_end(&draft.state.header) else {
        // Only record the time. Before the next decision, the driver checks whether the hub was restored.
        if inputs.hub_fresh {
            draft.state.header.missing_since = Some(inputs.now);
            draft.has_more = true;
        }
        return true;
    };
    if inputs.hub_fresh && (inputs.now >= ends_at || inputs.hub.replaced || draft.state.members.is_empty()) {
        draft.state.header.missing_since = None;
        return false;
    }
    verify::check_members(draft);
    // A rollback in progress finishes, as it does when a rollout is deleted.
    if draft.state.rolling_back_run().is_some() {
        observe::update_members(draft, CampaignKind::Latest);
        rollback::advance_rollback(draft);
    }
    true
}

/// Records the spec that this decision is based on.
pub(super) fn record_seen_spec(draft: &mut Draft<'_>) {
    let (hub, desired) = (&draft.inputs.hub, &draft.inputs.desired);
    let Some(spec) = hub.spec.as_ref().filter(|_| draft.inputs.hub_fresh) else { return };
    let seen = SeenSpec { generation: desired.generation(), spec: spec.clone(), accepted: hub.accepted };
    draft.state.header.seen = Some(seen);
    if draft.state.header.deleting && !desired.is_deleted() {
        undo_deletion(draft);
    }
}

/// Undoes a deletion after an operator accepted a restored hub on which the rollout exists again. Members that forgot
/// the rollout are assigned again: the current step restarts or, after a successful run, they catch up.
fn undo_deletion(draft: &mut Draft<'_>) {
    (draft.state.header.deleting, draft.state.header.finalizer_released) = (false, false);
    let Some(latest) = draft.state.latest.as_mut() else { return };
    if latest.run.is_progressing() {
        latest.run.phase = RunPhase::Updating;
    } else {
        latest.run.caught_up = latest.run.caught_up.max(latest.wave_end);
    }
}

/// Adopts what remains of a run after the store was lost or rewound, and reissues the members' assignments under the
/// new epoch (rule 42).
///
/// Returns `true` if recovery is in progress, in which case the decision does nothing else and sets `has_more`.
pub(super) fn adopt_after_store_loss(draft: &mut Draft<'_>) -> bool {
    // Skip this in an incremental decision. Only reports have changed, which contain nothing to adopt, and the last
    // full decision left no recovery work.
    let Some(recovery) = draft.inputs.recovery.as_deref().filter(|_| draft.dirty_members.is_none()) else {
        return false;
    };
    if needs_adoption(&draft.state, recovery) {
        draft.state = adopt_state(&draft.state, recovery, draft.inputs);
        emit_adopted_event(draft);
        draft.has_more = true;
    }
    for (name, assignment) in recovery.assignments.iter() {
        // A member without a `MemberCluster` has no agent to send an assignment to.
        if draft.inputs.has_agent(name) {
            draft.has_more = true;
            adopt_upload(draft, name, assignment);
        }
    }
    for (name, assignment) in draft.inputs.assignments.iter() {
        if is_outdated(assignment, recovery) {
            draft.has_more = true;
            forget_outdated_member(draft, recovery, name);
        }
    }
    if draft.has_more {
        update_counts(&mut draft.state, draft.inputs);
    }
    draft.has_more
}

fn emit_adopted_event(draft: &mut Draft<'_>) {
    let header = &draft.state.header;
    let run = draft.state.run().map_or_else(
        || format!("run {}", header.runs_started),
        |run| format!("run {} (revision {})", run.number, run.revision.short()),
    );
    let next_step = if header.hold.is_some() {
        "The run is on hold. Resume, abort or retry it to continue."
    } else {
        "The run had already finished."
    };
    let message =
        format!("Controller store lost or rewound: {run} was recovered from the hub and the clusters. {next_step}");
    draft.emit_event(EventKind::Warning, "Adopted", &message);
}

fn adopt_upload(draft: &mut Draft<'_>, name: &str, assignment: &RolloutAssignment) {
    // Take the claim in the same transaction, or another rollout could take it before the missing claims are acquired.
    if !draft.reserve_member(name) {
        return;
    }
    draft.push_command(Command::DeleteUpload { member: name.to_owned() });
    let accepted_run = catch_up_after_failure(&draft.state).map(|campaign| campaign.run);
    let Some(AdoptedMember { mut record, assignment: reissued }) =
        adopt_member(assignment, &draft.state, accepted_run.as_ref(), draft.inputs.now)
    else {
        return;
    };
    let run = draft.state.run().filter(|run| run.number == record.run && !run.pipeline.stages.is_empty());
    if let Some(run) = run.filter(|_| record.phase.is_assigned() || record.phase.is_rollback_assigned()) {
        record.stage = Some(run.stage_at(draft.inputs.stage_of(run, name, None)).name.clone());
    }
    // The results of the analysis were lost with the store.
    if let Some(run) = run.filter(|run| record.phase.is_assigned() && run.is_progressing()) {
        record.verification = draft.inputs.new_verification(run, name, None);
    }
    let previous_record = draft.state.members.get(name).cloned();
    draft.set_record(name, record);
    if draft.state.run().is_some_and(|run| belongs_to_run(&assignment.spec, run)) {
        mark_started(&mut draft.state, name);
    }
    add_to_catch_up(&mut draft.state, name, assignment, previous_record.as_ref());

    // For manifests the objects are not known yet. Their claims are taken as usual, together with the payload.
    if let Some(workload) = &assignment.spec.workload {
        claim_target(draft, name, &Target::of_assigned(workload));
    }
    if let Some(mut spec) = reissued {
        spec.fence = Fence::default();
        draft.push_command(Command::Assign { member: name.to_owned(), spec: Box::new(spec) });
    }
}

/// Deletes a member's record and assignment that were restored from a store backup. The member's agent uploads the
/// assignment that it really has.
fn forget_outdated_member(draft: &mut Draft<'_>, recovery: &Recovery, name: &str) {
    if !recovery.assignments.contains_key(name) && draft.reserve_member(name) {
        draft.remove_record(name);
        draft.push_command(Command::Forget { member: name.to_owned() });
    }
}

fn claim_target(draft: &mut Draft<'_>, name: &str, target: &Target) {
    if draft.inputs.claims.holder(name, target).is_some() {
        return;
    }
    let created_at = draft.inputs.desired.rollout().map_or(0, |rollout| rollout.created_at);
    let header = &draft.state.header;
    let claim = Claim { uid: header.uid.clone(), rollout: header.name.clone(), created_at };
    draft.push_command(Command::Claim { members: vec![name.to_owned()], targets: vec![target.clone()], claim });
}
