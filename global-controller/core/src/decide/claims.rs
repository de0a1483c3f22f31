//! Claims: taken before a member is told anything, kept until it has forgotten the rollout or dropped the object.

use std::collections::{BTreeMap, BTreeSet};

use crds::Intent;

use super::draft::Draft;
use crate::claims::{Footing, Target, catch_up_targets, claim_of, targets, targets_of};
use crate::decision::{Command, EventKind};
use crate::gates::missing_source;
use crate::plan::Order;
use crate::{MemberStage, Rollout, RolloutState, Stage, WaitingOn};

/// Claims that are taken beside all else that a decision does. If more are missing they come first, in decisions of
/// their own, so that the members' turn never waits for the operations that a transaction bears.
const MAX_CLAIMS_BESIDE_ORDERS: usize = 16;

/// Most claims taken or released in one decision: what remains of a transaction lets members that fail return.
const MAX_CLAIMS_PER_DECISION: usize = 40;

/// Other rollouts that are announced, and remembered as such; more of them only show in the status.
const MAX_ANNOUNCED: usize = 16;

/// The members of the selection that the rollout has.
#[derive(Default)]
pub(super) struct Holdings {
    /// The members that the rollout has or had already, with all that it wants there.
    pub members: Vec<String>,
    /// The members that the rollout has, but for an object that is new in the payload and that another rollout has.
    pub contested: Vec<String>,
}

/// Takes the claims that are free, and tells which members the rollout has. One that has not started takes all or none;
/// one that has leaves out those that another holds. `starts`: another payload is wanted than that of the latest run.
pub(super) fn take(draft: &mut Draft<'_>, rollout: &Rollout, order: &Order, starts: bool) -> Holdings {
    let started = draft.state.header.runs_started > 0;
    let own = targets(rollout);
    let mut wanted = own.clone();
    if !starts {
        // Those that catch up with an earlier payload need what that one changes, too.
        let more = catch_up_targets(&draft.state);
        wanted.extend(more.into_iter().filter(|target| !own.contains(target)));
    }
    let footing = Footing::on(rollout, &wanted, &order.members, &draft.inputs.claims);
    if started {
        announce_contested(draft, &footing.contested);
    } else if !may_start(draft, rollout, order) || !footing.contested.is_empty() {
        if draft.inputs.hub_fresh {
            release(draft, |_, _, _| false);
        }
        return Holdings::default();
    }
    for (member, target) in footing.free.iter().take(MAX_CLAIMS_PER_DECISION) {
        let claim = claim_of(rollout);
        draft.command_claim(Command::Claim { member: member.clone(), target: target.clone(), claim });
    }
    draft.more |= footing.free.len() > MAX_CLAIMS_BESIDE_ORDERS;
    let unclaimed: BTreeSet<&str> =
        footing.free.iter().skip(MAX_CLAIMS_PER_DECISION).map(|(member, _)| member.as_str()).collect();
    let planned: BTreeSet<&String> = draft.state.planned().iter().collect();
    let contested = footing.contested_members();
    let mut holdings = Holdings::default();
    for name in &order.members {
        if contested.contains(name.as_str()) {
            if draft.state.members.contains_key(name) {
                holdings.contested.push(name.clone());
            }
        } else if !unclaimed.contains(name.as_str()) || planned.contains(name) {
            holdings.members.push(name.clone());
        }
    }
    holdings
}

/// True if nothing but claims is in the way of the first run.
fn may_start(draft: &Draft<'_>, rollout: &Rollout, order: &Order) -> bool {
    let there = order.missing.is_empty() && !order.members.is_empty();
    let measurable = missing_source(rollout, &draft.inputs.gates).is_none();
    there && measurable && rollout.payload.is_some() && draft.inputs.hub_fresh
}

/// Tells people once of each rollout that holds members which this one has to go on without.
fn announce_contested(draft: &mut Draft<'_>, contested: &BTreeMap<String, Vec<String>>) {
    let mut news: BTreeMap<String, Vec<String>> =
        contested.iter().take(MAX_ANNOUNCED).map(|(holder, members)| (holder.clone(), members.clone())).collect();
    let announced = news.keys().cloned().collect();
    let known = std::mem::replace(&mut draft.state.header.contested_with, announced);
    news.retain(|holder, _| !known.contains(holder));
    if !news.is_empty() {
        let wait = WaitingOn::Conflicted { holders: news };
        let message = wait.message(&draft.state.header.name);
        draft.announce(EventKind::Warning, wait.reason(), &message);
    }
}

/// Releases the claims that the rollout needs no more: on members that it means no longer and that have forgotten it, and
/// on objects that its accepted revision has dropped.
pub(super) fn release_unneeded(draft: &mut Draft<'_>, rollout: &Rollout, order: &Order) {
    let meant: BTreeSet<&String> = order.members.iter().collect();
    let needed = needed(&draft.state, rollout);
    release(draft, |state, member, target| {
        let is_ours = meant.contains(member) || state.members.contains_key(member);
        let is_dropped = needed.as_ref().is_some_and(|needed| !needed.contains(target)) && has_arrived(state, member);
        is_ours && !is_dropped
    });
}

/// True if the rollout has a claim on an object that its accepted revision has dropped: a report may release it.
pub(super) fn holds_dropped(draft: &Draft<'_>, rollout: &Rollout) -> bool {
    let mut held = draft.inputs.claims.of(&draft.state.header.uid);
    needed(&draft.state, rollout).is_some_and(|needed| held.any(|(_, target)| !needed.contains(target)))
}

/// The objects of the accepted revision, and of the next one; none while a run is on its way or was taken back, as members
/// may go back to what any earlier revision had.
fn needed(state: &RolloutState, rollout: &Rollout) -> Option<BTreeSet<Target>> {
    let run = state.run().filter(|run| run.stage == Stage::Succeeded)?;
    Some(targets_of(&run.payload).into_iter().chain(targets(rollout)).collect())
}

/// True if a member has nothing of an earlier revision any more: it is healthy at the latest one, and doesn't go back from
/// there, or was never told anything.
fn has_arrived(state: &RolloutState, member: &str) -> bool {
    let is_healthy = matches!(state.stage_of(member), MemberStage::Healthy { .. });
    state.members.get(member).is_none_or(|record| is_healthy && !state.is_touched(record))
}

/// Releases everything of a rollout that has not started.
pub(super) fn release_unstarted(draft: &mut Draft<'_>) {
    if draft.state.header.runs_started == 0 {
        release(draft, |_, _, _| false);
    }
}

/// Releases the claims of a deleted rollout: of each member whose withdrawal is durable, or that has nothing to
/// withdraw. One that has still to go back to what it ran before would fight with whoever came next.
pub(super) fn release_deleted(draft: &mut Draft<'_>) {
    if !draft.state.header.finalizer_released {
        return;
    }
    let withdrawn = |name: &String| {
        let durable = draft.inputs.assignments.get(name).is_some_and(|one| one.spec.intent == Intent::Withdraw);
        draft.state.stage_of(name) == MemberStage::Withdrawing && durable
    };
    let kept: BTreeSet<String> = draft.state.members.keys().filter(|name| !withdrawn(name)).cloned().collect();
    release(draft, |_, member, _| kept.contains(member));
}

fn release(draft: &mut Draft<'_>, keeps: impl Fn(&RolloutState, &String, &Target) -> bool) {
    let inputs = draft.inputs;
    let uid = draft.state.header.uid.clone();
    let goes =
        |member: &String, target: &Target| !keeps(&draft.state, member, target) && !draft.releases(member, target);
    let mut gone = inputs.claims.of(&uid).filter(|(member, target)| goes(member, target));
    let released = gone.by_ref().take(MAX_CLAIMS_PER_DECISION).collect::<Vec<_>>();
    let more = gone.next().is_some();
    for (member, target) in released {
        draft.command_claim(Command::Release { member: member.clone(), target: target.clone() });
    }
    draft.more |= more;
}
