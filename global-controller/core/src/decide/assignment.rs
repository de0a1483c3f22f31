//! Assignments as decisions write them: complete but for their fence, which comes with the commit.

use crds::{
    AssignedFields, AssignedManifests, AssignedRollout, AssignedWorkload, Content, Fence, Intent, OnDeadline, OnDrift,
    Previous, RolloutAssignmentSpec, StandsFor, WorkloadObservation,
};

use super::draft::Draft;
use crate::campaign::Which;
use crate::decision::Command;
use crate::returns::turn_back;
use crate::{MemberStage, Reachability, Run, Silence, Standing, TouchState};

/// Tells a member to report what it runs. The report becomes its previous state, unless something was applied before.
pub(super) fn observe(draft: &mut Draft<'_>, which: Which, run: &Run, name: &str) {
    let standing = Standing::to_observe(run);
    draft.change_record(which, name, |record| {
        record.stage = MemberStage::Observing;
        record.standing = standing;
        if record.touched == TouchState::Perhaps {
            record.touched = TouchState::Yes;
        }
    });
    let previous = previous_of(draft, name);
    let mut spec = assignment(draft, run, name, Intent::Observe, previous);
    standing.write_to(&mut spec);
    send(draft, spec);
}

/// Tells a member to run the revision over what was observed.
pub(super) fn apply(draft: &mut Draft<'_>, which: Which, run: &Run, name: &str, observed: &WorkloadObservation) {
    let since = draft.inputs.now;
    let standing = Standing::on_the_way(run);
    draft.change_record(which, name, |record| {
        record.stage = MemberStage::Applying { since };
        record.told_at = since;
        record.standing = standing;
        record.silence = Silence::None;
        record.ready_since = None;
        record.awaits_owner = false;
        if record.touched == TouchState::No {
            record.touched = TouchState::Perhaps;
        }
        let images = run.payload.workload().into_iter().flat_map(|workload| workload.images.keys().cloned());
        record.containers.extend(images);
    });
    let previous = previous_of(draft, name);
    let mut spec = assignment(draft, run, name, Intent::Apply, previous);
    spec.expected_hash = Some(observed.content_hash());
    standing.write_to(&mut spec);
    send(draft, spec);
}

/// Tells a touched member to go back to its previous state, from whatever it runs. One that is silent finds the
/// assignment when it is heard again.
pub(super) fn give_back(draft: &mut Draft<'_>, which: Which, run: &Run, name: &str, stage: MemberStage) {
    let unheard = draft.inputs.reachability(name) == Reachability::Unknown;
    draft.change_record(which, name, |record| {
        record.stage = stage;
        record.standing = Standing::default();
        record.ready_since = None;
        record.awaits_owner = false;
        record.silence = if unheard { Silence::Lasting } else { Silence::None };
    });
    let Some(record) = draft.state.members.get(name) else { return };
    let Some(previous) = &record.previous else { return };
    let mut spec = assignment(draft, run, name, Intent::Return, Some(previous.clone()));
    turn_back(&mut spec, record, previous);
    send(draft, spec);
}

/// Tells a member to forget the rollout, whatever it was told before.
pub(super) fn withdraw(draft: &mut Draft<'_>, before: &RolloutAssignmentSpec) {
    let (fence, on_drift) = (Fence::default(), OnDrift::default());
    send(draft, RolloutAssignmentSpec { intent: Intent::Withdraw, fence, on_drift, ..before.clone() });
}

/// Writes the assignment that a member has once more, with what it is to say by now: a new fence,
/// and for the agent a new beginning. What is known of the member stays as it is, whichever run it speaks of.
pub(super) fn repeat(draft: &mut Draft<'_>, name: &str, standing: Standing) {
    let (inputs, now) = (draft.inputs, draft.inputs.now);
    let known = inputs.assignments.get(name).map(|assignment| &assignment.spec);
    let Some(known) = known.filter(|spec| spec.intent != Intent::Withdraw) else { return };
    let Some(record) = draft.known_record(name) else { return };
    record.standing = standing;
    if record.awaits_owner {
        // Until it answers this one nobody knows whether it is still its owner's turn.
        record.stage = record.stage.counted_from(now);
    }
    let mut spec = RolloutAssignmentSpec { fence: Fence::default(), ..known.clone() };
    standing.write_to(&mut spec);
    send(draft, spec);
}

fn previous_of(draft: &Draft<'_>, name: &str) -> Option<Previous> {
    draft.state.members.get(name)?.previous.clone()
}

fn assignment(
    draft: &Draft<'_>,
    run: &Run,
    member: &str,
    intent: Intent,
    previous: Option<Previous>,
) -> RolloutAssignmentSpec {
    let header = &draft.state.header;
    let (workload, manifests) = match &run.payload.content {
        Content::Images(workload) => {
            let images = draft.inputs.images_for(run, member);
            let (kind, namespace, name) = (workload.kind, workload.namespace.clone(), workload.name.clone());
            (Some(AssignedWorkload { kind, namespace, name, images }), None)
        }
        Content::Manifests(manifests) => {
            let overrides = run.payload.overrides_for(member, draft.inputs.labels_of(member));
            let health_check_exprs = run.payload.health_check_exprs.clone();
            let assigned = AssignedManifests::of(manifests, &run.payload.overrides, overrides);
            (None, Some(AssignedManifests { health_check_exprs, ..assigned }))
        }
        Content::Fields(fields) => {
            let set = run.payload.fields_for(member, draft.inputs.labels_of(member));
            let health_check_exprs = run.payload.health_check_exprs.clone();
            let assigned = AssignedManifests::of_fields(AssignedFields { object: fields.object.clone(), set });
            (None, Some(AssignedManifests { health_check_exprs, ..assigned }))
        }
    };
    let on_hub = run.payload.fields().filter(|fields| !fields.location.is_member());
    let stands_for = on_hub.map(|fields| StandsFor {
        member: member.to_owned(),
        rollout: header.name.clone(),
        name: fields.object.name.clone(),
    });
    RolloutAssignmentSpec {
        member: member.to_owned(),
        rollout: AssignedRollout { name: header.name.clone(), uid: header.uid.clone(), run: run.number },
        revision: run.revision.clone(),
        intent,
        fence: Fence::default(),
        workload,
        manifests,
        stands_for,
        expected_hash: None,
        previous,
        deadline_seconds: run.strategy.failure_rules.progress_deadline_seconds,
        on_deadline: OnDeadline::Hold,
        on_drift: OnDrift::Repair,
    }
}

fn send(draft: &mut Draft<'_>, spec: RolloutAssignmentSpec) {
    draft.command(Command::Assign { member: spec.member.clone(), spec: Box::new(spec) });
}
