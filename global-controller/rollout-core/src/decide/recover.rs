//! Makes the stored records fit for a decision: after a rebinding, a hub restore, a store loss, or the loss of the
//! rollout's object.
//!
//! To adopt a run is to rebuild its records from `status.checkpoint` and from the assignments that agents upload (see
//! [`Recovery`]).

use std::ops::ControlFlow;

use crds::{Fence, Intent, RolloutAssignment};

use super::draft::Draft;
use super::{deletion, release};
use crate::common::{MemberName, RunNumber, Timestamp};
use crate::model::{Claim, Command, EventKind, Recovery, RevisionEvent, RunPhase, SeenSpec, Target};
use crate::planning::stages::{count_failures, count_members};
use crate::recovery::hub::{detect_hub_restore, is_missing, missing_hold_end};
use crate::recovery::{AdoptedMember, adopt_member, adopt_state, is_outdated, needs_adoption, recover_payloads};

/// Returns `Break` if the decision must do nothing else.
pub(super) fn recover_records(draft: &mut Draft<'_>) -> ControlFlow<()> {
    if release::forget_rebound_members(draft) {
        return ControlFlow::Break(());
    }
    // Nothing is adopted from a restored hub, and an object that is absent from it was not deleted.
    if draft.inputs.hub.restored.is_some() {
        return ControlFlow::Continue(());
    }
    if shows_hub_restore(draft) {
        return ControlFlow::Break(());
    }
    record_seen_spec(draft);
    if adopt_after_store_loss(draft) {
        return ControlFlow::Break(());
    }
    if !hold_missing_rollout(draft) && draft.inputs.desired.is_deleted() {
        deletion::begin_deletion(draft);
    }
    ControlFlow::Continue(())
}

/// Returns whether this rollout's object shows a restore that the controller has not recorded yet. An object that looks
/// older proves nothing while the hub watch is stale, because the cache may be behind.
fn shows_hub_restore(draft: &Draft<'_>) -> bool {
    let inputs = draft.inputs;
    inputs.hub_fresh && detect_hub_restore(&draft.state.header, &inputs.desired, &inputs.hub).is_some()
}

/// Holds a rollout that is missing from the hub, until its hold expires or another rollout replaces it. Returns `true`
/// if the rollout is on hold. Afterward, the rollout counts as deleted.
fn hold_missing_rollout(draft: &mut Draft<'_>) -> bool {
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
    // A rollout without members has no assignments that the hold would protect.
    if inputs.hub_fresh && (inputs.now >= ends_at || inputs.hub.replaced || draft.state.members.is_empty()) {
        draft.state.header.missing_since = None;
        return false;
    }
    true
}

/// Records the spec that this decision is based on.
fn record_seen_spec(draft: &mut Draft<'_>) {
    if !draft.inputs.hub_fresh {
        return;
    }
    let hub = &draft.inputs.hub;
    let desired = &draft.inputs.desired;
    let Some(spec) = hub.spec.as_ref() else { return };
    let seen = SeenSpec { generation: desired.generation(), spec: spec.clone(), accepted: hub.accepted };
    draft.state.header.seen = Some(seen);
    if draft.state.header.deleting && !desired.is_deleted() {
        undo_deletion(draft);
    }
}

/// Undoes a deletion after an operator accepted a restored hub on which the rollout exists again. Members that forgot
/// the rollout are assigned again: the current step restarts or, after a successful run, they catch up.
fn undo_deletion(draft: &mut Draft<'_>) {
    draft.state.header.deleting = false;
    draft.state.header.finalizer_released = false;
    if let Some(run) = draft.state.runs.last_mut().filter(|run| run.is_progressing()) {
        run.phase = RunPhase::Updating;
    }
}

/// Adopts what remains of a run after the store was lost or rewound, and reissues the members' assignments under the
/// new epoch (rule 42).
///
/// Returns `true` if recovery is in progress, in which case the decision does nothing else and sets `has_more`.
fn adopt_after_store_loss(draft: &mut Draft<'_>) -> bool {
    let Some(recovery) = draft.inputs.recovery.as_deref() else { return false };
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
        // The records may show more failures than the checkpoint did.
        let inputs = draft.inputs;
        for id in draft.live_run_ids() {
            draft.update_run(id, |run, state| {
                count_members(run, &state.plan, state, inputs);
                count_failures(run, state, inputs);
            });
        }
    }
    draft.has_more
}

fn emit_adopted_event(draft: &mut Draft<'_>) {
    let header = &draft.state.header;
    let run = draft.state.run().map_or_else(
        || format!("run {}", header.runs_started),
        |run| format!("run {} (revision {})", run.number, run.revision.short()),
    );
    let next_step = if header.rebuilt_at.is_some() {
        "The run is on hold. Resume, abort or retry it to continue."
    } else {
        "The run had already finished."
    };
    let message =
        format!("Controller store lost or rewound: {run} was recovered from the hub and the clusters. {next_step}");
    draft.emit_event(EventKind::Warning, "Adopted", &message);
}

/// Turns an uploaded assignment into the member's record, and reissues it under the new epoch.
fn adopt_upload(draft: &mut Draft<'_>, name: &MemberName, assignment: &RolloutAssignment) {
    if !draft.reserve_member(name) {
        return;
    }
    draft.push_command(Command::DeleteUpload { member: name.clone() });
    recover_payloads(&mut draft.state, assignment);
    let Some(AdoptedMember { record, assignment: mut reissued }) =
        adopt_member(name, assignment, &draft.state, draft.inputs)
    else {
        return;
    };
    let spec = &assignment.spec;
    // If the status was written before v3 reached this member, only the upload shows that v3 is on a cluster.
    let is_unsettled = RunNumber::new(spec.rollout.run) > draft.state.header.settled_run;
    if spec.intent == Intent::Apply && is_unsettled && draft.state.accepted_revision() != Some(&spec.revision) {
        draft.state.record_event(&spec.revision, RevisionEvent::Assigned);
    }
    draft.set_record(name, record);

    // Take the claim in the same transaction, or another rollout could take it before the missing claims are acquired.
    // For manifests the objects are not known yet. Their claims are taken as usual, together with the payload.
    if let Some(workload) = &spec.workload {
        claim_target(draft, name, &Target::of_assigned(workload));
    }
    reissued.fence = Fence::default();
    draft.push_command(Command::Assign { member: name.clone(), spec: Box::new(reissued) });
}

/// Deletes a member's record and assignment that were restored from a store backup. The member's agent uploads the
/// assignment that it really has.
fn forget_outdated_member(draft: &mut Draft<'_>, recovery: &Recovery, name: &MemberName) {
    if !recovery.assignments.contains_key(name) && draft.reserve_member(name) {
        draft.remove_record(name);
        draft.push_command(Command::Forget { member: name.clone() });
    }
}

/// Claims an object on a member, unless any rollout holds it.
fn claim_target(draft: &mut Draft<'_>, name: &MemberName, target: &Target) {
    if draft.inputs.claims.holder(name, target).is_some() {
        return;
    }
    let created_at = draft.inputs.desired.rollout().map_or(Timestamp::EPOCH, |rollout| rollout.created_at);
    let header = &draft.state.header;
    let claim = Claim { uid: header.uid.clone(), rollout: header.name.clone(), created_at };
    draft.push_command(Command::Claim { members: vec![name.clone()], targets: vec![target.clone()], claim });
}
