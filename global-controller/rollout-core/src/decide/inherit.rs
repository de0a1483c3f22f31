//! Passes the members' previous states from a deleted rollout to the next rollout of the same objects (rule 51).
//!
//! To the next rollout, such a member looks like one that a superseded run updated. The only difference is that anyone
//! may have changed the member in between, so its agent verifies the state before using it.

use std::collections::BTreeSet;

use crds::{DeletedRollout, PreviousState, PreviousStateOrigin, Scopes, WorkloadObservation};

use super::draft::Draft;
use crate::common::{MemberName, format};
use crate::model::{
    ClusterContent, Command, EventKind, MemberPhase, MemberRecord, PayloadKind, RestorePoint, RetainedState, Run,
    Target, UpdateStatus, targets_of,
};

/// The maximum number of deleted rollouts in [`PreviousStateOrigin::rollouts`], as set by the schema. A rollout is
/// added to an existing list only if it was deleted before its agent reported.
const MAX_ORIGINS: usize = 8;
/// The maximum number of objects that identify a retained state. The store has a copy of them for each member.
const MAX_RETAINED_TARGETS: usize = 100;

/// Retains the previous state of a member of a deleted rollout, unless its update succeeded or it has rolled back.
/// Returns whether the member has such a state. If the transaction is full, `has_more` is set instead.
pub(super) fn retain_previous_state(draft: &mut Draft<'_>, name: &MemberName) -> bool {
    let Some(mut state) = state_to_retain(draft, name) else { return false };
    if draft.reserve_member(name) {
        state.targets = draft.state.run().map(|run| retained_targets(&run.payload)).unwrap_or_default().into();
        let uid = draft.state.header.uid.clone();
        draft.push_command(Command::SetRetained { uid, member: name.clone(), state: Some(Box::new(state)) });
        if let Some(record) = draft.record_mut(name) {
            record.forget_previous();
        }
    }
    true
}

/// Returns the objects by which a successor finds what a deleted rollout of a payload has left. Workloads take precedence.
pub(super) fn retained_targets(payload: &crds::Payload) -> BTreeSet<Target> {
    let Some(manifests) = payload.manifests() else { return targets_of(payload).into_iter().collect() };
    let (workloads, others): (Vec<_>, Vec<_>) = manifests.objects.iter().partition(|object| object.serves_requests());
    workloads.into_iter().chain(others).take(MAX_RETAINED_TARGETS).map(Target::of_object).collect()
}

/// Returns the state to retain for a member, without its targets.
fn state_to_retain(draft: &Draft<'_>, name: &MemberName) -> Option<RetainedState> {
    let header = &draft.state.header;
    let run = draft.state.run()?;
    let record = draft.state.members.get(name)?;
    if !draft.state.is_updated(record) {
        return None;
    }
    let point = record.restore_point.as_ref()?;
    let mut origin = record.inherited().cloned().unwrap_or(
        PreviousStateOrigin { applied: record.updated() == UpdateStatus::Yes, ..PreviousStateOrigin::default() }.into(),
    );
    // If this rollout inherited the state and never changed the member, the objects are still those of the earlier
    // rollout.
    if record.inherited().is_none() || record.assigned_at.is_some() || record.phase.is_rollback_assigned() {
        let name = if run.payload.is_on_hub() { format!("{}.{name}", header.name) } else { header.name.to_string() };
        origin.rollouts.insert(0, DeletedRollout { name, uid: header.uid.clone() });
        origin.rollouts.truncate(MAX_ORIGINS);
    }
    origin.containers = point.containers.iter().cloned().collect();
    Some(RetainedState {
        since: draft.inputs.now,
        targets: BTreeSet::new().into(),
        binding_serial: draft.inputs.binding(name)?.serial,
        kind: PayloadKind::of(&run.payload.content),
        previous: point.state.clone(),
        was_installed: point.is_installed(),
        origin: origin.into_inner(),
    })
}

/// Takes over the retained states of all planned members, so that a rollback includes them.
///
/// A state that the rollout cannot use is deleted too, because the rollout is about to change the member.
pub(super) fn inherit_previous_states(draft: &mut Draft<'_>) {
    if draft.inputs.claims.retained.is_empty() {
        return;
    }
    let Some(run) = draft.state.rolling_back_run().or(draft.state.live_runs().next_back()).cloned() else { return };
    let retained = draft.inputs.claims.retained.for_targets(&targets_of(&run.payload));
    let plan = std::sync::Arc::clone(&draft.state.plan);
    let mut planned: BTreeSet<&MemberName> = plan.iter().collect();
    let mut heirs = Vec::new();
    for (uid, members) in retained.newest_first() {
        for (name, state) in members.iter() {
            // If two deleted rollouts have left a state for a member, a decision takes only the newer one.
            if !planned.remove(name) {
                continue;
            }
            draft.has_more = true;
            // A member that is already part of this transaction may have no operation left.
            if draft.changed_members.contains(name) || !draft.reserve_member(name) {
                continue;
            }
            draft.push_command(Command::SetRetained { uid: uid.clone(), member: name.clone(), state: None });
            if can_inherit(draft, &run, name, state) {
                draft.update_record(run.id, name, |record| inherit(record, &run, state));
                heirs.push(name.clone());
            }
        }
    }
    if !heirs.is_empty() {
        let message = format!(
            "Previous state inherited from a deleted rollout on {}. A rollback restores it unless the objects have been changed since.",
            format::named_clusters(&heirs)
        );
        draft.emit_event(EventKind::Normal, "PreviousStateInherited", &message);
    }
}

/// Returns whether a retained state is for the same cluster and kind of payload, and this rollout has no state of its
/// own.
fn can_inherit(draft: &Draft<'_>, run: &Run, name: &MemberName, state: &RetainedState) -> bool {
    let is_untouched = |record: &MemberRecord| {
        record.updated() == UpdateStatus::No && matches!(record.phase, MemberPhase::Planned | MemberPhase::Withdrawing)
    };
    let is_same_cluster = draft.inputs.binding(name).is_some_and(|binding| binding.serial == state.binding_serial);
    is_same_cluster
        && state.kind == PayloadKind::of(&run.payload.content)
        && draft.state.members.get(name).is_none_or(is_untouched)
}

/// Makes a retained state the member's previous state. Its revision is dropped, because it names a revision of the
/// deleted rollout.
fn inherit(record: &mut MemberRecord, run: &Run, state: &RetainedState) {
    let manifests = run.payload.manifests().into_iter().flat_map(|manifests| manifests.objects.iter());
    let objects: Vec<_> = manifests.chain(run.payload.fields().map(|fields| &fields.object)).cloned().collect();
    record.content = ClusterContent::unconfirmed(record.content.revision().cloned());
    record.restore_point = Some(RestorePoint {
        inherited: Some(PreviousStateOrigin { scopes: Scopes::from_objects(&objects), ..state.origin.clone() }.into()),
        containers: state.origin.containers.iter().cloned().collect(),
        was_installed: state.was_installed,
        ..RestorePoint::new(PreviousState { revision: None, ..state.previous.clone() }, UpdateStatus::Yes)
    });
}

/// Discards an inherited previous state unless the agent's observation confirms it.
pub(super) fn verify_inherited(record: &mut MemberRecord, observed: &WorkloadObservation) {
    if record.inherited().is_some() && !observed.inherits_previous {
        record.forget_previous();
    }
    // For containers that no rollout has assigned, the live image is the previous one.
    if let Some(RestorePoint { state: previous, containers, inherited: Some(_), .. }) = &mut record.restore_point {
        let unassigned = observed.images.iter().filter(|(container, _)| !containers.contains(*container));
        previous.images.extend(unassigned.map(|(container, image)| (container.clone(), image.clone())));
    }
}
