//! The rules that come before anything else is decided: a hub that went back is waited for, and what a lost store knew
//! is adopted.

use crds::{Fence, RolloutAssignment};

use super::{actions, draft::Draft, settle};
use crate::adoption::{
    TakenUp, adopt, begin_catch_up, begin_member, count_failures, is_needed, is_of, is_outdated, taken_up,
};
use crate::campaign::Which;
use crate::catch_up::after_given_up;
use crate::decision::{Command, EventKind};
use crate::{Claim, Recovery, SeenSpec, Stage, Target, went_back};

/// Everything holds while the hub may say what people no longer want. True: it does, and that is all that this decision
/// does.
pub(super) fn hold(draft: &mut Draft<'_>) -> bool {
    let hub = &draft.inputs.hub;
    if hub.rewound.is_none() {
        // The driver has yet to write down that the hub went back, for all rollouts at once. What is missing in an old
        // picture may also be too new for it.
        let certain = draft.inputs.hub_fresh || hub.spec.is_none();
        return certain && went_back(&draft.state.header, &draft.inputs.desired, hub).is_some();
    }
    actions::take_up_rewound(draft);
    if !draft.state.header.deleting {
        settle::settle(draft, Which::Latest);
        settle::settle(draft, Which::CatchUp);
    }
    true
}

/// Remembers the specification that is decided on.
pub(super) fn remember(draft: &mut Draft<'_>) {
    let (hub, desired) = (&draft.inputs.hub, &draft.inputs.desired);
    let Some(spec) = hub.spec.as_ref().filter(|_| draft.inputs.hub_fresh) else { return };
    let seen = SeenSpec { generation: desired.generation(), spec: spec.clone(), accepted: hub.accepted };
    draft.state.header.seen = Some(seen);
    if draft.state.header.deleting && !desired.is_deleted() {
        revive(draft);
    }
}

/// A deletion is one of the things that an accepted backup has undone. Members that have forgotten the rollout are told
/// again: the step is taken again, and after a success they catch up.
fn revive(draft: &mut Draft<'_>) {
    (draft.state.header.deleting, draft.state.header.finalizer_released) = (false, false);
    let Some(latest) = draft.state.latest.as_mut() else { return };
    if latest.run.goes_forward() {
        latest.run.stage = Stage::Updating;
    } else {
        latest.run.caught_up = latest.run.caught_up.max(latest.wave_end);
    }
}

/// Adopts what is left of a run after the store was lost or went back, and gives members their assignments again under
/// the store's new epoch (rule 42). True: that is all that this decision does, and there is more.
pub(super) fn learn(draft: &mut Draft<'_>) -> bool {
    // Reports bring nothing to learn, and nothing was left of it when everybody was last looked at.
    let Some(recovery) = draft.inputs.recovery.as_deref().filter(|_| draft.news.is_none()) else { return false };
    if is_needed(&draft.state, recovery) {
        draft.state = adopt(&draft.state, recovery, draft.inputs);
        announce(draft);
        draft.more = true;
    }
    for (name, assignment) in recovery.assignments.iter() {
        // One whose MemberCluster is not there yet, or no more, has nobody to be told.
        if draft.inputs.is_there(name) {
            draft.more = true;
            take_up(draft, name, assignment);
        }
    }
    for (name, assignment) in draft.inputs.assignments.iter() {
        if is_outdated(assignment, recovery) {
            draft.more = true;
            forget(draft, recovery, name);
        }
    }
    draft.more
}

fn announce(draft: &mut Draft<'_>) {
    let header = &draft.state.header;
    let run = draft.state.run().map_or_else(
        || format!("run {}", header.runs_started),
        |run| format!("run {} to revision {}", run.number, run.revision),
    );
    let how = if header.hold.is_some() { "it holds until a person decides" } else { "it was over and stays so" };
    let message = format!("the store was lost or went back: {run} is adopted from the hub and the members; {how}");
    draft.announce(EventKind::Warning, "Adopted", &message);
}

fn take_up(draft: &mut Draft<'_>, name: &str, assignment: &RolloutAssignment) {
    // With its claim, or others could take that before it is the turn of those that are missing.
    if !draft.bears(1, 1) || !draft.may_change(name) {
        return;
    }
    draft.command(Command::TakeUp { member: name.to_owned() });
    let accepted = after_given_up(&draft.state).map(|campaign| campaign.run);
    let Some(TakenUp { record, assignment: repeated }) =
        taken_up(assignment, &draft.state, accepted.as_ref(), draft.inputs.now)
    else {
        return;
    };
    let before = draft.state.members.get(name).cloned();
    draft.set_record(name, record);
    if draft.state.run().is_some_and(|run| is_of(assignment, run)) {
        begin_member(&mut draft.state, name);
    }
    begin_catch_up(&mut draft.state, name, assignment, before.as_ref());
    count_failures(&mut draft.state);
    // Of whole objects nobody knows yet which they are: their claims are taken as ever, with the payload.
    if let Some(workload) = &assignment.spec.workload {
        claim(draft, name, &Target::of_assigned(workload));
    }
    if let Some(mut spec) = repeated {
        spec.fence = Fence::default();
        draft.command(Command::Assign { member: name.to_owned(), spec: Box::new(spec) });
    }
}

/// Forgets what a backup says of a member, which tells by itself what it has.
fn forget(draft: &mut Draft<'_>, recovery: &Recovery, name: &str) {
    if !recovery.assignments.contains_key(name) && draft.may_change(name) {
        draft.remove_record(name);
        draft.command(Command::Forget { member: name.to_owned() });
    }
}

fn claim(draft: &mut Draft<'_>, name: &str, target: &Target) {
    if draft.inputs.claims.holder(name, target).is_some() {
        return;
    }
    let created_at = draft.inputs.desired.rollout().map_or(0, |rollout| rollout.created_at);
    let header = &draft.state.header;
    let claim = Claim { uid: header.uid.clone(), rollout: header.name.clone(), created_at };
    draft.command_claim(Command::Claim { member: name.to_owned(), target: target.clone(), claim });
}
