//! Deletion: a rollback under way is finished; then every assignment is withdrawn, no workload changes, and nobody who
//! is unreachable delays it.

use crds::{Intent, RolloutAssignment};

use super::{claims, draft::Draft, membership, rollback, settle};
use crate::campaign::Which;
use crate::decision::{Command, EventKind};
use crate::{MemberStage, words};

/// Withdraws from all members; lets the object go as soon as the withdrawals are durable, and forgets each
/// member when it has acknowledged.
pub(super) fn proceed(draft: &mut Draft<'_>) {
    if !draft.state.header.deleting {
        draft.state.header.deleting = true;
        let message = last_words(draft);
        draft.announce(EventKind::Normal, "Deleting", &message);
    }
    if draft.state.rolling_back().is_some() {
        settle::settle(draft, Which::Latest);
        rollback::proceed(draft);
    } else {
        settle::settle_returns(draft);
        settle::settle_silence(draft, Which::Latest);
        withdraw_all(draft);
    }
    claims::release_deleted(draft);
}

fn withdraw_all(draft: &mut Draft<'_>) {
    for name in draft.state.members.keys().cloned().collect::<Vec<_>>() {
        if !returns_first(draft, &name) {
            membership::withdraw(draft, &name);
        }
    }
    let durable = |name: &String| {
        let assignment = draft.inputs.assignments.get(name);
        let intent = if returns_first(draft, name) { Intent::Return } else { Intent::Withdraw };
        assignment.is_some_and(|assignment| assignment.spec.intent == intent)
    };
    if !draft.state.header.finalizer_released && !draft.more && draft.state.members.keys().all(durable) {
        draft.state.header.finalizer_released = true;
        draft.command(Command::ReleaseFinalizer);
    }
}

/// True if a return that a rollback has left behind is still to be carried out: its assignment is in the store already,
/// and is withdrawn when the member is back, or past its deadline since it was heard again.
fn returns_first(draft: &Draft<'_>, name: &str) -> bool {
    let (Some(run), Some(record)) = (draft.state.run(), draft.state.members.get(name)) else { return false };
    let (inputs, now) = (draft.inputs, draft.inputs.now);
    let of_rollback = record.run != run.number || run.is_refused();
    let since = match record.stage {
        // One that is not heard has its whole deadline when it is.
        MemberStage::Owed => now,
        MemberStage::Returning { .. } if !inputs.is_heard(name) => now,
        MemberStage::Returning { since } => since.max(inputs.judging_since),
        _ => return false,
    };
    let ordered = |assignment: &RolloutAssignment| assignment.spec.intent == Intent::Return;
    let there = inputs.is_there(name) && inputs.assignments.get(name).is_some_and(ordered);
    of_rollback && there && since + run.strategy.failure_rules.deadline_millis() > now
}

fn last_words(draft: &Draft<'_>) -> String {
    let Some(run) = draft.state.run() else { return "deleted before any run started".to_owned() };
    if draft.state.rolling_back().is_some() {
        return format!("deleted while run {} is rolling back, which is finished first", run.number);
    }
    let assigned = draft.state.members.keys().filter(|name| draft.state.stage_of(name).is_assigned()).count();
    format!(
        "deleted in run {}: {} of {} were told to run revision {}; assignments are withdrawn and no workload changes",
        run.number,
        words::members(assigned),
        draft.state.planned().len(),
        run.revision
    )
}
