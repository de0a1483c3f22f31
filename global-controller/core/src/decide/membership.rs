//! Members that no longer belong to the plan: their assignments are withdrawn, which touches no workload.

use std::collections::BTreeSet;

use crds::{Intent, ReportOutcome};

use super::{assignment, draft::Draft};
use crate::MemberStage;
use crate::campaign::Which;
use crate::decision::Command;
use crate::plan::Order;

/// Withdraws from every member with a record that the plan doesn't name. One that is left out because it lacks the
/// workload goes on being observed: it joins when it has it. One of which another rollout has an object that is new in
/// the payload keeps what it has. False: there is no such member.
pub(super) fn withdraw_leavers(draft: &mut Draft<'_>, order: &Order, contested: &[String]) -> bool {
    let catch_up = draft.state.catch_up.iter().flat_map(|campaign| campaign.members.iter());
    let planned: BTreeSet<&str> = draft.state.planned().iter().chain(catch_up).map(String::as_str).collect();
    let leavers: Vec<String> =
        draft.state.members.keys().filter(|name| !planned.contains(name.as_str())).cloned().collect();
    if leavers.is_empty() {
        return false;
    }
    let meant: BTreeSet<&str> = order.members.iter().map(String::as_str).collect();
    for name in leavers {
        let left_out = draft.state.stage_of(&name) == MemberStage::Skipped && meant.contains(name.as_str());
        if !left_out && !contested.contains(&name) && !is_kept(draft, &name) {
            withdraw(draft, &name);
        }
    }
    true
}

/// True if a leaver stays as it is: one that was touched belongs to the rollback until the run ends, and then until it
/// is back.
fn is_kept(draft: &Draft<'_>, name: &str) -> bool {
    let Some(record) = draft.state.members.get(name) else { return false };
    if !draft.inputs.is_there(name) {
        return false;
    }
    let touched = draft.state.is_touched(record);
    let runs = draft.state.run().is_some_and(|run| !run.is_over());
    let withdrawn = record.stage == MemberStage::Withdrawing;
    // What objects were before its agent alone knows, and only until it is withdrawn.
    let keeps_the_way_back = draft.state.run().is_some_and(|run| run.payload.workload().is_none());
    let may_return = touched && runs && (withdrawn || keeps_the_way_back);
    record.stage.owes_return() || (touched && draft.state.rolling_back().is_some()) || may_return
}

/// Forgets members whose `MemberCluster` is gone: nobody is left to tell.
pub(super) fn forget_gone(draft: &mut Draft<'_>) {
    let gone = draft.state.members.keys().filter(|name| !draft.inputs.is_there(name)).cloned();
    for name in gone.collect::<Vec<_>>() {
        forget(draft, &name);
    }
}

/// Takes one step towards forgetting a member: writes the withdrawal, or forgets it once that was acknowledged, or
/// at once when there is nobody left to tell.
pub(super) fn withdraw(draft: &mut Draft<'_>, name: &str) {
    let there = draft.inputs.is_there(name);
    match draft.inputs.assignments.get(name).filter(|_| there) {
        Some(assignment) if assignment.spec.intent == Intent::Withdraw => {
            let reported = draft.inputs.report(name);
            if reported.is_some_and(|(_, report)| report.outcome == ReportOutcome::Withdrawn) {
                forget(draft, name);
            }
        }
        Some(assignment) => {
            let told = draft.state.members.get(name).is_some_and(|record| record.stage == MemberStage::Withdrawing);
            if !told && draft.may_change(name) {
                draft.change_record(Which::Latest, name, |record| record.stage = MemberStage::Withdrawing);
                assignment::withdraw(draft, &assignment.spec);
            }
        }
        None => forget(draft, name),
    }
}

fn forget(draft: &mut Draft<'_>, name: &str) {
    if draft.may_change(name) {
        draft.remove_record(name);
        draft.command(Command::Forget { member: name.to_owned() });
    }
}
